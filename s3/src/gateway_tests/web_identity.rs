//! The rules for identity tokens, and what their sessions may do.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use dulse_s3_store::{
    auth::oidc::{key_set::KeySet, token::Token},
    metadata::access::identity::Provider,
};
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::{Value, json};

use super::{
    issuer::{Issuer, ROLE, URL, federated},
    memory_gateway::{MemoryGateway, trusting},
};

async fn assert_invalid(cluster: &MemoryGateway, token: &str, rule: &str) {
    let answer = cluster.exchange(token).await.refused(400, "InvalidIdentityToken");
    assert!(answer.element("Message").contains(rule), "{rule}: {answer:?}");
    assert!(token.split('.').all(|part| part.len() < 20 || !answer.text.contains(part)));
}

#[tokio::test]
async fn the_five_algorithms_are_accepted_but_no_short_rsa_key() {
    let (cluster, p256) = MemoryGateway::with_issuer(&[]).await;
    let p384 = Issuer::new(URL, "ES384", "second");
    let rsa = include_str!("rsa_tokens.json");
    let rsa: Value = serde_json::from_str(rsa).unwrap();
    let keys = [p256.jwk(), p384.jwk()].into_iter().chain(rsa["keys"].as_array().unwrap().clone());
    cluster.register(URL, Some(keys.collect())).await;
    for name in ["RS256 2048", "RS384 2048", "RS512 2048"] {
        cluster.exchange(rsa["tokens"][name].as_str().unwrap()).await.ok();
    }
    for issuer in [p256, p384] {
        cluster.exchange(&(issuer.token(&cluster, Value::Null) + "\n")).await.ok();
    }
    assert_invalid(&cluster, rsa["tokens"]["RS256 1024"].as_str().unwrap(), "2048 bits").await;
}

#[tokio::test]
async fn a_header_cannot_choose_the_algorithm_or_the_key() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let claims = issuer.claims(&cluster, Value::Null);
    let stranger = Issuer::new(URL, "ES256", "first");
    for algorithm in [
        json!("none"),
        json!("HS256"),
        json!("PS256"),
        json!("es256"),
        json!({"ES256": null}),
        Value::Null,
    ] {
        assert_invalid(&cluster, &issuer.sign(&json!({"alg": algorithm}), &claims), "alg must be")
            .await;
    }
    for (signer, header, rule) in [
        (&issuer, json!({"alg": "ES256", "crit": ["exp"]}), "crit"),
        (&issuer, json!({"alg": "ES384", "kid": "first"}), "signature"),
        (&issuer, json!({"alg": "ES256", "kid": "other"}), "kid"),
        (&stranger, json!({"alg": "ES256", "kid": "first"}), "signature"),
        (
            &stranger,
            json!({"alg": "ES256", "jwk": stranger.jwk(), "jku": "https://id.example/keys"}),
            "signature",
        ),
    ] {
        assert_invalid(&cluster, &signer.sign(&header, &claims), rule).await;
    }
    cluster.exchange(&issuer.sign(&json!({"alg": "ES256"}), &claims)).await.ok();
    assert_invalid(&cluster, "opaque-access-token", "signed JWT").await;
    assert_invalid(
        &cluster,
        &issuer.token(&cluster, json!({"x": "x".repeat(15_000)})),
        "20000 bytes",
    )
    .await;
}

