//! Which role a request means, and what a trust policy refuses because it cannot rely on it.

use serde_json::{Value, json};

use super::{
    issuer::{URL, federated},
    memory_gateway::{Answer, MemoryGateway, trusting},
};

const SUBJECTS: &str = r#"{"StringLike":{"@sub":"a*"}}"#;

async fn set_trust(cluster: &MemoryGateway, text: &str) -> Answer {
    let parameters = [("RoleName", "web"), ("PolicyDocument", text)];
    cluster.call(&cluster.root, "UpdateAssumeRolePolicy", &parameters).await
}

/// The usual Allow, and a Deny with this condition.
fn denying(condition: &str) -> String {
    let [mut policy, mut denial] =
        [SUBJECTS, condition].map(|it| serde_json::from_str::<Value>(&federated(URL, it)).unwrap());
    denial["Statement"][0]["Effect"] = "Deny".into();
    policy["Statement"].as_array_mut().unwrap().push(denial["Statement"][0].take());
    policy.to_string()
}

#[tokio::test]
async fn no_spelling_of_a_role_gives_more_than_the_role() {
    let cluster = MemoryGateway::new().await;
    let assume = async |rest: &str| {
        cluster
            .call(&cluster.root, "AssumeRole", &[("RoleArn", &format!("arn:aws:iam::{rest}"))])
            .await
    };
    assume("000000000000:role/unknown").await.ok();
    cluster.role("reader", &trusting("root"), &["Allow s3:ListBucket bucket"]).await;
    for rest in ["000000000000:role/READER", "000000000000:role/team/reader", "1:Role/reader "] {
        let session = assume(rest).await.session();
        cluster.plain(&session, "GET /bucket").await.ok();
        cluster.plain(&session, "PUT /bucket/key").await.denied();
    }
    assume("000000000000:role/unknown").await.denied();
    assume("123456789012:role/unknown").await.denied();
}

#[tokio::test]
async fn a_condition_applies_or_is_refused() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    set_trust(&cluster, &denying(r#"{"StringEquals":{"jwt:sub":"alice"}}"#)).await.ok();
    cluster.exchange(&issuer.token(&cluster, Value::Null)).await.denied();
    cluster.exchange(&issuer.token(&cluster, json!({"sub": "adam"}))).await.ok();
    for key in ["aws:username", "aws:TokenIssueTime", "s3:prefix"] {
        let condition = json!({"StringEquals": {key: "alice"}}).to_string();
        set_trust(&cluster, &denying(&condition)).await.refused(400, "MalformedPolicyDocument");
    }
}

#[tokio::test]
async fn a_condition_key_ignores_case() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let token = |claims| issuer.token(&cluster, claims);
    for key in ["@Sub", "@SUB", "ID.Example/Realm:sub"] {
        let condition = json!({"StringEquals": {key: "alice"}}).to_string();
        set_trust(&cluster, &denying(&condition)).await.ok();
        cluster.exchange(&token(json!({"sub": "alice"}))).await.denied();
        cluster.exchange(&token(json!({"sub": "adam"}))).await.ok();
    }
    set_trust(&cluster, &federated(URL, r#"{"StringEquals":{"@Aud":"dulse"}}"#))
        .await
        .refused(400, "MalformedPolicyDocument");

    set_trust(&cluster, &federated(URL, r#"{"StringLike":{"@Email":"*example.com"}}"#)).await.ok();
    cluster.exchange(&token(json!({"email": "a@example.com"}))).await.ok();
    let unverified = json!({"email": "a@example.com", "email_verified": false});
    cluster.exchange(&token(unverified)).await.denied();

    let of_staff = r#"{"ForAnyValue:StringEquals":{"@groups":"staff"}}"#;
    set_trust(&cluster, &federated(URL, of_staff)).await.ok();
    cluster.exchange(&token(json!({"groups": ["staff"], "Groups": ["staff"]}))).await.ok();
    cluster.exchange(&token(json!({"groups": ["guests"], "Groups": ["staff"]}))).await.denied();
    cluster.exchange(&token(json!({"groups": [], "Groups": ["staff"]}))).await.denied();
}

#[tokio::test]
async fn a_public_ci_service_is_trusted_only_for_a_named_owner() {
    let (cluster, _) = MemoryGateway::with_issuer(&[]).await;
    for (claim, value, status) in [
        ("@ref", "refs/heads/main", 400),
        ("@environment", "production", 400),
        ("@sub", "repo:*:ref:refs/heads/main", 400),
        ("@sub", "repo:acme*", 400),
        ("@sub", "repo:acme/*", 200),
        ("@repository_owner", "acme", 200),
    ] {
        let condition = json!({"StringLike": {claim: value}}).to_string();
        let trust = federated("https://token.actions.githubusercontent.com", &condition);
        assert_eq!(set_trust(&cluster, &trust).await.status, status, "{condition}");
    }
}

#[tokio::test]
async fn an_unverified_address_neither_admits_nor_evades_a_denial() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let token = |is_verified| {
        issuer.token(&cluster, json!({"email": "a@example.com", "email_verified": is_verified}))
    };
    for trust in [
        federated(URL, r#"{"StringLike":{"@email":"*example.com"}}"#),
        denying(r#"{"StringLike":{"@email":"b*"}}"#),
    ] {
        set_trust(&cluster, &trust).await.ok();
        cluster.exchange(&token(true)).await.ok();
        cluster.exchange(&token(false)).await.denied();
        let reason = cluster
            .denial(URL, "sts:AssumeRoleWithWebIdentity", "web", &[("jwt:email_verified", "false")])
            .await;
        assert!(reason.contains("is not verified"), "{reason}");
    }
}

#[tokio::test]
async fn a_logout_token_and_one_of_another_client_are_refused() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let mut header = issuer.header.clone();
    header["typ"] = "logout+jwt".into();
    for token in [
        issuer.sign(&header, &issuer.claims(&cluster, Value::Null)),
        issuer.token(&cluster, json!({"events": {"backchannel-logout": {}}})),
        issuer.token(&cluster, json!({"azp": "other"})),
    ] {
        cluster.exchange(&token).await.refused(400, "InvalidIdentityToken");
    }
    cluster.exchange(&issuer.token(&cluster, json!({"azp": "dulse"}))).await.ok();
}

#[tokio::test]
async fn any_registered_audience_can_be_tested() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let provider = ("OpenIDConnectProviderArn", "arn:aws:iam::0:oidc-provider/id.example/realm");
    cluster.iam("AddClientIDToOpenIDConnectProvider", &[provider, ("ClientID", "second")]).await;
    set_trust(&cluster, &federated(URL, r#"{"StringEquals":{"@sub":"alice","@aud":"second"}}"#))
        .await
        .ok();
    cluster.exchange(&issuer.token(&cluster, json!({"aud": ["dulse", "second"]}))).await.ok();
    cluster.exchange(&issuer.token(&cluster, Value::Null)).await.denied();
}

/// The token was signed by OpenSSL, and expires in 2100.
#[tokio::test]
async fn es512_is_verified() {
    let sample: Value = serde_json::from_str(include_str!("es512_token.json")).unwrap();
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    cluster.register(URL, Some(vec![issuer.jwk(), sample["key"].clone()])).await;
    let token = sample["token"].as_str().unwrap();
    cluster.exchange(token).await.ok();
    cluster
        .exchange(&format!("{}AAAA", &token[..token.len() - 4]))
        .await
        .refused(400, "InvalidIdentityToken");
}
