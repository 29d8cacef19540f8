//! Files that other programs add to a data directory.

use reqwest::Method;

use crate::{
    http,
    needles::{stopped_server, try_assign},
};

#[test]
fn the_attribute_files_of_a_mac_are_ignored_but_a_collection_named_dot_is_not() {
    let (mut server, mut needles) = stopped_server();
    for name in ["._1.dat", "._1.idx", "._1.vif", "._1.dulse", "._9.dat"] {
        let attributes = b"\0\x05\x16\x07\0\x02\0\0Mac OS X        ";
        std::fs::write(server.dir().join(name), attributes).unwrap();
    }
    server.restart();
    needles.assert_kept(&server);
    let dotted = try_assign(&server, "collection=.").ok().unwrap();
    assert_eq!(http::send(Method::PUT, &dotted.url, &[], b"dot".to_vec()).status, 201);
    needles.note(&dotted.fid, b"dot");
    assert!(server.terminate().success());
    server.restart();
    needles.assert_kept(&server);
}
