//! The provider of `MINIO_IDENTITY_OPENID_…`, whose tokens name their policies.

use std::{fs, time::Duration};

use axum::{Json, Router, routing::get};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use dulse_shared::clock::Clock;
use reqwest::Method;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair},
};
use serde_json::{Value, json};

use super::site::{Site, caller};
use crate::{
    harness::eventually,
    http::{Answer, runtime},
    s3_client::element,
};

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
const REFUSED: [u16; 2] = [403; 2];

struct Provider {
    issuer: String,
    config_url: String,
    key: EcdsaKeyPair,
}

impl Provider {
    fn start(issuer_end: &str) -> Self {
        let document = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).unwrap();
        let key =
            EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &SystemRandom::new()).unwrap();
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let jwk = json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": BASE64.encode(x), "y": BASE64.encode(y)});
        let listener = runtime().block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let issuer = format!("{url}{issuer_end}");
        let config_url = format!("{url}{DISCOVERY_PATH}");
        let both = json!({"issuer": issuer, "jwks_uri": config_url, "keys": [jwk]});
        let routes = Router::new().route(DISCOVERY_PATH, get(Json(both)));
        runtime().spawn(async { axum::serve(listener, routes).await.unwrap() });
        Self { issuer, config_url, key }
    }

    /// The provider's usual variables, followed by `more`, which override those of the same name.
    fn variables<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let usual = [
            ("MINIO_IDENTITY_OPENID_CONFIG_URL", &*self.config_url),
            ("MINIO_IDENTITY_OPENID_CLIENT_ID", "app"),
            ("MINIO_IDENTITY_OPENID_CLIENT_SECRET", "hidden"),
            ("DULSE_S3_BUCKETS", "photos"),
        ];
        [&usual, more].concat()
    }

    fn exchange(&self, site: &Site, changes: Value, parameters: &str) -> Answer {
        let mut claims = json!({"iss": self.issuer, "sub": "alice", "aud": "app", "exp": Clock::System.wall_secs() + 900});
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let text = [json!({"alg": "ES256", "kid": "k"}), claims]
            .map(|it| BASE64.encode(it.to_string()))
            .join(".");
        let signature =
            BASE64.encode(self.key.sign(&SystemRandom::new(), text.as_bytes()).unwrap());
        let query = format!(
            "/?Action=AssumeRoleWithWebIdentity&Version=2011-06-15&WebIdentityToken={text}.{signature}{parameters}"
        );
        site.unsigned(Method::POST, &query, &[])
    }
}

/// The statuses of a session's read and write.
#[track_caller]
fn access(site: &Site, session: &Answer) -> [u16; 2] {
    let [key, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
        .map(|name| element(&session.text(), name));
    let session = caller(&site.url, &key, &secret);
    let token = [("x-amz-security-token", &*token)];
    site.root.put("/photos/a", Vec::new());
    [Method::GET, Method::PUT]
        .map(|method| session.send(method, "/photos/a", &token, Vec::new()).status)
}

/// Runs a command whose last argument is a file with this statement.
fn with_statement(site: &Site, words: &[&str], statement: Value) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())
        .unwrap();
    site.s3(&[words, &[file.path().to_str().unwrap()]].concat());
}

fn set_policy(site: &Site, name: &str, effect: &str, action: &str) {
    with_statement(
        site,
        &["policy", "set", name],
        json!({"Effect": effect, "Action": action, "Resource": "*"}),
    );
}

