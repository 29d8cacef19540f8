//! Events reach webhooks, streams and listeners, and operators see and control their queues.

mod delivery;
pub(crate) mod hook;
mod jetstream;
mod listening;
mod recovery;

use std::{fs, time::Duration};

use serde_json::{Value, json};

use self::hook::Hook;
use crate::{
    backup::commands::administer,
    harness::{Server, dulse, eventually, free_port, run},
    http::get,
    s3_client::s3,
    s3_protocol::store::Store,
};

const LIMIT: Duration = Duration::from_secs(90);
/// Shortens the interval at which the gateway publishes its status.
const SHORT_TICKS: &str = "--s3-gc-grace=2s";

/// Defines the target `sink`, and subscribes the store's bucket to it.
fn subscribe(store: &Store, options: &str) {
    administer(&store.server, &format!("s3 target add sink {options}"));
    let rules = "<NotificationConfiguration><QueueConfiguration><Id>new</Id>\
        <Queue>arn:aws:sqs:us-east-1:000000000000:sink</Queue><Event>s3:ObjectCreated:*</Event>\
        </QueueConfiguration></NotificationConfiguration>";
    store.ok("PUT /bucket?notification", &[], rules);
}

fn sink(server: &Server) -> Value {
    let listed = administer(server, "s3 target list --json");
    serde_json::from_str(listed.lines().next().unwrap()).unwrap()
}

fn await_sink(server: &Server, field: &str, value: impl Into<Value>) -> Value {
    let value = value.into();
    eventually(&format!("{field} = {value}"), LIMIT, || {
        Some(sink(server)).filter(|it| it[field] == value)
    })
}

#[track_caller]
fn refuses(server: &Server, words: &str, message: &str) {
    let (succeeds, text) = s3(server, &words.split(' ').collect::<Vec<_>>());
    assert!(!succeeds && text.contains(message), "{words}: {text}");
}

