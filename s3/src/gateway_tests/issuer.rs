//! An identity provider for tests: its keys, its tokens, and its registration.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use ring::{
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair,
    },
};
use serde_json::{Value, json};

use super::memory_gateway::{Answer, MemoryGateway};
use crate::declaration::{Declaration, DeclaredProvider};

pub(super) const URL: &str = "https://id.example/realm";
pub(super) const ROLE: &str = "arn:aws:iam::0:role/web";

pub(super) struct Issuer {
    pub(super) url: String,
    pub(super) header: Value,
    curve: &'static str,
    key: EcdsaKeyPair,
}

impl Issuer {
    /// `algorithm` is ES256 or ES384.
    pub(super) fn new(url: &str, algorithm: &str, key_id: &str) -> Self {
        let (curve, signing) = match algorithm {
            "ES256" => ("P-256", &ECDSA_P256_SHA256_FIXED_SIGNING),
            _ => ("P-384", &ECDSA_P384_SHA384_FIXED_SIGNING),
        };
        let document = EcdsaKeyPair::generate_pkcs8(signing, &SystemRandom::new()).unwrap();
        let key =
            EcdsaKeyPair::from_pkcs8(signing, document.as_ref(), &SystemRandom::new()).unwrap();
        Self { url: url.to_owned(), header: json!({"alg": algorithm, "kid": key_id}), curve, key }
    }

    pub(super) fn jwk(&self) -> Value {
        let point = &self.key.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        json!({"kty": "EC", "crv": self.curve, "kid": self.header["kid"], "x": BASE64.encode(x), "y": BASE64.encode(y)})
    }

    pub(super) fn sign(&self, header: &Value, claims: &Value) -> String {
        let text =
            format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        format!(
            "{text}.{}",
            BASE64.encode(self.key.sign(&SystemRandom::new(), text.as_bytes()).unwrap())
        )
    }

    /// Those of a valid token for `alice`, with changes. A null removes a claim.
    pub(super) fn claims(&self, cluster: &MemoryGateway, changes: Value) -> Value {
        let mut claims = json!({"iss": self.url, "sub": "alice", "aud": "dulse", "exp": cluster.clock.wall_secs() + 300});
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().cloned().unwrap_or_default());
        members.retain(|_, value| !value.is_null());
        claims
    }

    pub(super) fn token(&self, cluster: &MemoryGateway, changes: Value) -> String {
        self.sign(&self.header, &self.claims(cluster, changes))
    }
}

/// A trust policy for the provider at `url`, with the claim `CLAIM` written as `@CLAIM`.
pub(super) fn federated(url: &str, condition: &str) -> String {
    let name = url.split_once("://").unwrap().1;
    let condition: Value =
        serde_json::from_str(&condition.replace('@', &format!("{name}:"))).unwrap();
    let statement = json!({
        "Effect": "Allow",
        "Principal": {"Federated": format!("arn:aws:iam::123456789012:oidc-provider/{name}")},
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Condition": condition,
    });
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

impl MemoryGateway {
    /// For the audience `dulse`. Without keys, they are fetched.
    pub(super) async fn register(&self, url: &str, keys: Option<Vec<Value>>) {
        let provider = DeclaredProvider {
            url: url.to_owned(),
            audiences: Some(["dulse".to_owned()].into()),
            keys: keys.map(|keys| json!({"keys": keys}).to_string()),
            ..DeclaredProvider::default()
        };
        let declaration = Declaration { providers: vec![provider], ..Declaration::default() };
        self.admin.apply(&declaration, false, drop).await.unwrap();
    }

    /// With a provider, and the role [`ROLE`] for the subjects that begin with `a`.
    pub(super) async fn with_issuer(statements: &[&str]) -> (Self, Issuer) {
        let cluster = Self::new().await;
        let issuer = Issuer::new(URL, "ES256", "first");
        cluster.register(URL, Some(vec![issuer.jwk()])).await;
        cluster.role("web", &federated(URL, r#"{"StringLike":{"@sub":"a*"}}"#), statements).await;
        (cluster, issuer)
    }

    pub(super) async fn exchange(&self, token: &str) -> Answer {
        self.call(
            &None,
            "AssumeRoleWithWebIdentity",
            &[("RoleArn", ROLE), ("WebIdentityToken", token)],
        )
        .await
    }
}
