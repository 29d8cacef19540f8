//! Rules, quotas and targets in a declaration, and a server that applies one.

use std::fs;

use reqwest::Method;
use tempfile::TempDir;

use super::site::await_readiness;
use crate::{
    harness::Server,
    http::send,
    s3_client::{Caller, element, s3},
    s3_events::hook::Hook,
};

/// The second example of the manual, with its webhook at `hook`.
fn example(hook: &Hook) -> String {
    let page = include_str!("../../../docs/reference/s3-apply.md");
    let block = page.split("```toml\n").nth(2).unwrap().split_once("```").unwrap().0;
    assert!(block.contains("http://127.0.0.1:8000/"));
    block.replace("http://127.0.0.1:8000/", &hook.url)
}

/// Writes a declaration and its token file. Returns their directory and the declaration's path.
fn write(text: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s3.toml");
    fs::write(&path, text).unwrap();
    fs::write(dir.path().join("thumbnails.token"), "hidden\n").unwrap();
    (dir, path.display().to_string())
}

fn apply(server: &Server, text: &str) -> Result<String, String> {
    let (_dir, path) = write(text);
    let (is_done, output) = s3(server, &["apply", &path]);
    if is_done { Ok(output) } else { Err(output) }
}

#[test]
fn rules_quotas_and_targets_follow_the_file() {
    let hook = Hook::start();
    let server = Server::builder().start();
    let root = Caller::of(&server);
    let replica = format!(
        "[[targets]]\nname = 'copy'\ns3 = '{}'\nbucket = 'uploads'\naccess-key = 'k'\nsecret-key-file = 'thumbnails.token'",
        server.s3_url()
    );
    let text = example(&hook) + &replica;
    apply(&server, &text).unwrap();
    assert_eq!(apply(&server, &text).unwrap().matches(": unchanged\n").count(), 3);
    assert_eq!(
        element(&root.get("/uploads?cors=").text(), "AllowedOrigin"),
        "https://app.example.com"
    );
    assert_eq!(element(&root.get("/uploads?usage=").text(), "MaxVersions"), "1000000");
    let expires = |key| root.put(key, Vec::new()).header("x-amz-expiration").is_some();
    assert_eq!(["/uploads/tmp/a", "/uploads/a"].map(expires), [true, false]);
    assert!(s3(&server, &["target", "test", "thumbnails"]).0);
    assert!(hook.accepted()[0].0.contains("Bearer hidden"));

    let bare = "[[buckets]]\nname = 'uploads'\n";
    assert!(apply(&server, bare).unwrap().contains("kept: CORS rules, lifecycle rules"));
    apply(&server, &format!("{bare}cors = []\nlifecycle = ''\nquota-versions = ''")).unwrap();
    assert_eq!(["/uploads?cors=", "/uploads?lifecycle="].map(|it| root.get(it).status), [404; 2]);
    let usage = root.get("/uploads?usage=").text();
    assert!(usage.contains("MaxBytes") && !usage.contains("MaxVersions"), "{usage}");
}

#[test]
fn an_invalid_rule_or_target_changes_nothing() {
    let hook = Hook::start();
    let server = Server::builder().start();
    let root = Caller::of(&server);
    for (from, to, error) in [
        ("Prefix", "Prefx", "Filter/Prefx"),
        ("\"tmp/\"", "['a']", "must not be a list"),
        ("\"tmp/\"", "{}", "Prefix is empty"),
        ("Prefix = \"tmp/\"", "And = { Tags = [] }", "Tags is empty"),
        ("Days = 7", "Days = 0", "must be positive"),
        ("\"GET\"", "\"FETCH\"", "invalid AllowedMethod"),
        ("1000000", "-1", "whole number"),
        ("http://", "ftp://", "must begin with http"),
        ("token-file", "subject", "does not apply"),
        ("[[buckets]]", "default-cors = []\n[[buckets]]", "--s3-apply"),
    ] {
        let output = apply(&server, &example(&hook).replace(from, to)).unwrap_err();
        assert!(output.contains(error), "{to}: {output}");
    }
    assert_eq!(root.get("/uploads").status, 404);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_is_ready_only_with_its_file_applied() {
    let defaults = "[[default-cors]]\nAllowedOrigins = ['*']\nAllowedMethods = ['GET']";
    let (_dir, path) = write(&(example(&Hook::start()) + defaults));
    let mut server = Server::builder()
        .flag(format!("--s3-apply={path}"))
        .flag("--s3-buckets=uploads,logs")
        .start();
    await_readiness(&server.s3_url());
    let asked = [("origin", "https://other.test"), ("access-control-request-method", "GET")];
    let preflight = |bucket| {
        send(Method::OPTIONS, &format!("{}/{bucket}", server.s3_url()), &asked, Vec::new()).status
    };
    assert_eq!(["uploads", "logs"].map(preflight), [403, 200]);
    assert_eq!(Caller::of(&server).get("/logs").status, 200);
    assert!(!server.stderr().contains("hidden"));

    assert!(server.terminate().success());
    fs::write(&path, "[[users]]\nname = 'app'\ngroups = ['absent']").unwrap();
    server.spawn();
    assert!(!server.wait_for_exit().success());
    assert!(server.stderr().contains("cannot apply the file of --s3-apply: user \"app\""));
}

#[test]
fn a_later_public_access_block_does_not_invalidate_the_file() {
    let server = Server::builder().start();
    let text = "[[buckets]]\nname = 'site'\n[buckets.policy]\nVersion = '2012-10-17'\nStatement = [\
                {Effect = 'Allow', Principal = '*', Action = 's3:GetObject', Resource = 'arn:aws:s3:::site/*'}]";
    apply(&server, text).unwrap();
    let block = "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>\
                 </PublicAccessBlockConfiguration>";
    Caller::of(&server).put("/site?publicAccessBlock=", block.into());
    apply(&server, &text.replace("name = 'site'", "name = 'site'\nversioning = true")).unwrap();
    apply(&server, &text.replace("site/*", "site/other/*")).unwrap_err();
}

#[test]
fn a_target_follows_a_user_or_bucket_that_the_file_creates_again() {
    let hook = Hook::start();
    let server = Server::builder().start();
    let text = format!(
        "[[users]]\nname = 'app'\n[[buckets]]\nname = 'uploads'\n\
         [[targets]]\nname = 'hook'\nwebhook = '{}'\nusers = ['app']\n\
         [[targets]]\nname = 'copy'\ns3 = '{}'\nbucket = 'uploads'\naccess-key = 'k'\n\
         secret-key-file = 'thumbnails.token'",
        hook.url,
        server.s3_url()
    );
    apply(&server, &text).unwrap();
    assert!(s3(&server, &["user", "delete", "app"]).0);
    assert_eq!(Caller::of(&server).send(Method::DELETE, "/uploads", &[], Vec::new()).status, 204);
    let output = apply(&server, &text).unwrap();
    assert!(output.contains("hook: update") && output.contains("copy: update"), "{output}");
    assert_eq!(apply(&server, &text).unwrap().matches(": unchanged").count(), 4);
}

#[test]
fn a_lock_that_an_owner_has_enabled_does_not_stop_the_next_start() {
    let (_dir, path) = write("[[buckets]]\nname = 'uploads'\nversioning = false");
    let mut server = Server::builder().flag(format!("--s3-apply={path}")).start();
    await_readiness(&server.s3_url());
    apply(&server, "[[buckets]]\nname = 'uploads'\nobject-lock = true").unwrap();
    assert!(server.terminate().success());
    server.restart();
    await_readiness(&server.s3_url());
    assert!(server.stderr().contains("bucket uploads keeps its versioning"));
}
