//! The requests of `mc admin config set`, `mc admin service restart` and `mc quota`.

use reqwest::Method;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    pbkdf2,
};

use super::site::Site;
use crate::{http::Answer, s3_client::Caller, s3_events::hook::Hook};

const RESTART: &str = "service?action=restart&dry-run=false&type=2";
const SET_QUOTA: &str = "set-bucket-quota?bucket=photos";

fn admin(caller: &Caller, method: Method, route: &str, body: impl Into<Vec<u8>>) -> Answer {
    caller.send(method, &format!("/minio/admin/v3/{route}"), &[], body.into())
}

/// Sends the request of `mc admin config set`. The body is one fragment, with zeros as its salt and
/// nonce.
fn set_config(caller: &Caller, line: &str) -> Answer {
    let mut key = [0; 32];
    let rounds = 8_192.try_into().unwrap();
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        rounds,
        &[0; 32],
        caller.secret_key.as_bytes(),
        &mut key,
    );
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap());
    let seal = |number: u8, associated: Vec<u8>, mut data: Vec<u8>| {
        let nonce = Nonce::assume_unique_for_key([0, 0, 0, 0, 0, 0, 0, 0, number, 0, 0, 0]);
        key.seal_in_place_append_tag(nonce, Aad::from(associated), &mut data).unwrap();
        data
    };
    let sealed = seal(1, [vec![0x80], seal(0, Vec::new(), Vec::new())].concat(), line.into());
    admin(caller, Method::PUT, "set-config-kv", [&[0; 32][..], &[2], &[0; 8], &sealed].concat())
}

#[test]
fn a_script_sets_a_webhook_restarts_and_subscribes() {
    let hook = Hook::start();
    let site = Site::start(&[("DULSE_S3_BUCKETS", "photos")]);
    let line = format!(
        "notify_webhook:1 endpoint=\"{}\" auth_token=Basic aGlkZGVuMQ== queue_limit=0",
        hook.url
    );
    assert_eq!(set_config(&site.root, &line).status, 200);
    assert_eq!(admin(&site.root, Method::POST, RESTART, "").json()["action"], "restart");
    assert_eq!(site.subscribe("photos", "1"), 200);
    assert_eq!(set_config(&site.root, "notify_webhook:1 enable=off").status, 200);
    assert!(site.s3(&["target", "list"]).contains("paused"));
    assert_eq!(set_config(&site.root, "notify_webhook:1 enable=on").status, 200);
    for (line, status) in [
        ("notify_webhook:2 queue_limit=5", 400),
        ("notify_webhook:1 comment=a endpiont=b", 400),
        ("notify_webhook:1 client_cert=a.pem", 400),
        ("notify_webhook:1 auth_token='open", 400),
        ("notify_kafka:1 topic=a", 501),
    ] {
        assert_eq!(set_config(&site.root, line).status, status, "{line}");
    }
    assert_eq!(admin(&site.root, Method::POST, "service?action=stop", "").status, 501);
    assert!(!site.process.stderr().contains("aGlk"));

    let site = site.restart(&[]);
    site.root.put("/photos/a", Vec::new());
    hook.await_keys(&["a"]);
    assert!(hook.accepted()[0].0.contains("authorization: Basic aGlkZGVuMQ==\r"));
}

#[test]
fn a_quota_is_set_shown_and_cleared() {
    let site = Site::start(&[("DULSE_S3_BUCKETS", "photos")]);
    site.s3(&["set-quota", "photos", "--versions=7"]);
    let set = |json: &str| admin(&site.root, Method::PUT, SET_QUOTA, json).status;
    let upload = || site.root.send(Method::PUT, "/photos/a", &[], vec![0; 101]).status;
    assert_eq!(set(r#"{"quota":100,"size":0,"rate":0,"requests":0,"quotatype":"hard"}"#), 200);
    assert_eq!(set(r#"{"quota":500,"quotatype":"fifo"}"#), 501);
    assert_eq!(
        admin(&site.root, Method::GET, "get-bucket-quota?bucket=photos", "").json()["quota"],
        100
    );
    assert_eq!(upload(), 403);
    assert_eq!(set(r#"{"quota":0,"size":0,"rate":0,"requests":0}"#), 200);
    assert_eq!(upload(), 200);
    assert!(site.root.get("/photos?usage=").text().contains("<MaxVersions>7<"));
}

#[test]
fn a_tenant_sets_no_webhook_and_no_quota() {
    let site = Site::start(&[]);
    site.s3(&["user", "add", "tenant"]);
    site.s3(&["policy", "attach", "readwrite", "--user", "tenant"]);
    let key = site.s3(&["key", "add", "--user", "tenant", "--json"]);
    let tenant = Caller::at(&site.url, &serde_json::from_str(&key).unwrap());
    tenant.put("/photos", Vec::new());
    let line = format!("notify_webhook:1 endpoint={}", Hook::start().url);
    assert_eq!(set_config(&tenant, &line).status, 403);
    assert_eq!(admin(&tenant, Method::POST, RESTART, "").status, 403);
    assert_eq!(admin(&tenant, Method::PUT, SET_QUOTA, "{}").status, 403);
}

#[test]
fn a_restart_is_refused_if_it_would_have_to_read_new_variables() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let site = Site::start(&[("MINIO_CONFIG_ENV_FILE", file.path().to_str().unwrap())]);
    let restart = || admin(&site.root, Method::POST, RESTART, "").status;
    assert_eq!(restart(), 200);
    std::fs::write(&file, "MINIO_ROOT_USER=admin\nMINIO_ROOT_PASSWORD=a-new-password").unwrap();
    assert_eq!(restart(), 501);
}
