//! Every input of a request is either honoured, or refused with a message that names it.

use reqwest::Method;
use serde_json::json;

use crate::{
    harness::Server,
    http::{Answer, get, runtime, send},
    needles::assign,
};

const FORM: (&str, &str) = ("content-type", "multipart/form-data; boundary=XX");

fn form(fields: &[(&str, &str)], file_name: &[u8]) -> Vec<u8> {
    let head = "--XX\r\nContent-Disposition: form-data; name=";
    let field = |(name, value): &(&str, &str)| format!("{head}\"{name}\"\r\n\r\n{value}\r\n");
    let start = fields.iter().map(field).collect::<String>() + head + "\"f\"; filename=\"";
    [start.as_bytes(), file_name, b"\"\r\n\r\nthe file\r\n--XX--\r\n"].concat()
}

fn post(url: &str, form: Vec<u8>) -> Answer {
    send(Method::POST, url, &[FORM], form)
}

#[test]
fn a_file_named_in_gbk_or_latin_1_is_stored_after_another_field() {
    let server = Server::builder().start();
    for (name, encoded) in [(&b"\xd6\xd0.txt"[..], "%D6%D0.txt"), (b"caf\xe9.txt", "caf%E9.txt")] {
        let url = assign(&server).url;
        let form = form(&[("owner", "42")], name);
        assert_eq!(post(&url, form.clone()).status, 201);
        let submitted = post(&format!("{}/submit", server.master_url()), form).json();
        for url in [url, format!("http://{}", submitted["fileUrl"].as_str().unwrap())] {
            let read = get(&url);
            assert_eq!(read.text(), "the file");
            assert!(read.header("content-disposition").unwrap().ends_with(encoded), "{read:?}");
        }
    }
}

#[test]
fn a_manifest_in_any_letter_case_is_served_and_deleted_with_its_chunks() {
    let server = Server::builder().start();
    let other = server.volume_server().start();
    let client = dulse_client::Client::new(&[server.master_address()]).unwrap();
    for [chunks, fid, size] in [["Chunks", "Fid", "Size"], ["CHUNKS", "FID", "SIZE"]] {
        let chunk = assign(&server);
        let file = assign(&server);
        let url = format!("{}/{}", other.volume_url(), file.fid);
        let manifest = json!({"Name": "a.txt", size: 5, chunks: [{fid: chunk.fid, size: 5}]});
        let put = || send(Method::PUT, &format!("{url}?cm=true"), &[], manifest.to_string().into());
        assert!(put().error(400, "bad_request").contains(&chunk.fid));
        assert_eq!(send(Method::PUT, &chunk.url, &[], b"hello".to_vec()).status, 201);
        assert_eq!(put().status, 201);
        let read = get(&url);
        assert_eq!(read.text(), "hello");
        assert_eq!(read.header("content-disposition").unwrap(), "inline; filename=a.txt");
        let download = runtime().block_on(client.read(file.fid.parse().unwrap())).unwrap();
        assert_eq!(runtime().block_on(download.into_bytes(100)).unwrap(), "hello");
        assert_eq!(send(Method::DELETE, &url, &[], Vec::new()).status, 202);
        assert_eq!((get(&url).status, get(&chunk.url).status), (404, 404));
    }
}

#[test]
fn a_parameter_in_a_form_field_is_refused_unless_the_query_has_it_too() {
    let server = Server::builder().start();
    let submit = format!("{}/submit", server.master_url());
    let url = assign(&server).url;
    for (url, name, value) in
        [(&submit, "collection", "foo"), (&submit, "ttl", "3d"), (&url, "ts", "1500000000")]
    {
        let form = form(&[(name, value)], b"a.txt");
        let query = format!("?{name}={value}");
        assert!(post(url, form.clone()).error(400, "bad_request").contains(&query));
        assert_eq!(post(&format!("{url}{query}"), form).status, 201);
    }
    // Once the fid is assigned, this is a field like any other.
    assert_eq!(post(&url, form(&[("collection", "foo")], b"b.txt")).status, 201);
}

