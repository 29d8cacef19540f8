//! A declaration neither revives a revoked secret, nor keeps a policy that it no longer has.

use std::{collections::BTreeMap, fs};

use dulse_s3::backup::restore_phase;
use dulse_s3_store::metadata::{
    access::{
        declared_policies::{DeclaredPolicies, HeldPolicy},
        revoked_secrets::RevokedSecrets,
    },
    codec,
    encryption::keyring::Keyring,
    keys::Table,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{LIMIT, policy, reads};
use crate::{
    harness::{Server, dulse, eventually, run},
    s3_client::{Caller, s3},
    s3_protocol::store::Store,
};

/// Writes a declaration, and returns its path.
fn declare(dir: &TempDir, declaration: &Value) -> String {
    let path = dir.path().join("s3.json");
    fs::write(&path, declaration.to_string()).unwrap();
    path.display().to_string()
}

#[track_caller]
fn succeed(server: &Server, words: &[&str]) -> String {
    let (is_done, output) = s3(server, words);
    assert!(is_done, "{output}");
    output
}

/// The status of a request, once the gateway has started.
fn status_of(caller: &Caller, target: &str) -> u16 {
    eventually("S3 is ready", LIMIT, || Some(caller.get(target).status).filter(|it| *it != 503))
}

#[test]
fn a_deleted_secret_stays_deleted_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let set_secret = |secret: &str| fs::write(dir.path().join("secret"), secret).unwrap();
    set_secret("the-leaked-secret");
    let user =
        json!({ "name": "app", "secret-key-file": "secret", "permissions": { "*": "read" } });
    let file = declare(&dir, &json!({ "buckets": [{ "name": "bucket" }], "users": [user] }));
    let mut server = Server::builder().flag(format!("--s3-apply={file}")).start();
    let [leaked, renewed] = ["the-leaked-secret", "the-new-secret"]
        .map(|secret| Caller::new(&server, &json!({ "access_key": "app", "secret_key": secret })));
    assert_eq!(status_of(&leaked, "/bucket"), 200);

    succeed(&server, &["key", "delete", "app"]);
    server.kill9();
    server.restart();
    assert_eq!(status_of(&leaked, "/bucket"), 403);
    let report = succeed(&server, &["apply", &file]);
    assert!(report.contains("the revocation of key app"), "{report}");

    set_secret("the-new-secret");
    succeed(&server, &["apply", &file]);
    eventually("the new secret", LIMIT, || (renewed.get("/bucket").status == 200).then_some(()));
    set_secret("the-leaked-secret");
    server.kill9();
    server.restart();
    assert_eq!([&leaked, &renewed].map(|caller| status_of(caller, "/bucket")), [403, 200]);
}

#[test]
fn a_bucket_policy_leaves_with_its_declaration_unless_it_denies_or_came_from_elsewhere() {
    let store = Store::start();
    let dir = tempfile::tempdir().unwrap();
    let apply = |bucket: Value, flags: &[&str]| {
        let file = declare(&dir, &json!({ "buckets": [bucket] }));
        succeed(&store.server, &[&["apply", &file], flags].concat())
    };
    let bare = json!({ "name": "bucket" });
    let has_policy = || store.signed("GET /bucket?policy", &[], "").status == 200;
    let public = policy(&[reads("Allow", json!("*"))]);

    apply(json!({ "name": "bucket", "policy": public }), &[]);
    assert!(apply(bare.clone(), &["--dry-run"]).contains("- policy"));
    assert!(has_policy());
    apply(bare.clone(), &[]);
    assert!(!has_policy());

    store.ok("PUT /bucket?policy", &[], &public);
    assert!(apply(bare.clone(), &[]).contains("kept: policy"));
    let denying = policy(&[reads("Allow", json!("*")), reads("Deny", json!("*"))]);
    apply(json!({ "name": "bucket", "policy": denying }), &[]);
    assert!(apply(bare, &[]).contains("kept: policy"));
    assert!(has_policy());
}

#[test]
fn a_users_policies_leave_with_their_declaration_unless_they_deny() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    let apply = |user: Value| {
        let file = declare(&dir, &json!({ "users": [user] }));
        succeed(&server, &["apply", &file])
    };
    let of = |effect| policy(&[json!({ "Effect": effect, "Action": "s3:*", "Resource": "*" })]);
    let policies = json!({ "granting": of("Allow"), "denying": of("Deny") });
    apply(json!({ "name": "app", "policies": policies, "managed-policies": ["readwrite"] }));
    assert_eq!(
        apply(json!({ "name": "app" })),
        "user app: set policies, set managed policies (undeclared, and kept: policies)\n"
    );
    let users = succeed(&server, &["user", "list", "--json"]);
    assert!(users.contains("denying") && !users.contains("granting"), "{users}");
    assert!(!users.contains("readwrite"), "{users}");
}