#[test]
fn an_empty_trust_store_is_reported() {
    let ca = tempfile::NamedTempFile::new().unwrap();
    let hook = Hook::with_tls(ca.path().to_str().unwrap());
    let server = Server::builder().start();
    administer(&server, &format!("s3 target add sink --webhook {}", hook.url));
    let test = |roots: &std::path::Path| {
        let words = ["s3", "target", "test", "sink", "--master", &server.master_address()];
        run(dulse().args(words).env("SSL_CERT_FILE", roots).env_remove("SSL_CERT_DIR"))
    };
    let message = String::from_utf8(test("/dev/null".as_ref()).stderr).unwrap();
    assert!(message.contains("trust store is empty"), "{message}");
    assert!(test(ca.path()).status.success());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_webhook_gets_the_documented_record_over_tls_with_a_sealed_token() {
    let dir = tempfile::tempdir().unwrap();
    let [keys, token, ca] =
        ["keys", "token", "ca"].map(|name| format!("{}/{name}", dir.path().display()));
    assert!(run(dulse().args(["s3", "master-key", "add", "--key-file", &keys])).status.success());
    fs::write(&token, "hunter2\n").unwrap();
    let s3_port = free_port();
    let hook = Hook::with_tls(&ca);
    let mut store = Store::with(Server::builder().port("s3-port", s3_port));
    subscribe(&store, &format!("--webhook {}", hook.url));
    refuses(&store.server, "target test sink", "certificate");
    subscribe(
        &store,
        &format!("--replace --webhook {} --token-file {token} --ca-file {ca}", hook.url),
    );

    store.server.terminate();
    let builder = Server::builder().dir(store.server.dir()).port("s3-port", s3_port);
    let server = builder.flag(format!("--s3-key-file={keys}")).flag(SHORT_TICKS).start();
    eventually("the token is sealed", LIMIT, || {
        s3(&server, &["target", "test", "sink"]).1.contains("--s3-key-file").then_some(())
    });
    administer(&server, &format!("s3 target test sink --s3-key-file {keys}"));

    let id = store.ok("PUT /bucket/a/red%20fox", &[], "hello").header("x-amz-request-id");
    hook.await_keys(&["a/red+fox"]);
    let (head, mut message) = hook.accepted().pop().unwrap();
    assert!(head.contains("authorization: Bearer hunter2\r\n"), "{head}");
    let record = &mut message["Records"][0];
    assert_eq!(
        record["eventTime"].take().as_str().unwrap().len(),
        "2030-01-31T12:00:00.000Z".len()
    );
    assert_eq!(record["s3"]["object"]["sequencer"].take().as_str().unwrap().len(), 16);
    let user = json!({"principalId": store.caller.access_key});
    let expected = json!({
        "eventVersion": "2.1", "eventSource": "aws:s3", "awsRegion": "us-east-1", "eventTime": null,
        "eventName": "ObjectCreated:Put", "userIdentity": user,
        "requestParameters": {"sourceIPAddress": "127.0.0.1"},
        "responseElements": {"x-amz-request-id": id, "x-amz-id-2": id},
        "s3": {
            "s3SchemaVersion": "1.0", "configurationId": "new",
            "bucket": {"name": "bucket", "ownerIdentity": user, "arn": "arn:aws:s3:::bucket"},
            "object": {
                "key": "a/red+fox", "size": 5, "eTag": "5d41402abc4b2a76b9719d911017c592",
                "sequencer": null,
            },
        },
    });
    assert_eq!(*record, expected);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_rejected_event_delays_only_its_key_and_survives_a_crash() {
    let mut store = Store::start();
    let hook = Hook::start();
    subscribe(&store, &format!("--webhook {}", hook.url));
    hook.redirect(Some("stuck"));
    for (key, body) in [("stuck", "1"), ("stuck", "22"), ("free", "333")] {
        store.ok(&format!("PUT /bucket/{key}"), &[], body);
    }
    await_sink(&store.server, "backlog", 2);
    let failing = await_sink(&store.server, "state", "failing");
    let error = failing["last_error"].as_str().unwrap();
    assert!(error.contains("307") && error.contains("bucket/stuck"), "{failing}");

    store.server.kill9();
    hook.redirect(None);
    store.server.restart();
    await_sink(&store.server, "delivered", 3);
    await_sink(&store.server, "state", "active");
    assert_eq!(hook.objects("size"), [3, 1, 2]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_dead_target_stops_no_upload_and_operators_see_it() {
    let store = Store::with(Server::builder().flag(SHORT_TICKS));
    let hook = Hook::start();
    let server = &store.server;
    subscribe(&store, &format!("--webhook {} --max-backlog 40", hook.url));
    hook.redirect(Some(""));
    (0..43).for_each(|n| drop(store.ok(&format!("PUT /bucket/{n}"), &[], "")));
    let page = |path: &str| get(&format!("{}/{path}", server.master_url())).text();
    eventually("the metric", LIMIT, || {
        page("metrics").contains("dulse_s3_event_drops{target=\"sink\"} 3").then_some(())
    });
    let status = eventually("the status", LIMIT, || {
        Some(administer(server, "status"))
            .filter(|it| it.contains("missed 3") && it.contains("failing"))
    });
    assert!(status.contains("healthy") && status.contains("S3_EVENTS_BACKLOG"), "{status}");
    assert!(page("ui").contains("40 of 40") && !page("cluster/health").contains(&hook.url));

    refuses(server, "target remove sink", "events of bucket bucket");
    store.ok("PUT /bucket?notification", &[], "<NotificationConfiguration/>");
    refuses(server, "target remove sink", "not delivered yet");
    hook.redirect(None);
    assert_eq!(await_sink(server, "delivered", 40)["dropped"], 3);
    administer(server, "s3 target resume sink");
    eventually("no notice", LIMIT, || {
        (!administer(server, "status").contains("S3_EVENTS")).then_some(())
    });
    administer(server, "s3 target remove sink");
    eventually("no gauge", LIMIT, || {
        (!page("metrics").contains("dulse_s3_event_backlog{")).then_some(())
    });
}

#[test]
fn an_invalid_target_gets_a_clear_error() {
    let store = Store::start();
    subscribe(&store, "--webhook http://hook.invalid/");
    for (words, message) in [
        ("add sink --webhook http://hook.invalid/", "--replace"),
        ("add a:b --webhook http://hook.invalid/", "invalid target name"),
        ("add new --webhook ftp://hook.invalid/", "must begin with http://"),
        ("add new --webhook http://me:secret@hook.invalid/", "--token-file"),
        ("add new --webhook http://hook.invalid/ --max-backlog 0", "between 1 and"),
        ("add new --webhook http://hook.invalid/ --token-file /dev/null", "one line"),
        ("add new --webhook https://hook.invalid/ --ca-file /dev/null", "PEM"),
        ("add new --nats nats://broker.invalid --subject a.*", "invalid NATS subject"),
        ("pause new", "does not exist"),
    ] {
        refuses(&store.server, &format!("target {words}"), message);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_full_queue_shows_that_it_refuses_and_the_drops_of_a_pause_outlast_it() {
    let store = Store::with(Server::builder().flag(SHORT_TICKS));
    let hook = Hook::start();
    let server = &store.server;
    hook.redirect(Some(""));
    subscribe(&store, &format!("--webhook {} --max-backlog 2 --when-full refuse", hook.url));
    administer(server, "s3 target pause sink");
    (0..5).for_each(|n| drop(store.ok(&format!("PUT /bucket/{n}"), &[], "")));
    administer(server, "s3 target resume sink");
    assert_eq!(sink(server)["dropped"], 3);
    eventually("the notice", LIMIT, || {
        administer(server, "status").contains("S3_EVENTS_REFUSING").then_some(())
    });
    assert!(administer(server, "status").contains("subscribes to fail"));
}
