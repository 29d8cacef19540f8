//! Who can own an object or a bucket.

use serde_json::{Value, json};

use super::memory_gateway::MemoryGateway;

const PREFERRED: &str = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>";

#[tokio::test]
async fn what_one_session_creates_is_not_open_to_the_others_of_its_role() {
    let only_alice = r#"Allow s3:* * {"StringEquals":{"jwt:sub":"alice"}}"#;
    let (cluster, issuer) = MemoryGateway::with_issuer(&[only_alice]).await;
    cluster.as_root("PUT /bucket?ownershipControls", PREFERRED).await;
    let editor = cluster.exchange(&issuer.token(&cluster, Value::Null)).await.session();
    let other = cluster.exchange(&issuer.token(&cluster, json!({"sub": "adam"}))).await.session();
    cluster.plain(&editor, "PUT /bucket/key").await.ok();
    cluster.plain(&other, "GET /bucket/key").await.denied();
    cluster.send(&other, "PUT /bucket/key?acl", &[("x-amz-acl", "public-read")], "").await.denied();
    cluster.plain(&editor, "PUT /new").await.ok();
    cluster.plain(&other, "GET /new").await.denied();
}

#[tokio::test]
async fn a_user_loses_its_uploads_with_its_last_permission() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket?ownershipControls", PREFERRED).await;
    let user = cluster.user("bob", &["Allow s3:PutObject bucket/*"]).await;
    cluster.send(&user, "PUT /bucket/key", &[("x-amz-acl", "bucket-owner-read")], "").await.ok();
    cluster.plain(&user, "GET /bucket/key").await.ok();
    cluster.iam("DeleteUserPolicy", &[("UserName", "bob"), ("PolicyName", "p")]).await;
    cluster.plain(&user, "GET /bucket/key").await.denied();
    assert!(
        cluster.denial("bob", "GetObject", "bucket/key", &[]).await.contains("owning an object")
    );
}