#[test]
fn a_token_gets_the_policies_that_it_names_and_no_others() {
    let provider = Provider::start("");
    let site = Site::start(&provider.variables(&[]));
    set_policy(&site, "upload", "Allow", "s3:PutObject");
    set_policy(&site, "frozen", "Deny", "s3:PutObject");
    set_policy(&site, "banned", "Deny", "sts:AssumeRoleWithWebIdentity");
    set_policy(&site, "minio-writeonly", "Allow", "s3:ListBucket");
    for (policy, expected) in [
        (json!("readonly, upload"), [200, 200]),
        (json!(["upload", "unknown", "AdministratorAccess"]), [403, 200]),
        (json!(["readwrite", "frozen"]), [200, 403]),
    ] {
        for role in ["", "&RoleArn=arn:minio:iam:::role/dummy"] {
            let session = provider.exchange(&site, json!({"policy": policy}), role);
            assert_eq!(access(&site, &session), expected, "{policy}");
        }
    }
    for (claims, status) in [
        (json!({"groups": "readwrite"}), 403),
        (json!({"policy": [["readwrite"]]}), 403),
        (json!({"policy": "readwrite,banned"}), 403),
        (json!({"policy": "unknown"}), 400),
        (json!({"policy": "writeonly"}), 400),
        (json!({"policy": "readwrite", "aud": "other"}), 400),
        (json!({"policy": "readwrite", "iss": format!("{}/", provider.issuer)}), 400),
    ] {
        assert_eq!(provider.exchange(&site, claims.clone(), "").status, status, "{claims}");
    }
    assert!(!site.process.stderr().contains("hidden"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_session_outlasts_neither_its_token_nor_its_policies_and_trust_can_deny_it() {
    let provider = Provider::start("");
    let site = Site::start(&provider.variables(&[]));
    let late = json!({"policy": "readwrite", "exp": Clock::System.wall_secs() - 1});
    assert!(!access(&site, &provider.exchange(&site, late, "")).contains(&200));

    set_policy(&site, "upload", "Allow", "s3:PutObject");
    let session = provider.exchange(&site, json!({"policy": "upload"}), "");
    assert_eq!(access(&site, &session), [403, 200]);
    site.s3(&["policy", "delete", "upload"]);
    set_policy(&site, "upload", "Allow", "s3:*");
    eventually("the session's end", Duration::from_secs(30), || {
        (access(&site, &session) == REFUSED).then_some(())
    });

    let condition = json!({"StringEquals": {"jwt:sub": "bob"}});
    let denial =
        json!({"Effect": "Deny", "Principal": "*", "Action": "sts:*", "Condition": condition});
    with_statement(&site, &["role", "set", "minio-openid", "--trust"], denial);
    let status =
        |name| provider.exchange(&site, json!({"policy": "upload", "sub": name}), "").status;
    assert_eq!(["alice", "bob"].map(status), [200, 403]);
}

#[test]
#[ignore = "scenario"]
fn scenario_access_ends_with_the_variables_that_gave_it() {
    let provider = Provider::start("/");
    let sign_in = |site: &Site| provider.exchange(site, json!({"policy": "readwrite"}), "");
    let mut site = Site::start(&provider.variables(&[]));
    let session = sign_in(&site);
    site = site.restart(&provider.variables(&[]));
    assert_eq!(access(&site, &session), [200; 2]);
    for change in [
        ("MINIO_IDENTITY_OPENID_CLAIM_NAME", "roles"),
        ("MINIO_IDENTITY_OPENID_CLIENT_ID", "other"),
        ("MINIO_IDENTITY_OPENID_CONFIG_URL", ""),
        ("MINIO_IDENTITY_OPENID_ROLE_POLICY", "readonly"),
    ] {
        site = site.restart(&provider.variables(&[change]));
        assert_eq!(access(&site, &session), REFUSED, "{change:?}");
        assert_ne!(sign_in(&site).status, 200, "{change:?}");
    }
    site = site.restart(&provider.variables(&[]));
    assert_eq!([session, sign_in(&site)].map(|it| access(&site, &it)), [REFUSED, [200; 2]]);
}

#[test]
fn an_unverified_address_does_not_escape_a_deny() {
    let provider = Provider::start("");
    let site = Site::start(&provider.variables(&[]));
    let condition = json!({"StringLike": {"jwt:email": "*@outside.test"}});
    let denial =
        json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": condition});
    with_statement(&site, &["policy", "set", "fence"], denial);
    let status = |policy| {
        let claims = json!({"policy": policy, "email": "a@outside.test", "email_verified": false});
        provider.exchange(&site, claims, "").status
    };
    assert_eq!(["readwrite", "readwrite,fence"].map(status), [200, 403]);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_operators_additions_do_not_end_what_the_variables_declare() {
    let provider = Provider::start("");
    let sign_in = |site: &Site| provider.exchange(site, json!({"policy": "readwrite"}), "");
    let mut site = Site::start(&provider.variables(&[]));
    let session = sign_in(&site);
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let console = format!(
        "[[providers]]\nurl = '{}'\naudiences = ['app', 'console']\n\
         console-client-id = 'console'\nconsole-role = 'minio-openid'",
        provider.issuer
    );
    fs::write(&file, &console).unwrap();
    site.s3(&["apply", path]);
    site = site.restart(&provider.variables(&[]));
    assert_eq!(access(&site, &session), [200; 2]);

    for text in ["[[roles]]\nname = 'minio-openid'\nmax-session = '2h'", &console] {
        fs::write(&file, text).unwrap();
        site = site.restart(&provider.variables(&[("DULSE_S3_APPLY", path)]));
        assert_eq!(access(&site, &session), [200; 2], "{text}");
        assert_eq!(access(&site, &sign_in(&site)), [200; 2], "{text}");
    }
}

#[test]
fn the_variables_role_stays_while_a_file_needs_it() {
    let provider = Provider::start("");
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "policy-claim = 'policy'\npolicy-role = 'minio-openid'";
    fs::write(&file, format!("[[providers]]\nurl = '{}'\n{text}", provider.issuer)).unwrap();
    let only_file = [("DULSE_S3_APPLY", file.path().to_str().unwrap())];
    let site = Site::start(&provider.variables(&[])).restart(&only_file).restart(&only_file);
    let session = provider.exchange(&site, json!({"policy": "readwrite"}), "");
    assert_eq!(access(&site, &session), [200; 2]);
}
