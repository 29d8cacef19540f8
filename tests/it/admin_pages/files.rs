//! The page of one file shows what the fid API would, and nothing more.

use reqwest::Method;

use super::operator::{LIMIT, address, fetch, token_file, upload};
use crate::{
    copies::cluster,
    harness::{Server, eventually},
    http::{Answer, get, send},
};

fn open(master: &Server, fid: &str) -> Answer {
    fetch(master, &format!("/ui/fids?fid={fid}"))
}

#[test]
fn a_file_shows_its_metadata_as_text_and_outlasts_one_replica() {
    let (master, mut servers) = cluster(2);
    let (needle, _) = upload(&master, "", 1);
    let headers = [
        ("content-disposition", "inline; filename*=UTF-8''%3Cxss%3E%C3%BC%22.html"),
        ("content-type", "text/html; a=\"><xss>"),
        ("seaweed-author", "<xss>me"),
    ];
    assert_eq!(send(Method::PUT, &needle.url, &headers, b"<xss>content".into()).status, 201);
    let page = open(&master, &needle.url).text();
    for part in ["&#60;xss&#62;ü&#34;.html", ">12 B<", ">author<", "2 of 2 reachable", "<pre"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<xss") && !page.contains(";content"), "{page}");

    servers[0].kill9();
    eventually("the other replica", LIMIT, || {
        let page = open(&master, &needle.fid).text();
        let url = format!("href=\"//{}/{}\"", address(&servers[1]), needle.fid);
        (page.contains("1 of 2 reachable") && page.contains(&url)).then_some(())
    });
    servers[1].kill9();
    eventually("no replica", LIMIT, || {
        let page = open(&master, &needle.fid);
        (page.status == 503 && page.text().contains("0 of 2 reachable")).then_some(())
    });
}

#[test]
fn a_deleted_unknown_or_malformed_fid_gets_a_page_that_says_so() {
    let server = Server::builder().start();
    let (needle, _) = upload(&server, "", 10);
    send(Method::DELETE, &needle.url, &[], Vec::new());
    for (fid, status) in [(&*needle.fid, 404), ("999,01637037d6", 404), ("%3Cxss%3E", 400)] {
        let page = open(&server, fid);
        assert_eq!(page.status, status, "{fid}");
        assert!(page.text().contains("id=\"problem\"") && !page.text().contains("<xss"));
    }
}

#[test]
fn tokens_and_s3_only_close_the_pages_as_they_close_the_api() {
    let mut before = Server::builder().start();
    let fid = upload(&before, "", 10).0.fid;
    assert!(open(&before, &fid).text().contains("id=\"delete\""));
    assert!(before.terminate().success());
    let (key, _) = token_file("a signing key");
    let key = key.path().display();
    for (flag, status) in [
        (format!("--jwt-signing-key-file={key}"), 200),
        (format!("--jwt-read-signing-key-file={key}"), 403),
        ("--s3-only".to_owned(), 403),
    ] {
        let mut server = Server::builder().dir(before.dir()).flag(&flag).start();
        let page =
            eventually(&flag, LIMIT, || Some(open(&server, &fid)).filter(|it| it.status != 503));
        assert_eq!(page.status, status, "{flag}");
        assert_eq!(page.text().contains(">10 B<"), status == 200, "{flag}");
        assert_eq!(page.text().contains("id=\"delete\""), status == 200, "{flag}");
        assert!(!fetch(&server, "/ui/fids").text().contains("/submit"), "{flag}");
        assert!(server.terminate().success());
    }
}

#[test]
fn a_file_url_has_the_host_that_the_browser_used() {
    let server = Server::builder().flag("--public-url={host}:81").start();
    let fid = upload(&server, "", 10).0.fid;
    let url = format!("{}/ui/fids?fid={fid}", server.master_url());
    let page = send(Method::GET, &url, &[("host", "files.example:82")], Vec::new()).text();
    assert!(page.contains(&format!("href=\"//files.example:81/{fid}\"")), "{page}");
    assert!(get(&url).header("content-security-policy").unwrap().contains("frame-src 'none'"));
}
