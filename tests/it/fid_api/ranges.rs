//! Several ranges in one request.

use reqwest::Method;

use crate::{harness::Server, http::send, needles::Needles};

#[test]
fn several_ranges_come_as_multipart_byteranges() {
    let server = Server::builder().start();
    let url = Needles::default().put(&server, b"0123456789").url + "?response-content-type=a/b";
    let read = |range| send(Method::GET, &url, &[("range", range)], Vec::new());
    let answer = read("bytes=-3, 0-1");
    assert_eq!(answer.status, 206);
    let kind = answer.header("content-type").unwrap();
    let boundary = kind.strip_prefix("multipart/byteranges; boundary=").unwrap();
    let expected = format!(
        "--{boundary}\r\nContent-Range: bytes 7-9/10\r\nContent-Type: a/b\r\n\r\n789\r\n\
         --{boundary}\r\nContent-Range: bytes 0-1/10\r\nContent-Type: a/b\r\n\r\n01\r\n\
         --{boundary}--\r\n"
    );
    assert_eq!(answer.text(), expected);
    assert_eq!(read("bytes=0-8,1-9").text(), "0123456789");
}
