//! Requests from untrusted clients and from web pages in a user's browser.

use std::{os::unix::fs::PermissionsExt, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    http::{PEER, get, get_as_peer, send},
    live_dir::entries_in,
    needles::assign,
};

#[test]
fn cross_site_requests_cannot_reach_cluster_ports_or_grow_volumes() {
    let server = Server::builder().start();
    let port = server.master_address().rsplit_once('.').unwrap().1.to_owned();
    let masters = format!("http://127.0.0.1:{port}/admin/masters");
    assert_eq!(get_as_peer(&masters).status, 200);
    for (name, value) in
        [("host", "evil.example"), ("origin", "http://127.0.0.1"), ("origin", "null")]
    {
        let refused = send(Method::GET, &masters, &[(name, value), PEER], Vec::new());
        refused.error(403, "forbidden");
    }
    let grow = format!("{}/vol/grow?count=1", server.master_url());
    let by_page = send(Method::GET, &grow, &[("sec-fetch-site", "cross-site")], Vec::new());
    by_page.error(403, "forbidden");
    assert_eq!(get(&grow).status, 200);
}

/// Keys that nobody assigned: one far above all others, and the next ones.
#[test]
#[ignore = "scenario"]
fn scenario_needle_keys_that_a_client_invents_do_not_block_later_uploads() {
    let server = Server::builder().start();
    let first = assign(&server);
    let (volume, rest) = first.fid.split_once(',').unwrap();
    let key = u64::from_str_radix(&rest[..rest.len() - 8], 16).unwrap();
    let invent = |key: u64| {
        let url = format!("{}/{volume},{key:x}0000abcd", server.volume_url());
        assert_eq!(send(Method::PUT, &url, &[], b"mine".to_vec()).status, 201, "{key:x}");
    };
    invent(0xffff_ffff_ff00_0000);
    (key + 1..key + 80).for_each(invent);
    eventually("assign goes on above them", Duration::from_secs(20), || {
        let next = assign(&server).fid;
        let next = next.split_once(',').unwrap().1;
        let next = u64::from_str_radix(&next[..next.len() - 8], 16).unwrap();
        assert!(next < 1 << 32, "keys stay small");
        (next >= key + 80).then_some(())
    });
    for _ in 0..20 {
        let submit = format!("{}/submit", server.master_url());
        let answer = send(Method::POST, &submit, &[("content-type", "a/b")], vec![7]);
        assert_eq!(answer.status, 201, "{}", answer.text());
    }
}

#[test]
fn data_files_are_not_accessible_to_other_users() {
    let server = Server::builder().start();
    assign(&server);
    let mode =
        |path: &std::path::Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(server.dir()) & 0o027, 0);
    let paths = entries_in(server.dir());
    for path in &paths {
        assert_eq!(mode(path) & 0o027, 0, "{}", path.display());
    }
    assert!(paths.len() > 4, "{paths:?}");
}