#[test]
fn a_volume_server_names_the_master_for_its_routes() {
    let server = Server::builder().start();
    for volume_server in [&server, &server.volume_server().start()] {
        for path in ["/submit", "/dir/assign"] {
            let refused = post(&format!("{}{path}", volume_server.volume_url()), form(&[], b"a"));
            let message = refused.error(400, "bad_fid");
            assert!(message.ends_with(&format!("{}{path}", server.master_url())), "{message}");
        }
    }
}

#[test]
fn a_header_that_cannot_be_honoured_is_refused_by_name() {
    let server = Server::builder().start();
    let url = assign(&server).url;
    let long = format!("filename={}", "x".repeat(256));
    for (name, value, named) in [
        ("content-encoding", "br", "Content-Encoding"),
        ("content-encoding", "gzip, gzip", "Content-Encoding"),
        ("content-transfer-encoding", "base64", "Content-Transfer-Encoding"),
        ("content-range", "bytes 0-4/10", "Content-Range"),
        ("content-type", &long, "Content-Type"),
        ("content-type", FORM.1, "Content-Type"),
        ("content-disposition", &long, "file name"),
        ("content-disposition", "attachment; filename*=a.txt", "Content-Disposition"),
    ] {
        let refused = send(Method::PUT, &url, &[(name, value)], b"hello".to_vec());
        assert!(refused.error(400, "bad_request").contains(named), "{value}");
    }
    let gzipped = send(Method::POST, &url, &[FORM, ("content-encoding", "gzip")], form(&[], b"a"));
    assert!(gzipped.error(400, "bad_request").contains("Content-Encoding"));
    assert_eq!(get(&url).status, 404);

    let lenient = [
        ("content-type", "Multipart/Form-Data; charset=UTF-8; Boundary=\"XX\";"),
        ("content-encoding", "UTF-8"),
        ("seaweed-owner", "José"),
    ];
    assert_eq!(send(Method::POST, &url, &lenient, form(&[], b"a")).status, 201);
    let read = get(&url);
    assert_eq!((read.text(), read.header("owner")), ("the file".into(), Some("José".into())));
}

#[test]
fn a_parameter_that_cannot_be_parsed_is_refused_by_name() {
    let server = Server::builder().start();
    let master = server.master_url();
    let url = assign(&server).url;
    let assign = format!("{master}/dir/assign?");
    let submit = format!("{master}/submit?");
    let lookup = format!("{master}/dir/lookup?volumeId=1&");
    let file = format!("{url}?");
    for (method, url, parameters) in [
        (Method::GET, &assign, &["count=-1", "dataSize=1M", "writableVolumeCount=x", "cm=2"][..]),
        (Method::GET, &assign, &["collection=%D6%D0", "preallocate=x", "ttl=3x"]),
        (Method::POST, &submit, &["cm=true", "count=x"]),
        (Method::GET, &lookup, &["read=maybe", "verbose=2"]),
        (Method::PUT, &file, &["cm=maybe", "fsync=maybe"]),
        (Method::GET, &file, &["dl=maybe", "cm=x", "response-expires=%0A", "readDeleted=true"]),
        (Method::DELETE, &file, &["cm=maybe", "ts=soon"]),
    ] {
        for parameter in parameters {
            let refused = send(method.clone(), &format!("{url}{parameter}"), &[], Vec::new());
            let name = parameter.split('=').next().unwrap();
            assert!(refused.error(400, "bad_request").contains(name), "{parameter}");
        }
    }
    assert_eq!(get(&format!("{assign}Count=3")).json()["count"], 3);
    let grow = post(&format!("{master}/vol/grow?count=1"), form(&[("collection", "a")], b""));
    assert!(grow.error(400, "bad_request").contains("multipart"));
    let urlencoded = [("content-type", "application/x-www-form-urlencoded")];
    let body = b"garbageThreshold=x".to_vec();
    let vacuum = send(Method::POST, &format!("{master}/vol/vacuum"), &urlencoded, body);
    assert!(vacuum.error(400, "bad_request").contains("garbageThreshold"));
}
