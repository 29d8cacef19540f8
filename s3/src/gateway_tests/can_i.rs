//! `can-i` gives the answer that the request gets.

use super::memory_gateway::{MemoryGateway, Pairs, policy};
use crate::access_admin::Question;

fn question(user: &str, action: &str, target: &str, context: Pairs<'_>) -> Question {
    Question {
        caller: Some(user.to_owned()),
        action: action.to_owned(),
        target: target.to_owned(),
        context: context.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        session_policy: None,
    }
}

/// A request with its headers, and the action, resource and condition keys that describe it.
type Case = (&'static str, Pairs<'static>, &'static str, &'static str, Pairs<'static>);

const CASES: &[Case] = &[
    ("GET /bucket?prefix=secret/", &[], "ListBucket", "bucket/secret/", &[]),
    ("GET /bucket?prefix=open/", &[], "ListBucket", "bucket", &[("s3:prefix", "open/")]),
    ("GET /bucket?versions&prefix=open/", &[], "ListBucketVersions", "bucket/open/", &[]),
    ("GET /bucket/secret/a", &[], "GetObject", "bucket/secret/a", &[]),
    ("GET /bucket/a?versionId=null", &[], "GetObject", "bucket/a", &[("s3:VersionId", "null")]),
    (
        "GET /bucket/a?attributes",
        &[("x-amz-object-attributes", "ETag")],
        "GetObjectAttributes",
        "bucket/a",
        &[],
    ),
    ("PUT /bucket/b", &[], "PutObject", "bucket/b", &[]),
    (
        "PUT /bucket/b",
        &[("x-amz-tagging", "a=b")],
        "PutObject",
        "bucket/b",
        &[("s3:RequestObjectTag/a", "b")],
    ),
    (
        "PUT /bucket/b",
        &[("x-amz-acl", "public-read")],
        "PutObject",
        "bucket/b",
        &[("s3:x-amz-acl", "public-read")],
    ),
    ("PUT /bucket/a", &[("if-match", "0")], "PutObject", "bucket/a", &[("s3:if-match", "0")]),
    (
        "PUT /bucket/b",
        &[("x-amz-copy-source", "bucket/secret/a")],
        "PutObject",
        "bucket/b",
        &[("s3:x-amz-copy-source", "bucket/secret/a")],
    ),
    (
        "PUT /new",
        &[("x-amz-acl", "public-read")],
        "CreateBucket",
        "new",
        &[("s3:x-amz-acl", "public-read")],
    ),
    ("DELETE /bucket?quota", &[], "admin:SetBucketQuota", "bucket", &[]),
];

#[tokio::test]
async fn can_i_agrees_with_the_gateway() {
    let policies: [&[&str]; 8] = [
        &["Allow * *"],
        &["Allow s3:* *", "Deny s3:* bucket/secret/*"],
        &["Allow s3:* bucket/*"],
        &[r#"Allow s3:List* bucket {"StringLike":{"s3:prefix":"open/*"}}"#],
        &["Allow s3:PutObject,s3:CreateBucket,s3:GetObjectAttributes *"],
        &["Allow s3:PutObject,s3:GetObject *"],
        &[r#"Allow s3:* * {"StringEquals":{"s3:authType":"REST-HEADER"}}"#],
        &[r#"Allow s3:* * {"Bool":{"s3:ObjectCreationOperation":true}}"#],
    ];
    let mut differences = Vec::new();
    for statements in policies {
        let cluster = MemoryGateway::new().await;
        let app = cluster.user("app", statements).await;
        cluster.as_root("PUT /bucket/a", "").await;
        cluster.send(&cluster.root, "PUT /bucket/secret/a", &[("x-amz-tagging", "a=b")], "").await;
        for (request, headers, action, target, context) in CASES {
            let question = question("app", action, target, context);
            let verdict = cluster.admin.can_i(&question).await.unwrap();
            let status = cluster.send(&app, request, headers, "").await.status;
            if verdict.is_allowed != (status != 403) {
                differences.push(format!("{statements:?} {request}: {status}, but {verdict:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

#[tokio::test]
async fn can_i_refuses_a_resource_that_the_action_does_not_take() {
    let cluster = MemoryGateway::new().await;
    cluster.user("app", &["Allow s3:* *"]).await;
    for (action, target, context, message) in [
        ("GetObject", "bucket", &[][..], "BUCKET/KEY"),
        ("GetBucketPolicy", "bucket/key", &[], "BUCKET"),
        ("ListBucket", "bucket/a", &[("s3:prefix", "b")], "s3:prefix"),
    ] {
        let refusal = cluster.admin.can_i(&question("app", action, target, context)).await;
        assert!(refusal.unwrap_err().message.contains(message), "{action}");
    }
}

#[tokio::test]
async fn can_i_names_the_keys_of_the_connection_that_it_lacked() {
    let cluster = MemoryGateway::new().await;
    let tls_only = r#"Deny s3:* * {"Bool":{"aws:SecureTransport":false}}"#;
    cluster.user("app", &["Allow s3:* *", tls_only]).await;
    let verdict = cluster.admin.can_i(&question("app", "ListBucket", "bucket", &[])).await.unwrap();
    assert!(verdict.reason.contains("--context aws:SecureTransport="), "{verdict:?}");
}

#[tokio::test]
async fn can_i_knows_that_a_session_changes_no_user() {
    let cluster = MemoryGateway::new().await;
    cluster.user("app", &["Allow * *"]).await;
    for (action, is_allowed) in [("iam:GetUser", true), ("iam:CreateAccessKey", false)] {
        let session_policy = Some(policy(&["Allow * *"]));
        let question = Question { session_policy, ..question("app", action, "app", &[]) };
        assert_eq!(cluster.admin.can_i(&question).await.unwrap().is_allowed, is_allowed);
    }
}

#[tokio::test]
async fn a_session_policy_is_refused_for_a_token() {
    let cluster = MemoryGateway::new().await;
    let session_policy = Some(policy(&["Allow * *"]));
    let asked = question("https://id.invalid", "sts:AssumeRoleWithWebIdentity", "web", &[]);
    let refusal = cluster.admin.can_i(&Question { session_policy, ..asked }).await.err().unwrap();
    assert!(refusal.message.contains("session policy"), "{refusal}");
}

impl MemoryGateway {
    /// Why `can-i` denies a request.
    pub(super) async fn denial(
        &self,
        user: &str,
        action: &str,
        target: &str,
        context: Pairs<'_>,
    ) -> String {
        let verdict = self.admin.can_i(&question(user, action, target, context)).await.unwrap();
        assert!(!verdict.is_allowed, "{}", verdict.reason);
        verdict.reason
    }
}