#[test]
fn a_key_that_was_deleted_without_its_master_key_takes_a_new_secret() {
    let dir = tempfile::tempdir().unwrap();
    let keys = format!("--s3-key-file={}", dir.path().join("keys").display());
    let added = run(dulse().args(["s3", "master-key", "add", &keys.replace("s3-", "")]));
    assert!(added.status.success(), "{added:?}");
    let server = Server::builder().flag(&keys).start();
    let file = declare(&dir, &json!({ "users": [{ "name": "app", "secret-key-file": "secret" }] }));
    let apply = |secret: &str| {
        fs::write(dir.path().join("secret"), secret).unwrap();
        succeed(&server, &["apply", &file, &keys])
    };
    apply("the-leaked-secret");
    eventually("the secret is encrypted", LIMIT, || {
        (!s3(&server, &["key", "list"]).1.contains("the-leaked-secret")).then_some(())
    });
    succeed(&server, &["user", "delete", "app"]);
    assert!(apply("the-leaked-secret").contains("revocation"));
    assert!(!apply("the-new-secret").contains("revocation"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_key_takes_a_new_secret_once_its_lost_master_key_is_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let key_file = dir.path().join("keys");
    let keys = format!("--s3-key-file={}", key_file.display());
    let add_master_key = || {
        let added = run(dulse().args(["s3", "master-key", "add", "--key-file"]).arg(&key_file));
        assert!(added.status.success(), "{added:?}");
    };
    add_master_key();
    let mut server = Server::builder().flag(&keys).start();
    let file = declare(&dir, &json!({ "users": [{ "name": "app", "secret-key-file": "secret" }] }));
    let apply = |server: &Server, secret: &str| {
        fs::write(dir.path().join("secret"), secret).unwrap();
        succeed(server, &["apply", &file, &keys])
    };
    let lost = eventually("the master key is active", LIMIT, || {
        let listed = succeed(&server, &["master-key", "list"]);
        let line = listed.lines().find(|line| line.split_whitespace().any(|it| it == "active"))?;
        let is_fingerprint = |word: &&str| word.len() == 16;
        line.split_whitespace().find(is_fingerprint).map(str::to_owned)
    });
    apply(&server, "the-first-secret");

    server.kill9();
    fs::remove_file(&key_file).unwrap();
    add_master_key();
    server.restart();
    eventually("the replacement", LIMIT, || {
        s3(&server, &["master-key", "list", "--replace", &lost]);
        s3(&server, &["key", "delete", "app", &keys]);
        let listed = s3(&server, &["master-key", "list"]).1;
        listed.contains("retired").then_some(())
    });
    s3(&server, &["master-key", "list", "--forget", &lost]);
    let report = apply(&server, "the-second-secret");
    assert!(report.contains("create access key"), "{report}");
}

#[test]
fn a_command_keeps_the_declared_policies_that_it_does_not_name() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::builder().start();
    let group = json!({ "name": "staff", "managed-policies": ["AmazonS3ReadOnlyAccess"] });
    succeed(&server, &["apply", &declare(&dir, &json!({ "groups": [group] }))]);
    succeed(&server, &["group", "add", "staff"]);
    assert!(succeed(&server, &["group", "list"]).contains("AmazonS3ReadOnlyAccess"));
}

#[test]
fn the_rows_keep_their_format() {
    let fixture: BTreeMap<String, String> =
        serde_json::from_str(include_str!("../../fixtures/s3-declarations-1.json")).unwrap();
    let text = &fixture[&Table::RevokedSecrets.key("app")];
    let revoked: RevokedSecrets = codec::decode("", text).unwrap();
    assert_eq!(*codec::encode(&revoked).unwrap(), **text);
    let contains = |secret| revoked.contains(&Keyring::default(), "app", secret);
    assert!(contains("the-leaked-secret") && !contains("another"));

    let held = [HeldPolicy::Inline { name: "a", text: "{}" }, HeldPolicy::Attached { name: "b" }];
    for (holder, policies) in [
        ("user/app", DeclaredPolicies::from_iter(held)),
        ("bucket/photos", DeclaredPolicies::from_iter([HeldPolicy::Bucket { text: "{}" }])),
    ] {
        assert_eq!(
            *codec::encode(&policies).unwrap(),
            fixture[&Table::DeclaredPolicies.key(holder)]
        );
    }
    assert!(fixture.keys().all(|key| restore_phase(key).is_some()));
}
