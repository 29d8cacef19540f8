//! What the status says about refused clients and guessed links, and to whom.

use super::{Client, OWNER, OWNERS_PROXY, await_notice, fid_of};
use crate::{harness::Server, http::get, needles::try_assign, site::Site};

const ADDRESS: &str = "127.0.0.9";
const REFUSED: Client = Client { address: std::net::Ipv4Addr::new(127, 0, 0, 9), ..OWNERS_PROXY };

#[test]
fn only_trusted_clients_see_the_address_of_a_refused_one() {
    let server = Server::builder().flag("--trusted-clients=none").start();
    let url = OWNER.submit(&server, "", "photo");
    REFUSED.send("DELETE", &url, "").error(403, "untrusted");
    await_notice(&server, "UNTRUSTED_CLIENTS", "are refused");
    for path in ["cluster/health", "ui", "ui/status.json", "ui/events", "cluster/events?kinds=all"]
    {
        let shown = get(&format!("{}/{path}", server.master_url())).text();
        assert!(!shown.contains(ADDRESS), "{path}: {shown}");
    }
    for command in ["status", "status --json"] {
        let shown = Site::of(&server, &server).expect(0, command);
        assert!(shown.contains(ADDRESS), "{shown}");
    }
}

#[test]
fn a_refused_client_is_named_by_the_socket_of_its_first_server() {
    let first = Server::builder().start();
    let second = first.volume_server().start();
    let fid = try_assign(&first, "replication=001").unwrap().fid;
    let urls = [&first, &second].map(|server| format!("{}/{fid}", server.volume_url()));
    assert_eq!(OWNER.send("PUT", &urls[0], "photo").status, 201);

    let forged = [("dulse-client", r#"{"address":"192.0.2.66","cause":"unlisted"}"#)];
    // One of the two servers forwards the upload.
    for url in &urls {
        let refusal = REFUSED.send_with("PUT", url, &forged, "other").error(403, "untrusted");
        assert!(refusal.contains(ADDRESS), "{refusal}");
    }
    let notice = await_notice(&first, "UNTRUSTED_CLIENTS", "127.0.0.9 (2 requests):");
    assert!(notice.contains("came from a proxy at 127.0.0.9"), "{notice}");
}

#[test]
fn wrong_cookies_are_counted_and_a_flood_of_them_is_named() {
    let server = Server::builder().start();
    let url = OWNER.submit(&server, "", "photo");
    let (without_cookie, cookie) = url.split_at(url.len() - 8);
    let cookie = u32::from_str_radix(cookie, 16).unwrap();
    let guess = |method, step: u32| {
        let url = format!("{without_cookie}{:08x}", cookie.wrapping_add(step));
        OWNERS_PROXY.send(method, &url, if method == "PUT" { "other" } else { "" }).status
    };
    let counted = || {
        let metrics = get(&format!("{}/metrics", server.volume_url())).text();
        let line = metrics.lines().find_map(|line| line.strip_prefix("dulse_wrong_cookies_total "));
        line.unwrap().parse::<u64>().unwrap()
    };
    assert_eq!(
        [guess("GET", 1), guess("HEAD", 2), guess("PUT", 3), guess("GET", 0)],
        [404, 404, 403, 200]
    );
    assert_eq!(counted(), 3);
    for step in 4..=1_000 {
        assert_eq!(guess("GET", step), 404);
    }
    let notice = await_notice(&server, "WRONG_COOKIES", "1000 requests");
    assert!(!notice.contains(fid_of(&url)), "{notice}");
}
