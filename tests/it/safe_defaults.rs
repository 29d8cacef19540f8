//! Default settings neither lose nor expose data.

mod declarations;

use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    deployment::minio::{DEFAULT_BIND, caller, refusal, started, url},
    harness::{Server, dulse, eventually, run},
    http::get,
    nginx::Nginx,
    s3_client::{element, s3},
    s3_encryption::{KeyFile, SSE_KMS, SSE_S3, start_with},
    s3_protocol::store::{Store, refused},
};

const LIMIT: Duration = Duration::from_secs(60);
const FORM: [(&str, &str); 1] = [("content-type", "application/x-www-form-urlencoded")];
const ENCRYPTION: &str = "x-amz-server-side-encryption";

fn policy(statements: &[Value]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// A statement of a bucket policy about reading the objects of `bucket`.
fn reads(effect: &str, principal: Value) -> Value {
    json!({
        "Effect": effect, "Principal": principal, "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bucket/*",
    })
}

#[test]
fn minios_default_key_is_not_served_to_a_network() {
    let dir = tempfile::tempdir().unwrap();
    let empty = [DEFAULT_BIND, ("MINIO_ROOT_USER", ""), ("MINIO_ROOT_PASSWORD", "")];
    let message = refusal(&["server", dir.path().to_str().unwrap()], &empty);
    assert!(message.contains("set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"), "{message}");
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn minios_dialect_refuses_a_deny_that_it_would_ignore() {
    let dir = tempfile::tempdir().unwrap();
    let minio = started(&["server", dir.path().to_str().unwrap()], &[]);
    let root = caller(&minio, "minioadmin", "minioadmin");
    root.put("/bucket", Vec::new());
    let set = |effect| {
        let text = policy(&[reads(effect, json!({ "AWS": ["arn:aws:iam:::user/alice"] }))]);
        root.send(Method::PUT, "/bucket?policy", &[], text.into())
    };
    refused(set("Deny"), 400, "MalformedPolicy");
    assert_eq!(set("Allow").status, 204);
}

#[test]
#[ignore = "scenario"]
fn scenario_minios_metrics_name_no_bucket() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start = |number: usize, variables| {
        let minio = started(&["server", dirs[number].path().to_str().unwrap()], variables);
        caller(&minio, "minioadmin", "minioadmin").put("/payroll", Vec::new());
        minio
    };
    let by_default = start(0, &[]);
    let asked = start(1, &[("DULSE_S3_BUCKET_METRICS", "true")]);
    let metrics = |minio| get(&format!("{}/metrics", url(minio, "master"))).text();
    eventually("the bucket is named", LIMIT, || metrics(&asked).contains("payroll").then_some(()));
    let metrics = metrics(&by_default);
    assert!(metrics.contains("dulse_s3_") && !metrics.contains("payroll"), "{metrics}");
}

#[test]
fn a_second_backup_keeps_what_was_deleted_after_the_first() {
    let store = Store::start();
    let dir = tempfile::tempdir().unwrap();
    let command = |words: &[&str]| {
        let mut command = dulse();
        command.args(words).env("DULSE_MASTER", store.server.master_address());
        let output = run(command.current_dir(dir.path()));
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    store.ok("PUT /bucket/thesis", &[], "text");
    command(&["backup", "create", "backup"]);
    store.ok("DELETE /bucket/thesis", &[], "");
    command(&["backup", "create", "backup"]);
    let listing: Value =
        serde_json::from_slice(&command(&["backup", "generations", "backup", "--json"])).unwrap();
    assert_eq!(listing["generations"].as_array().unwrap().len(), 2, "{listing}");
}

#[test]
fn the_address_behind_an_unlisted_proxy_meets_no_allow_and_every_deny() {
    let store = Store::start();
    let forwarding = "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;";
    let Some(nginx) = Nginx::start(&store.server.s3_url(), forwarding) else { return };
    store.ok("PUT /bucket/a", &[], "text");
    let when = |effect, operator: &str, address| {
        let mut statement = reads(effect, json!("*"));
        statement["Condition"] = json!({ operator: { "aws:SourceIp": address } });
        statement
    };
    for statements in [
        vec![when("Allow", "IpAddress", "127.0.0.1")],
        vec![when("Allow", "NotIpAddress", "192.0.2.0/24")],
        vec![reads("Allow", json!("*")), when("Deny", "IpAddress", "192.0.2.0/24")],
        vec![reads("Allow", json!("*")), when("Deny", "NotIpAddress", "127.0.0.1")],
    ] {
        store.ok("PUT /bucket?policy", &[], &policy(&statements));
        assert_eq!(store.unsigned("GET /bucket/a", &[], "").text(), "text");
        let proxied = get(&format!("{}/bucket/a", nginx.url));
        assert_eq!(proxied.status, 403, "{statements:?}");
        assert!(proxied.text().contains("--trusted-proxies"), "{}", proxied.text());
    }
}

#[test]
fn a_mistyped_role_gives_no_session_without_a_session_policy() {
    let store = Store::start();
    let assume = |role: &str, more: &str| {
        let form = format!(
            "Action=AssumeRole&Version=2011-06-15&RoleSessionName=test\
             &RoleArn=arn:aws:iam::123456789012:{role}{more}"
        );
        store.signed("POST /", &FORM, &form)
    };
    let mistyped = ["role/uplaoder", "roles/uploader", "role:uploader", "uploader"];
    for role in mistyped {
        assert_eq!(assume(role, "").status, 200, "a store without roles takes any ARN");
    }

    let dir = tempfile::tempdir().unwrap();
    let trust = json!({
        "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::000000000000:root" },
        "Action": "sts:AssumeRole",
    });
    let file = dir.path().join("s3.json");
    let roles = json!({ "roles": [{ "name": "uploader", "trust": policy(&[trust]) }] });
    std::fs::write(&file, roles.to_string()).unwrap();
    let (is_applied, output) = s3(&store.server, &["apply", file.to_str().unwrap()]);
    assert!(is_applied, "{output}");

    let narrow = policy(&[json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" })]);
    for role in mistyped {
        refused(assume(role, ""), 403, "AccessDenied");
        assert_eq!(assume(role, &format!("&Policy={narrow}")).status, 200);
    }
}

#[test]
fn a_copy_keeps_its_sources_encryption() {
    let (keys, _) = KeyFile::with(["default", "payroll"]);
    let store = start_with(&keys);
    let source = [("x-amz-copy-source", "/bucket/source")];
    for (sse, mode) in [(SSE_S3, "AES256"), (SSE_KMS, "aws:kms")] {
        store.ok("PUT /bucket/source", sse, "a secret text");
        store.ok("PUT /bucket/whole", &source, "");

        let upload = store.begin_upload("/bucket/in-parts", &[]);
        let part = store.ok(&format!("PUT {upload}&partNumber=1"), &source, "").text();
        let etag = element(&part, "ETag");
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>\
             </CompleteMultipartUpload>"
        );
        store.ok(&format!("POST {upload}"), &[], &parts);

        let mixed = store.begin_upload("/bucket/mixed", &[]);
        store.ok(&format!("PUT {mixed}&partNumber=2"), &[], "plaintext");
        let copied = store.signed(&format!("PUT {mixed}&partNumber=1"), &source, "");
        refused(copied, 400, "InvalidRequest");

        for key in ["whole", "in-parts"] {
            let copy = store.ok(&format!("GET /bucket/{key}"), &[], "");
            assert_eq!(copy.text(), "a secret text");
            assert_eq!(copy.header(ENCRYPTION).as_deref(), Some(mode), "{key}");
        }
    }
    assert!(!has_on_disk(&store.server, b"a secret text"));
}

fn has_on_disk(server: &Server, text: &[u8]) -> bool {
    let paths = server.dir().read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut volumes = paths.filter(|path| path.extension().is_some_and(|it| it == "dat"));
    volumes.any(|path| std::fs::read(path).unwrap().windows(text.len()).any(|bytes| bytes == text))
}
