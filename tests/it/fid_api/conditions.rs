//! A condition is honoured on a read, and refused on a write.

use reqwest::Method;

use crate::{
    harness::Server,
    http::{get, send},
    needles::Needles,
};

#[test]
fn a_condition_that_does_not_hold_is_never_ignored() {
    let server = Server::builder().start();
    let url = Needles::default().put(&server, b"kept").url;
    for condition in
        [("if-match", "\"other\""), ("if-unmodified-since", "Tue, 01 Jan 2019 00:00:00 GMT")]
    {
        for (method, status) in [(Method::GET, 412), (Method::PUT, 400), (Method::DELETE, 400)] {
            assert_eq!(send(method, &url, &[condition], Vec::new()).status, status);
        }
    }
    assert_eq!(get(&url).text(), "kept");
}
