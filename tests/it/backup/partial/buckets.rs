//! A deleted bucket returns as it was, and gives nobody new access.

use std::fs;

use reqwest::Method;
use serde_json::json;

use super::{add_key, destroy, restore};
use crate::{
    backup::commands::{administer, back_up, find, flip, succeeds},
    harness::Server,
    needles::body,
    s3_client::{Caller, PART_BYTES, element, elements},
    s3_protocol::store::Store,
};

const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>tmp</Prefix></Filter>\
    <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
const PUBLIC: [(&str, &str); 1] = [("x-amz-acl", "public-read")];

fn allow_reads(store: &Store, bucket: &str, principal: &str, keys: &str) {
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow",
        "Principal": {"AWS": principal},
        "Action": "s3:GetObject",
        "Resource": format!("arn:aws:s3:::{bucket}/{keys}"),
    }]});
    store.ok(&format!("PUT /{bucket}?policy"), &[], &policy.to_string());
}

fn anonymous_status(store: &Store, path: &str) -> u16 {
    store.unsigned(&format!("GET {path}"), &[], "").status
}

#[test]
#[ignore = "scenario"]
fn scenario_a_deleted_bucket_works_for_its_application_again() {
    let store = Store::start();
    let app = add_key(&store, "");
    app.put("/app", Vec::new());
    app.put("/app/report", "null".into());
    app.put("/app?versioning", VERSIONING.into());
    for key in ["report", "report", "deleted", "shared/a"] {
        app.put(&format!("/app/{key}"), key.into());
    }
    app.send(Method::DELETE, "/app/deleted", &[], Vec::new());
    app.send(Method::PUT, "/app/logo", &PUBLIC, "logo".into());
    app.put_parts("/app/parts", &[body(1, PART_BYTES), body(2, 10)]);
    allow_reads(&store, "app", "*", "shared/*");
    store.ok("PUT /app?lifecycle", &[], LIFECYCLE);
    administer(&store.server, "s3 set-quota app --versions=9");
    let describe = || ["versions", "policy", "acl"].map(|it| app.get(&format!("/app?{it}")).text());
    let before = describe();
    let dir = back_up(&store.server);
    destroy(&store, "app");
    let expect = |words, phrases: &[&str]| restore(&store.server, dir.path(), words, 0, phrases);

    expect("s3://app --dry-run", &["created bucket app", "8 restored"]);
    assert_eq!(store.signed("GET /app", &[], "").status, 404);
    expect("s3://app", &["created bucket app", "lifecycle rules are disabled", "8 restored"]);
    assert_eq!(describe(), before);
    assert_eq!(app.get("/app/report?versionId=null").text(), "null");
    assert_eq!(element(&app.get("/app?lifecycle").text(), "Status"), "Disabled");
    let statuses = |bucket: &str| {
        ["shared/a", "logo", "report"]
            .map(|key| anonymous_status(&store, &format!("/{bucket}/{key}")))
    };
    assert_eq!(statuses("app"), [200, 200, 403]);
    app.put("/app/ninth", Vec::new());
    app.put("/app/report", Vec::new());
    assert_ne!(app.send(Method::PUT, "/app/over-quota", &[], Vec::new()).status, 200);

    expect("s3://app --to=copy", &["private", "8 restored"]);
    assert_eq!(statuses("copy"), [403, 403, 403]);
    assert_eq!(app.get("/copy/report").status, 403);
    assert_eq!(store.text("/copy/report"), "report");
    expect("s3://app --to=copy", &["0 restored", "nothing was missing"]);
    let check = administer(&store.server, "s3 check --quarantine");
    assert_eq!(store.text("/copy/report?versionId=null"), "null", "{check}");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unfinished_bucket_gets_its_versions_and_acls_beneath_newer_uploads() {
    let store = Store::start();
    store.enable_versioning();
    for (key, content) in [("a", "older"), ("a", "the newest of a"), ("b", "first")] {
        store.ok(&format!("PUT /bucket/{key}"), &PUBLIC, content);
    }
    let ids = || elements(&store.text("/bucket?versions"), "VersionId");
    let before = ids();
    let dir = back_up(&store.server);
    destroy(&store, "bucket");
    let expect =
        |words, code, phrases: &[&str]| restore(&store.server, dir.path(), words, code, phrases);

    let newest = find(dir.path(), b"the newest of a");
    let intact = fs::read(&newest.0).unwrap();
    flip(&newest);
    expect("s3://bucket/a", 1, &["older versions are left out"]);
    assert_eq!(store.signed("GET /bucket/a", &[], "").status, 404);
    store.ok("PUT /bucket/b", &[], "written meanwhile");
    expect("s3://bucket", 1, &["1 restored", " 1 different", " 1 failed"]);
    fs::write(&newest.0, intact).unwrap();
    expect("s3://bucket", 0, &["2 restored"]);

    assert!(before.iter().all(|id| ids().contains(id)));
    assert_eq!(store.unsigned("GET /bucket/a", &[], "").text(), "the newest of a");
    assert_eq!(store.text("/bucket/b"), "written meanwhile");

    // The bucket is finished, so a deleted version no longer returns.
    store.ok(&format!("DELETE /bucket/a?versionId={}", before[1]), &[], "");
    expect("s3://bucket", 0, &["0 restored"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_deleted_identity_and_its_namesake_gain_nothing() {
    let store = Store::start();
    let server = &store.server;
    let owner = add_key(&store, "");
    owner.put("/app", Vec::new());
    administer(server, "s3 user add reader");
    let reader = add_key(&store, " --user=reader");
    owner.put("/app/by-policy", "text".into());
    allow_reads(&store, "app", "reader", "by-policy");
    owner.send(Method::PUT, "/app/by-acl", &[("x-amz-grant-read", "id=reader")], "text".into());
    let statuses =
        |caller: &Caller| ["/app/by-policy", "/app/by-acl"].map(|it| caller.get(it).status);
    assert_eq!(statuses(&reader), [200, 200]);
    let dir = back_up(server);
    destroy(&store, "app");
    administer(server, &format!("s3 key delete {}", owner.access_key));
    administer(server, "s3 user delete reader");
    administer(server, "s3 user add reader");
    let namesake = add_key(&store, " --user=reader");

    restore(server, dir.path(), "s3://app", 0, &["owned by an administrator", "was deleted since"]);
    assert_eq!(statuses(&namesake), [403, 403]);
    assert_eq!(statuses(&store.caller), [200, 200]);
    assert!(!store.text("/app/by-acl?acl").contains("reader"));
    restore(server, dir.path(), "s3://app", 0, &[" 2 unchanged"]);
}

#[test]
fn a_bucket_of_another_owner_is_refused_unless_that_owner_is_named() {
    let store = Store::start();
    store.ok("PUT /bucket/secret", &[], "text");
    let dir = back_up(&store.server);
    destroy(&store, "bucket");
    let tenant = add_key(&store, "");
    tenant.put("/bucket", Vec::new());
    for words in [
        "s3://bucket",
        "s3://bucket/secret",
        "s3://bucket --to=bucket",
        "s3://bucket --owner=other",
    ] {
        restore(&store.server, dir.path(), words, 1, &["belongs to", "--owner"]);
    }
    assert_eq!(tenant.get("/bucket/secret").status, 404);
    let words = format!("s3://bucket --owner={}", tenant.access_key);
    restore(&store.server, dir.path(), &words, 0, &["1 restored", "only current versions"]);
    assert_eq!(tenant.get("/bucket/secret").text(), "text");
}

#[test]
fn private_objects_do_not_return_into_a_shared_bucket_unless_its_owner_is_named() {
    let store = Store::start();
    let owner = add_key(&store, "");
    owner.put("/site", Vec::new());
    owner.put("/site/payroll", "secret".into());
    let dir = back_up(&store.server);
    destroy(&store, "site");
    administer(&store.server, &format!("s3 key delete {}", owner.access_key));
    store.ok("PUT /site", &[], "");
    for bucket in ["site", "bucket"] {
        allow_reads(&store, bucket, "*", "*");
    }
    let expect =
        |words: &str, code, phrase| restore(&store.server, dir.path(), words, code, &[phrase]);

    expect("s3://site", 1, "has a policy");
    expect("s3://site --to=bucket", 1, "has a policy");
    let statuses = || ["/site/payroll", "/bucket/payroll"].map(|it| anonymous_status(&store, it));
    assert!(!statuses().contains(&200));
    expect(&format!("s3://site --owner={}", store.caller.access_key), 0, "1 restored");
    assert_eq!(statuses()[0], 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_partly_restored_or_empty_bucket_does_not_lose_its_history() {
    let store = Store::start();
    store.enable_versioning();
    let dir = tempfile::tempdir().unwrap();
    for contents in [&[][..], &["first"], &["second", "third"]] {
        for content in contents {
            store.ok("PUT /bucket/a", &[], content);
            store.ok("PUT /bucket/b", &[], content);
        }
        succeeds(&store.server, "backup create --keep-last=3", dir.path());
    }
    let ids = || elements(&store.text("/bucket?versions"), "VersionId");
    let before = ids();
    destroy(&store, "bucket");
    let expect =
        |words, code, phrases: &[&str]| restore(&store.server, dir.path(), words, code, phrases);

    expect("s3://bucket --at=1", 0, &["created bucket", "is empty in this generation"]);
    expect("s3://bucket/a --at=2", 0, &["1 restored", "only partly restored"]);
    store.ok("PUT /bucket?lifecycle", &[], LIFECYCLE);
    expect("s3://bucket", 1, &["disable its lifecycle rules"]);
    store.ok("DELETE /bucket?lifecycle", &[], "");
    let counts = "5 restored, 1 replaced, 1 unchanged, 0 different";
    expect("s3://bucket --overwrite --dry-run", 0, &[counts]);
    expect("s3://bucket --overwrite", 0, &[counts]);
    assert!(before.iter().all(|id| ids().contains(id)));
    assert_eq!(store.text("/bucket/a"), "third");
}

#[test]
fn an_existing_bucket_under_another_name_keeps_locks_or_says_that_it_cannot() {
    let store = Store::start();
    for bucket in ["vault", "locked"] {
        store.ok(&format!("PUT /{bucket}"), &[("x-amz-bucket-object-lock-enabled", "true")], "");
    }
    let held =
        [("x-amz-object-lock-legal-hold", "ON"), ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
    store.ok("PUT /vault/a", &held, "");
    let dir = back_up(&store.server);
    let expect = |words, phrases: &[&str]| restore(&store.server, dir.path(), words, 0, phrases);

    expect("s3://vault --to=locked", &["1 restored"]);
    assert_eq!(element(&store.text("/locked/a?legal-hold"), "Status"), "ON");
    expect("s3://vault --to=bucket", &["bucket has no object lock", "1 restored"]);
}

#[test]
fn a_copy_has_no_locks_and_may_belong_to_a_configured_root_key() {
    let key = json!({"access_key": "ROOTKEY", "secret_key": "a secret of the root key"});
    let server = Server::builder()
        .flag("--s3-access-key=ROOTKEY")
        .env("DULSE_S3_SECRET_KEY", "a secret of the root key")
        .start();
    let root = Caller::new(&server, &key);
    let send = |method, path: &str, headers: &[(&str, &str)]| {
        let answer = root.send(method, path, headers, Vec::new());
        assert!(answer.status < 300, "{path}: {}", answer.text());
        answer
    };
    send(Method::PUT, "/vault", &[("x-amz-bucket-object-lock-enabled", "true")]);
    let held =
        [("x-amz-object-lock-legal-hold", "ON"), ("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg==")];
    let id = send(Method::PUT, "/vault/a", &held).header("x-amz-version-id").unwrap();
    let dir = back_up(&server);

    for (copy, flags) in [("first", ""), ("second", " --owner=ROOTKEY")] {
        let words = format!("s3://vault --to={copy}{flags}");
        restore(&server, dir.path(), &words, 0, &["no object lock", "1 restored"]);
        assert!(root.get(&format!("/{copy}?acl")).text().contains("ROOTKEY"));
        send(Method::DELETE, &format!("/{copy}/a?versionId={id}"), &[]);
        send(Method::DELETE, &format!("/{copy}"), &[]);
    }
}

#[test]
fn a_private_object_does_not_return_into_its_bucket_once_that_is_public() {
    let store = Store::start();
    store.ok("PUT /bucket/payroll.csv", &[], "secret");
    let dir = back_up(&store.server);
    store.ok("DELETE /bucket/payroll.csv", &[], "");
    allow_reads(&store, "bucket", "*", "*");
    for words in ["s3://bucket", "s3://bucket/payroll.csv", "s3://bucket --overwrite"] {
        restore(&store.server, dir.path(), words, 1, &["has a policy", "--owner"]);
    }
    assert_ne!(anonymous_status(&store, "/bucket/payroll.csv"), 200);
}

#[test]
fn a_policy_that_was_restricted_in_the_backup_counts_as_another_one() {
    let store = Store::start();
    store.ok("PUT /bucket/payroll.csv", &[], "secret");
    allow_reads(&store, "bucket", "*", "*");
    let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets>\
                 </PublicAccessBlockConfiguration>";
    store.ok("PUT /bucket?publicAccessBlock", &[], block);
    let dir = back_up(&store.server);
    store.ok("DELETE /bucket/payroll.csv", &[], "");
    store.ok("DELETE /bucket?publicAccessBlock", &[], "");
    restore(&store.server, dir.path(), "s3://bucket", 1, &["has a policy", "--owner"]);
}

#[test]
fn an_acl_returns_with_a_missing_object_and_an_overwrite_never_widens_one() {
    let store = Store::start();
    let paths = ["/bucket/deleted", "/bucket/edited", "/bucket/withdrawn"];
    paths.iter().for_each(|path| drop(store.ok(&format!("PUT {path}"), &PUBLIC, "old")));
    let dir = back_up(&store.server);
    store.ok("DELETE /bucket/deleted", &[], "");
    store.ok("PUT /bucket/edited", &PUBLIC, "new");
    store.ok("PUT /bucket/withdrawn", &[], "new");
    let phrases = ["1 restored, 2 replaced", "grants in the ACLs of 1 version,"];
    restore(&store.server, dir.path(), "s3://bucket --overwrite", 0, &phrases);
    assert_eq!(paths.map(|path| anonymous_status(&store, path)), [200, 200, 403]);
}

#[test]
fn the_policy_that_returns_with_one_key_is_shown() {
    let store = Store::start();
    store.ok("PUT /bucket/key", &[], "text");
    allow_reads(&store, "bucket", "*", "*");
    let dir = back_up(&store.server);
    destroy(&store, "bucket");
    let phrases = ["bucket bucket has its policy again", r#"{"AWS":"*"}"#];
    restore(&store.server, dir.path(), "s3://bucket/key", 0, &phrases);
}

#[test]
fn a_public_acl_is_reported_and_does_not_return_over_a_version_that_was_made_private() {
    let store = Store::start();
    store.enable_versioning();
    let paths = ["/bucket/deleted", "/bucket/withdrawn"];
    paths.iter().for_each(|path| drop(store.ok(&format!("PUT {path}"), &PUBLIC, "text")));
    let dir = back_up(&store.server);
    store.ok("PUT /bucket/withdrawn?acl", &[("x-amz-acl", "private")], "");
    paths.iter().for_each(|path| drop(store.ok(&format!("DELETE {path}"), &[], "")));
    let phrases = ["2 restored", "\"deleted\" has its public ACL again", "ACLs of 1 version,"];
    restore(&store.server, dir.path(), "s3://bucket", 0, &phrases);
    assert_eq!(paths.map(|path| anonymous_status(&store, path)), [200, 403]);
}
