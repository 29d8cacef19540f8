//! Stored headers and metadata are opaque text.

use super::store::Store;
use crate::http::raw;

#[test]
fn headers_are_returned_as_they_were_sent() {
    let store = Store::start();
    for header @ (name, value) in [
        ("content-disposition", "attachment; filename=\"é.txt\""),
        ("content-encoding", "gzip, br"),
        ("expires", "Tue, 1 Jan 2030 00:00:00 GMT"),
        ("expires", "0"),
        ("content-type", "application/xml"),
        ("x-amz-website-redirect-location", "/b"),
    ] {
        store.ok("PUT /bucket/a", &[header], "\r");
        let read = store.ok("GET /bucket/a", &[], "");
        assert_eq!((&*read.header(name).unwrap(), &*read.text()), (value, "\r"));
    }
    assert_eq!(store.ok("HEAD /bucket/a?response-expires=1", &[], "").headers["expires"], "1");
}

#[test]
fn metadata_can_be_repeated_and_have_many_entries() {
    let store = Store::start();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let names: Vec<String> = (0..300).map(|number| format!("x-amz-meta-{number}")).collect();
    let mut headers =
        vec![("x-amz-acl", "public-read"), ("x-amz-meta-a", "1"), ("x-amz-meta-a", "2")];
    headers.extend(names.iter().map(|name| (&**name, "v")));
    assert_eq!(store.unsigned("PUT /bucket/a", &headers, "").status, 200);
    let head = raw(
        &store.server.s3_url(),
        [b"HEAD /bucket/a HTTP/1.1\r\nConnection: close\r\n\r\n".to_vec()],
    );
    assert!(head.contains("x-amz-meta-a: 1,2\r\n"), "{head}");
    assert_eq!(head.matches("x-amz-meta-").count(), 301);
}
