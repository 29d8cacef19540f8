//! Multipart uploads from web forms and hand-written clients.

use reqwest::Method;

use crate::{
    harness::Server,
    http::{Answer, get, send},
    needles::assign,
};

const DATA: &str = "unix\nwindows\r\n--X\n\n\r";

fn post(url: &str, fields: usize, end: &str) -> Answer {
    let head = format!("--XX{end}Content-Disposition: form-data; name=\"f\"");
    let fields = format!("{head}{end}{end}text{end}").repeat(fields);
    let form = format!("{fields}{head}; filename=\"a.txt\"{end}{end}{DATA}{end}--XX--{end}");
    send(Method::POST, url, &[("content-type", "multipart/form-data; boundary=XX")], form.into())
}

#[test]
fn a_form_may_have_500_parts() {
    let server = Server::builder().start();
    let url = assign(&server).url;
    assert!(post(&url, 500, "\r\n").error(400, "bad_multipart").contains("500"));
    assert_eq!(get(&url).status, 404);
    assert_eq!(post(&url, 499, "\r\n").status, 201);
    assert_eq!(get(&url).text(), DATA);
}

#[test]
fn a_form_with_lf_line_ends_stores_its_file_unchanged() {
    let server = Server::builder().start();
    for fields in [0, 20] {
        let stored = post(&format!("{}/submit", server.master_url()), fields, "\n").json();
        assert_eq!(stored["fileName"], "a.txt", "{stored}");
        let url = format!("{}/{}", server.volume_url(), stored["fid"].as_str().unwrap());
        assert_eq!(get(&url).text(), DATA);
    }
}

#[test]
fn a_form_that_cannot_be_stored_exactly_is_refused() {
    let server = Server::builder().start();
    let url = assign(&server).url;
    let file = "Content-Disposition: form-data; name=f; filename=a";
    for form in [
        format!("--XX\n{file}\n\ndata\r\n--XX--\r\n"),
        format!("--XX\n{file}\n\n--XX\nA: b\n\nother\n--XX--\n"),
        format!("--XX\r\n{file}\r\n\r\ndata\r\n").repeat(2) + "--XX--\r\n",
    ] {
        send(
            Method::POST,
            &url,
            &[("content-type", "multipart/form-data; boundary=XX")],
            form.into(),
        )
        .error(400, "bad_multipart");
    }
    assert_eq!(get(&url).status, 404);
}
