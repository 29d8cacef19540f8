//! `-whiteList` and `--trusted-uploads-only`: only trusted clients add files.

use super::{Client, Files, LISTED_ADDRESS, OWNER, fid_of};
use crate::{
    harness::{Role, Server},
    http::get,
    needles::body,
    site::Site,
};

const APPLICATION: Client = Client { address: super::LISTED.address, ..OWNER };
const UNLISTED: Client = Client { address: super::VISITOR.address, ..OWNER };

#[test]
fn an_address_that_the_white_list_lacks_can_neither_assign_nor_upload() {
    let first = Server::builder().flag(format!("-whiteList={LISTED_ADDRESS}")).start();
    let second = first.volume_server().start();
    let master = first.master_url();
    for route in ["submit", "dir/assign"] {
        UNLISTED.send("POST", &format!("{master}/{route}"), "").error(403, "untrusted");
    }
    for server in [&first, &second] {
        let assigned = APPLICATION.send("POST", &format!("{master}/dir/assign"), "").json();
        let url = format!("{}/{}", server.volume_url(), assigned["fid"].as_str().unwrap());
        let refusal = UNLISTED.send("PUT", &url, "spam").error(403, "untrusted");
        assert!(refusal.contains("--trusted-uploads-only"), "{refusal}");
        assert_eq!(APPLICATION.send("PUT", &url, "photo").status, 201);

        // The second length is streamed.
        for content in ["photo".to_owned(), "film".repeat(1 << 19)] {
            let node = format!("dataNode={}", server.volume_url().replace("http://", ""));
            let url = APPLICATION.submit(&first, &node, &content);
            assert!(UNLISTED.send("GET", &url, "").text() == content);
        }
    }

    // The command's address is not listed, so it uses the cluster port.
    let files = Files::new();
    for content in [body(1, 10), body(2, 3 << 20)] {
        let put = format!("put {}", files.write("file", &content).display());
        let stored = Site::of(&first, &first).expect(0, &put);
        let fid = stored.split_whitespace().next().unwrap();
        assert!(get(&format!("{}/{fid}", first.volume_url())).body == content);
    }
}

#[test]
fn an_empty_white_list_restricts_nothing() {
    let server = Server::builder().flag("-whiteList=").start();
    let url = UNLISTED.submit(&server, "", "photo");
    assert_eq!(OWNER.send("DELETE", &url, "").status, 202, "{}", fid_of(&url));
}

#[test]
fn a_volume_server_refuses_a_white_list_and_names_the_masters_flags() {
    let output = Server::builder().role(Role::Volume).flag("-whiteList=10.0.0.7").run_to_exit();
    let message = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{message}");
    assert!(message.contains("masters") && message.contains("--trusted-uploads-only"), "{message}");
}