#[tokio::test]
async fn issuer_audience_subject_and_times_are_checked() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let now = cluster.clock.wall_secs();
    for (changes, rule) in [
        (json!({"iss": format!("{URL}/")}), "iss"),
        (json!({"iss": URL.replace("https", "http")}), "iss"),
        (json!({"iss": null}), "iss"),
        (json!({"aud": "other", "azp": "dulse"}), "aud"),
        (json!({"aud": null}), "aud"),
        (json!({"sub": null}), "sub"),
        (json!({"sub": "a\nb"}), "sub"),
        (json!({"exp": null}), "exp"),
        (json!({"exp": "never"}), "exp"),
        (json!({"nbf": now + 61}), "nbf"),
    ] {
        assert_invalid(&cluster, &issuer.token(&cluster, changes), rule).await;
    }
    cluster
        .exchange(&issuer.token(&cluster, json!({"exp": now - 60})))
        .await
        .refused(400, "ExpiredTokenException");
    let lenient = json!({"exp": now - 59, "nbf": now + 60, "aud": ["account", "dulse"]});
    let answer = cluster.exchange(&issuer.token(&cluster, lenient)).await.ok();
    assert_eq!(
        (answer.element("Audience"), answer.element("SubjectFromWebIdentityToken")),
        ("dulse", "alice")
    );
    assert_eq!(answer.headers["access-control-allow-origin"], "*");
}

