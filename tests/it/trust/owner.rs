//! `owner` does not trust a program of the server's user that acts for a visitor.

use std::process::Command;

use super::{ADMIN_TOKEN, Files, OWNER, fid_of};
use crate::{
    harness::Server,
    http::{get, get_as_peer},
    nginx::Nginx,
    prerequisites::skip,
};

#[test]
fn the_preview_of_a_link_deletes_no_collection_and_lists_no_fid() {
    let server = Server::builder().start();
    let url = OWNER.submit(&server, "collection=uploads", "photo");
    let deletion = format!("{}/col/delete?collection=uploads", server.master_url());
    let refusal = get(&deletion).error(403, "untrusted");
    assert!(refusal.contains("`dulse collection delete`"), "{refusal}");
    assert_eq!(get(&url).text(), "photo");

    let volume = fid_of(&url).split(',').next().unwrap();
    let of_master = server.master_cluster_address();
    let of_volume = server.volume_cluster_address();
    for target in [
        format!("http://{of_volume}/admin/files?volume={volume}"),
        format!("http://{of_volume}/trusted/{}", fid_of(&url)),
        format!("http://{of_master}/trusted/dir/assign"),
        format!("http://{of_master}/admin/masters"),
    ] {
        assert!(get(&target).error(403, "forbidden").contains("cluster port"), "{target}");
        assert_eq!(get_as_peer(&target).status, 200, "{target}");
    }
}

/// The status of a visitor's DELETE, through an nginx of the server's user that adds no header.
fn delete_through_relay(master: &Server, volume: &Server) -> Option<u16> {
    let url = OWNER.submit(master, "", "photo");
    let nginx = Nginx::start_as_own_user(&volume.volume_url(), "")?;
    Some(OWNER.send("DELETE", &format!("{}/{}", nginx.url, fid_of(&url)), "").status)
}

#[test]
fn a_relay_gets_no_trust_by_default_with_an_admin_token_or_a_public_url() {
    let files = Files::new();
    let token = files.flag("admin-token-file", ADMIN_TOKEN);
    let public_url = "--public-url=example.com/files";
    for (flags, expected) in [
        (&[][..], 202),
        (&[&*token], 403),
        (&[public_url], 403),
        (&[&*token, public_url, "--trusted-clients=owner"], 202),
    ] {
        let server = flags.iter().fold(Server::builder(), |it, flag| it.flag(*flag)).start();
        let Some(status) = delete_through_relay(&server, &server) else { return };
        assert_eq!(status, expected, "{flags:?}");
    }
}

#[test]
fn a_volume_server_with_a_public_url_does_not_take_owner_from_the_masters_default() {
    let first = Server::builder().start();
    let second = first.volume_server().flag("--public-url=example.com/files").start();
    let Some(status) = delete_through_relay(&first, &second) else { return };
    assert_eq!(status, 403);
}

#[test]
fn with_a_signing_key_and_a_public_url_the_owner_still_gets_tokens() {
    let files = Files::new();
    let key = files.flag("jwt-signing-key-file", "write");
    let server = Server::builder().flag(key).flag("--public-url=example.com/files").start();
    let assigned = OWNER.send("POST", &format!("{}/dir/assign", server.master_url()), "");
    assert!(assigned.header("authorization").is_some(), "{}", assigned.text());
}

#[test]
fn a_server_that_a_user_namespace_shows_as_nobody_trusts_no_owner() {
    let as_nobody = ["unshare", "--user", "--map-user=65534", "--map-group=65534"];
    let probe = Command::new(as_nobody[0]).args(&as_nobody[1..]).arg("true").status();
    if !probe.is_ok_and(|status| status.success()) {
        return skip("user namespaces");
    }
    let server = Server::builder().run_by(&as_nobody).start();
    let url = OWNER.submit(&server, "", "photo");
    OWNER.send("DELETE", &url, "").error(403, "untrusted");
    super::await_notice(&server, "LOCAL_USERS_TRUSTED", "user namespace");
}
