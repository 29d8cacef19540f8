//! A cluster that continues from an earlier state sends nothing until it is told to.

use std::fs;

use super::{Hook, await_sink, refuses, sink, subscribe};
use crate::{
    backup::commands::{administer, at, back_up, copy_of, succeeds},
    harness::Server,
    s3_client::Caller,
    s3_protocol::store::Store,
};

/// An active target with the event of the key `queued`, which it does not accept yet.
fn with_a_backlog() -> (Store, Hook) {
    let store = Store::start();
    let hook = Hook::start();
    subscribe(&store, &format!("--webhook {}", hook.url));
    hook.redirect(Some(""));
    store.ok("PUT /bucket/queued", &[], "text");
    (store, hook)
}

/// Asserts that `hook` gets no event until it is resumed. Delivery to a new target proves that the
/// cluster had time to send.
fn assert_silent_until_resumed(server: &Server, root: &Caller, hook: &Hook) {
    let witness = Hook::start();
    let before = hook.accepted();
    root.put("/bucket/later", Vec::new());
    administer(server, &format!("s3 target add witness --webhook {}", witness.url));
    let rules = "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::witness</Queue>\
        <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>";
    root.put("/bucket?notification", rules.into());
    root.put("/bucket/last", Vec::new());
    witness.await_keys(&["last"]);
    assert_eq!((hook.accepted(), &sink(server)["backlog"]), (before, &2.into()));

    administer(server, "s3 target resume sink");
    await_sink(server, "delivered", 2);
    hook.await_keys(&["queued", "later"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restored_cluster_sends_nothing_until_it_is_told_to() {
    let (mut store, hook) = with_a_backlog();
    let backup = back_up(&store.server);
    store.server.kill9();
    hook.redirect(None);
    let remote = Server::builder().start();
    succeeds(&remote, "backup restore-cluster", backup.path());
    let in_place = Server::builder().dir(backup.path()).start();
    for server in [&remote, &in_place] {
        assert_eq!(sink(server)["paused_by"], "restore");
        assert_silent_until_resumed(server, &at(server, &store.caller), &hook);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_an_old_master_directory_pauses_targets_and_its_rebuild_emits_nothing() {
    let (Store { mut server, caller }, hook) = with_a_backlog();
    server.terminate();
    let master = server.dir().join("master");
    let old = copy_of(&master);
    server.restart();
    (0..10).for_each(|n| drop(caller.put(&format!("/bucket/{n}"), "lost".into())));
    server.terminate();
    fs::remove_dir_all(&master).unwrap();
    fs::rename(old.path(), &master).unwrap();
    hook.redirect(None);
    server.restart();

    await_sink(&server, "paused_by", "outdated_catalog");
    refuses(&server, "target resume sink", "dulse s3 rebuild");
    administer(&server, "s3 rebuild --replace");
    assert_eq!(caller.get("/bucket/9").text(), "lost");
    assert_silent_until_resumed(&server, &caller, &hook);
}
