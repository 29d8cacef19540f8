//! The targets of `MINIO_NOTIFY_WEBHOOK_…`.

use reqwest::Method;

use super::site::Site;
use crate::s3_events::hook::Hook;

const ENABLE: (&str, &str) = ("MINIO_NOTIFY_WEBHOOK_ENABLE_primary", "on");
const ENDPOINT: &str = "MINIO_NOTIFY_WEBHOOK_ENDPOINT_primary";

#[test]
#[ignore = "scenario"]
fn scenario_a_webhook_gets_events_only_while_its_variables_are_set() {
    let first = Hook::start();
    let second = Hook::start();
    let site = Site::start(&[
        ENABLE,
        (ENDPOINT, &first.url),
        ("MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN_primary", "hidden"),
        ("MINIO_NOTIFY_WEBHOOK_ENABLE", "on"),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT", &first.url),
        ("MINIO_NOTIFY_WEBHOOK_ENDPOINT_disabled", &first.url),
        ("DULSE_S3_BUCKETS", "photos,photos"),
    ]);
    assert_eq!(
        ["disabled", "_", "primary"].map(|it| site.subscribe("photos", it)),
        [400, 200, 200]
    );
    site.root.put("/photos/a", Vec::new());
    first.await_keys(&["a"]);
    assert!(first.accepted()[0].0.contains("Bearer hidden"));
    assert!(!site.process.stderr().contains("hidden"));

    let site = site.restart(&[]);
    let listed = site.s3(&["target", "list", "--json"]);
    assert!(listed.lines().count() == 1 && listed.contains(r#""state":"paused""#), "{listed}");
    assert!(site.process.stderr().contains("the target primary is paused"));
    site.root.put("/photos/b", Vec::new());

    let _site = site.restart(&[ENABLE, (ENDPOINT, &second.url)]);
    second.await_keys(&["b"]);
    assert!(!second.accepted()[0].0.contains("hidden"));
    assert_eq!(first.objects("key"), ["a"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_variables_neither_stop_the_server_nor_change_an_operators_target() {
    let own = Hook::start();
    let other = Hook::start();
    let site = Site::start(&[ENABLE, (ENDPOINT, &other.url.replace("//", "//user:hidden@"))]);
    let log = site.process.stderr();
    assert!(log.contains("must not contain credentials") && !log.contains("hidden"), "{log}");
    site.s3(&["target", "add", "primary", "--webhook", &own.url]);

    let site = site.restart(&[ENABLE, (ENDPOINT, &other.url)]);
    assert!(site.process.stderr().contains("defined in another way"));
    assert!(site.s3(&["target", "list"]).contains(&own.url));
}

#[test]
fn only_a_repeated_rule_gets_the_message_that_mc_ignores() {
    let hook = Hook::start();
    let site = Site::start(&[ENABLE, (ENDPOINT, &hook.url), ("DULSE_S3_BUCKETS", "photos")]);
    let rule = |event| {
        format!(
            "<QueueConfiguration><Queue>arn:minio:sqs::primary:webhook</Queue>\
             <Event>s3:ObjectCreated:{event}</Event></QueueConfiguration>"
        )
    };
    for (second, is_ignored) in [("Put", true), ("*", false)] {
        let rules = rule("Put") + &rule(second);
        let body = format!("<NotificationConfiguration>{rules}</NotificationConfiguration>");
        let refusal = site.root.send(Method::PUT, "/photos?notification=", &[], body.into());
        assert_eq!(refusal.status, 400);
        assert_eq!(refusal.text().contains("An object key name filtering rule"), is_ignored);
    }
}

#[test]
fn a_webhook_that_moves_from_variables_to_a_file_sends_again() {
    let hook = Hook::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let site = Site::start(&[ENABLE, (ENDPOINT, &hook.url), ("DULSE_S3_BUCKETS", "photos")]);
    assert_eq!(site.subscribe("photos", "primary"), 200);
    let site = site.restart(&[]);
    site.root.put("/photos/a", Vec::new());
    std::fs::write(&file, format!("[[targets]]\nname = 'primary'\nwebhook = '{}'", hook.url))
        .unwrap();
    let _site = site.restart(&[("DULSE_S3_APPLY", file.path().to_str().unwrap())]);
    hook.await_keys(&["a"]);
}
