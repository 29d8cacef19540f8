//! What the holder of a link can do without a key.

use std::thread;

use serde_json::json;

use super::{
    ADMIN_TOKEN, Files, OWNER, OWNERS_PROXY, PAGE, VISITOR, await_notice, fid_of, has_other_users,
};
use crate::{harness::Server, http::get, needles::try_assign, nginx::Nginx};

#[test]
fn a_link_neither_deletes_nor_replaces_its_file() {
    if !has_other_users() {
        return;
    }
    let server = Server::builder().start();
    let url = VISITOR.submit(&server, "", "photo");
    let Some(nginx) = Nginx::start(&server.volume_url(), "") else { return };
    let proxied = format!("{}/{}", nginx.url, fid_of(&url));
    for (client, url) in [(VISITOR, &url), (PAGE, &url), (OWNER, &proxied)] {
        for method in ["DELETE", "POST", "PUT"] {
            client.send(method, url, "other").error(403, "untrusted");
        }
        assert_eq!(client.send("GET", url, "").text(), "photo");
    }

    let refusal = VISITOR.send("DELETE", &url, "").error(403, "untrusted");
    for part in ["127.0.0.9", "--trusted-clients", "`dulse delete`"] {
        assert!(refusal.contains(part), "{refusal}");
    }
    await_notice(&server, "UNTRUSTED_CLIENTS", "127.0.0.9 (4 requests)");
    assert_eq!(OWNER.send("DELETE", &url, "").status, 202);
    VISITOR.send("PUT", &url, "photo").error(403, "untrusted");
}

#[test]
fn neither_a_visitor_nor_a_head_request_deletes_a_collection() {
    let server = Server::builder().flag("--trusted-clients=127.0.0.1").start();
    let url = OWNER.submit(&server, "collection=uploads", "photo");
    let deletion = format!("{}/col/delete?collection=uploads", server.master_url());
    OWNERS_PROXY.send("GET", &deletion, "").error(403, "untrusted");
    assert_eq!(OWNER.send("HEAD", &deletion, "").status, 405);
    assert_eq!(get(&url).text(), "photo");
    assert_eq!(OWNER.send("GET", &deletion, "").status, 200);
}

#[test]
fn a_visitors_manifest_cannot_take_another_file_with_it() {
    let server = Server::builder().start();
    let victim = OWNER.submit(&server, "", "photo");
    let chunks = [json!({ "fid": fid_of(&victim), "offset": 0, "size": 5 })];
    let manifest = json!({ "size": 5, "chunks": chunks }).to_string();
    let url = try_assign(&server, "").unwrap().url;
    let refused = OWNERS_PROXY.send("PUT", &format!("{url}?cm=true"), &manifest);
    OWNER.send("DELETE", &url, "");
    assert_eq!(get(&victim).text(), "photo");
    refused.error(403, "untrusted");
}

#[test]
fn of_racing_untrusted_uploads_one_is_stored_and_only_its_repeats_succeed() {
    let first = Server::builder().start();
    let second = first.volume_server().start();
    // The second length is streamed, and sent ahead to the other replica.
    for (query, len) in
        [("replication=001", 10), ("replication=001&ttl=1d", 2 << 20), ("ttl=1d", 10)]
    {
        let fid = try_assign(&first, query).unwrap().fid;
        let urls = [&first, &second].map(|server| format!("{}/{fid}", server.volume_url()));
        let contents = ["a", "b"].map(|letter| letter.repeat(len));
        let upload = |number: usize| {
            let content = &contents[number % 2];
            (OWNERS_PROXY.send("PUT", &urls[number / 2 % 2], content).status, content)
        };
        let outcomes = thread::scope(|scope| {
            let uploads = Vec::from_iter((0..12).map(|number| scope.spawn(move || upload(number))));
            Vec::from_iter(uploads.into_iter().map(|upload| upload.join().unwrap()))
        });
        let stored = get(&urls[0]).text();
        assert_eq!(outcomes.iter().filter(|(status, _)| *status == 201).count(), 1, "{query}");
        for (status, content) in outcomes {
            let expected: &[u16] = if *content == stored { &[201, 204] } else { &[403] };
            assert!(expected.contains(&status), "{query}: {status}");
        }
    }
}

#[test]
fn a_master_deletes_for_the_admin_token() {
    let files = Files::new();
    let token = files.flag("admin-token-file", ADMIN_TOKEN);
    let server = Server::builder().flag(token).flag("--trusted-clients=none").start();
    let url = OWNER.submit(&server, "", "photo");
    OWNER.send("DELETE", &url, "").error(403, "untrusted");

    let at_master = format!("{}/{}", server.master_url(), fid_of(&url));
    let delete = |token: &str| {
        OWNERS_PROXY.send_with(
            "DELETE",
            &at_master,
            &[("Authorization", &format!("Bearer {token}"))],
            "",
        )
    };
    for wrong in ["another-token", ""] {
        assert!(delete(wrong).error(403, "untrusted").contains("admin token is wrong"));
    }
    assert_eq!(get(&url).text(), "photo");
    assert_eq!(delete(ADMIN_TOKEN).status, 202);
    assert_eq!([get(&url).status, delete(ADMIN_TOKEN).status], [404; 2]);
}

#[test]
fn the_owners_own_page_deletes_a_file_without_a_sign_in_and_does_nothing_else() {
    let server = Server::builder().start();
    let url = OWNER.submit(&server, "", "photo");
    let actions = format!("{}/ui/actions", server.master_url());
    let own_page = [("Sec-Fetch-Site", "same-origin"), ("Origin", &*server.master_url())];
    let start = |action| json!({ "step": "start", "action": action }).to_string();
    let deletion = start(json!({ "do": "delete", "fid": fid_of(&url) }));

    OWNER
        .send_with("POST", &actions, &own_page, &start(json!({ "do": "balance" })))
        .error(403, "forbidden");
    OWNERS_PROXY.send_with("POST", &actions, &own_page, &deletion).error(403, "forbidden");
    PAGE.send("POST", &actions, &deletion).error(403, "forbidden");
    assert_eq!(get(&url).text(), "photo");

    assert_eq!(OWNER.send_with("POST", &actions, &own_page, &deletion).json()["state"], "done");
    assert_eq!(get(&url).status, 404);
    let events = get(&format!("{}/cluster/events?kinds=all", server.master_url())).text();
    assert!(events.contains("delete a file") && !events.contains(fid_of(&url)), "{events}");
}