#[tokio::test]
async fn only_a_trust_policy_that_tests_a_claim_of_the_provider_admits_a_token() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let trust = async |text: &str| {
        cluster
            .call(
                &cluster.root,
                "UpdateAssumeRolePolicy",
                &[("RoleName", "web"), ("PolicyDocument", text)],
            )
            .await
    };
    for open in [
        r#"{"StringEquals":{"@aud":"dulse"}}"#,
        r#"{"StringLike":{"@sub":"*"}}"#,
        r#"{"StringNotEquals":{"@sub":"mallory"}}"#,
        r#"{"StringEqualsIfExists":{"@team":"a"}}"#,
        r#"{"ForAllValues:StringEquals":{"@groups":"a"}}"#,
        r#"{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
    ] {
        let answer = trust(&federated(URL, open)).await.refused(400, "MalformedPolicyDocument");
        assert!(answer.text.contains("must require a claim"), "{open}");
    }
    cluster.exchange(&issuer.token(&cluster, json!({"sub": "bob"}))).await.denied();
    trust(&federated(URL, r#"{"ForAnyValue:StringEquals":{"@groups":"staff"}}"#)).await.ok();
    cluster.exchange(&issuer.token(&cluster, json!({"groups": ["other", "staff"]}))).await.ok();
    cluster
        .exchange(&issuer.token(&cluster, json!({"groups": ["other"], "Groups": "staff"})))
        .await
        .denied();

    let token = issuer.token(&cluster, Value::Null);
    trust(&federated("https://other.example", r#"{"StringEquals":{"@sub":"alice"}}"#)).await.ok();
    cluster.exchange(&token).await.denied();
    trust(&trusting("*").replace("sts:AssumeRole", "sts:*")).await.ok();
    cluster.exchange(&token).await.denied();
    cluster.iam("DeleteRole", &[("RoleName", "web")]).await;
    cluster.exchange(&token).await.denied();
}

#[tokio::test]
async fn a_session_joins_the_groups_that_its_role_maps_and_has_its_claims_as_variables() {
    let own = "Allow s3:PutObject bucket/${jwt:preferred_username}/*,bucket/${jwt:email}/*,bucket/${aws:username}/*";
    let (cluster, issuer) = MemoryGateway::with_issuer(&[own]).await;
    cluster.group("staff", &["Allow s3:ListBucket bucket"], &[]).await;
    let claims = json!({"groups": ["/staff", "readwrite", "no such"], "preferred_username": "al", "email": "x@y", "email_verified": false});
    let token = issuer.token(&cluster, claims);
    let before = cluster.exchange(&token).await.session();
    let tag = [
        ("RoleName", "web"),
        ("Tags.member.1.Key", "dulse:group:/staff"),
        ("Tags.member.1.Value", "staff"),
    ];
    cluster.iam("TagRole", &tag).await;
    let member = cluster.exchange(&token).await.session();
    cluster.plain(&before, "GET /bucket").await.denied();
    cluster.plain(&member, "GET /bucket").await.ok();
    cluster.plain(&member, "PUT /bucket/al/file").await.ok();
    for other in ["bob", "x@y", "role/web", "web"] {
        cluster.plain(&member, &format!("PUT /bucket/{other}/file")).await.denied();
    }
    let intruder = cluster
        .exchange(&issuer.token(&cluster, json!({"preferred_username": "al/x"})))
        .await
        .session();
    cluster.plain(&intruder, "PUT /bucket/al/x/file").await.denied();
    let identity = cluster.call(&member, "GetCallerIdentity", &[]).await.ok();
    assert_eq!(identity.element("Arn"), "arn:aws:sts::000000000000:assumed-role/web/session");
    cluster.call(&member, "AssumeRole", &[("RoleArn", ROLE)]).await.denied();
}

#[tokio::test]
async fn the_console_learns_of_a_provider_only_if_it_has_a_client_and_a_role() {
    let (cluster, _) = MemoryGateway::with_issuer(&[]).await;
    let listed = async || cluster.call(&None, "ListSignInProviders", &[]).await.ok();
    assert!(!listed().await.text.contains(URL));
    let tags = [
        ("OpenIDConnectProviderArn", "arn:aws:iam::0:oidc-provider/id.example/realm"),
        ("Tags.member.1.Key", "dulse:console-client-id"),
        ("Tags.member.1.Value", "dulse"),
        ("Tags.member.2.Key", "dulse:console-role"),
        ("Tags.member.2.Value", "web"),
    ];
    cluster.iam("TagOpenIDConnectProvider", &tags).await;
    assert_eq!(listed().await.element("Issuer"), URL);
}

const PIECES: &[&str] = &[
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    "null",
    "1e999",
    "-1",
    "1.5",
    "\"alg\":\"ES256\"",
    "\"kid\":",
    "\"crit\":",
    "\"iss\":",
    "\"sub\":",
    "\"aud\":",
    "\"exp\":",
    "\"nbf\":",
    "\"dulse\"",
    "\"\\u0000\"",
    "\"keys\":",
    "\"kty\":\"RSA\"",
    "\"kty\":\"EC\"",
    "\"crv\":\"P-256\"",
    "\"n\":",
    "\"e\":",
    "\"x\":",
    "\"y\":",
    "\"AA\"",
    "\"\"",
];

proptest! {
    #[test]
    fn fuzz_an_identity_token_verifies_only_as_it_was_signed(
        changes in vec((any::<Index>(), "[A-Za-z0-9._=é-]{0,2}"), 0..3),
        noise in vec(select(PIECES), 0..16),
    ) {
        thread_local! {
            static ISSUER: Issuer = Issuer::new(URL, "ES256", "first");
        }
        let provider = Provider { audiences: ["dulse".to_owned()].into(), ..Provider::default() };
        let claims = json!({"iss": URL, "sub": "alice", "aud": "dulse", "exp": 9});
        let noise = format!("{{{}}}", noise.concat());
        let (jwk, token) = ISSUER.with(|it| (it.jwk(), it.sign(&it.header, &claims)));
        let keys = KeySet::parse(json!({"keys": [jwk]}).to_string().as_bytes()).unwrap();
        let verifies = |text: &str, keys: &KeySet| Token::parse(text).and_then(|it| it.verify(&provider, keys, 1)).is_ok();
        let mut altered: Vec<String> = token.chars().map(String::from).collect();
        changes.into_iter().for_each(|(position, text)| *position.get_mut(&mut altered) = text);
        prop_assert_eq!(verifies(&altered.concat(), &keys), altered.concat() == token);
        let encoded = BASE64.encode(&noise);
        let parts = token.split('.').collect::<Vec<_>>();
        for forged in [[&encoded, parts[1], parts[2]], [parts[0], &encoded, parts[2]]] {
            prop_assert!(!verifies(&forged.join("."), &keys));
        }
        let other_keys = format!("{{\"keys\":[{noise}]}}");
        prop_assert!(!KeySet::parse(other_keys.as_bytes()).is_ok_and(|other| verifies(&token, &other)));
    }
}
