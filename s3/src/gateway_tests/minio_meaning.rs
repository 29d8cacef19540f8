//! A policy for MinIO allows what it does there. `scripts/check minio-policies` compares random ones.

use serde_json::json;

use super::{
    memory_gateway::{MemoryGateway, Pairs, policy},
    minio_admin::document,
};

const PUBLIC: Pairs<'_> = &[("x-amz-acl", "public-read")];

#[tokio::test]
async fn no_acl_shares_anything() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/other", "").await;
    for (name, statements) in [
        ("ann", &["Allow s3:* bucket/ann/*"][..]),
        ("bob", &["Allow s3:* *", "Deny s3:PutBucketPolicy *"]),
        ("eve", &["Allow s3:* *"]),
    ] {
        let user = cluster.minio_user(name, document(statements)).await;
        cluster.send(&user, "PUT /bucket/ann/key", PUBLIC, "").await.ok();
        cluster.plain(&None, "GET /bucket/ann/key").await.denied();
        for request in ["PUT /bucket/ann/key?acl", "PUT /bucket/other?acl", "PUT /bucket?acl"] {
            cluster.send(&user, request, PUBLIC, "").await.denied();
        }
        if cluster.send(&user, &format!("PUT /{name}"), PUBLIC, "").await.status == 200 {
            cluster.plain(&None, &format!("GET /{name}")).await.denied();
        }
        assert!(
            cluster
                .denial(name, "PutObjectAcl", "bucket/ann/key", &[])
                .await
                .contains("as on MinIO")
        );
    }
}

#[tokio::test]
async fn an_action_that_minio_lacks_can_be_allowed_by_name() {
    let cluster = MemoryGateway::new().await;
    let user =
        cluster.minio_user("app", document(&["Allow s3:PutObject,s3:PutObjectAcl bucket/*"])).await;
    cluster.send(&user, "PUT /bucket/key", PUBLIC, "").await.ok();
    cluster.plain(&None, "GET /bucket/key").await.ok();
}

#[tokio::test]
async fn a_request_needs_only_what_minio_asks_for() {
    let cluster = MemoryGateway::new().await;
    let user = cluster
        .minio_user("app", document(&["Allow s3:GetObject,s3:PutObject,s3:CreateBucket bucket/*"]))
        .await;
    cluster.plain(&user, "PUT /bucket").await.refused(409, "BucketAlreadyOwnedByYou");
    assert_eq!(cluster.plain(&user, "HEAD /bucket/missing").await.status, 404);
    cluster.send(&user, "PUT /bucket/key", &[("x-amz-tagging", "a=b")], "").await.ok();
    cluster.send(&user, "PUT /bucket/copy", &[("x-amz-copy-source", "bucket/key")], "").await.ok();
    assert_eq!(cluster.as_root("GET /bucket/copy?tagging", "").await.element("Value"), "b");
    cluster.plain(&user, "GET /bucket/copy?tagging").await.denied();
}

#[tokio::test]
async fn an_administrator_who_may_not_attach_policies_has_no_other_way() {
    let cluster = MemoryGateway::new().await;
    let denial = json!({"Effect": "Deny", "Action": ["admin:AttachUserOrGroupPolicy", "admin:CreatePolicy"]});
    let statements = json!([{"Effect": "Allow", "Action": ["admin:*"]}, denial]);
    let user = cluster.minio_user("deputy", json!({"Statement": statements})).await;
    cluster.call(&user, "CreateUser", &[("UserName", "new")]).await.ok();
    let all = policy(&["Allow * *"]);
    for (action, holder) in [
        ("PutUserPolicy", "UserName"),
        ("PutGroupPolicy", "GroupName"),
        ("PutRolePolicy", "RoleName"),
    ] {
        cluster
            .call(
                &user,
                action,
                &[(holder, "deputy"), ("PolicyName", "p"), ("PolicyDocument", &all)],
            )
            .await
            .denied();
    }
}

#[tokio::test]
async fn a_condition_allows_only_by_the_values_of_both_stores_and_denies_by_either() {
    let cluster = MemoryGateway::new().await;
    cluster.send(&cluster.root, "PUT /bucket/key", &[("x-amz-tagging", "a=b")], "").await.ok();
    let tagged = r#"s3:GetObject * {"StringEquals":{"s3:ExistingObjectTag/a":"b"}}"#;
    for (effect, other, status) in
        [("Allow", "Allow s3:PutObject *", 200), ("Deny", "Allow s3:* *", 403)]
    {
        let user =
            cluster.minio_user(effect, document(&[&format!("{effect} {tagged}"), other])).await;
        assert_eq!(cluster.plain(&user, "GET /bucket/key").await.status, status);
        cluster
            .send(&user, "PUT /bucket/copy", &[("x-amz-copy-source", "bucket/key")], "")
            .await
            .denied();
    }
}

#[tokio::test]
async fn list_buckets_shows_only_the_buckets_whose_top_level_may_be_listed() {
    let cluster = MemoryGateway::new().await;
    for (name, statement, count) in [
        ("ann", r#"Allow s3:* bucket/* {"StringEquals":{"s3:delimiter":"/"}}"#, 1),
        ("bob", r#"Allow s3:* bucket/* {"StringNotEquals":{"s3:delimiter":"/"}}"#, 0),
        ("eve", r#"Allow s3:* bucket {"StringNotLike":{"s3:prefix":["","a/*"]}}"#, 0),
        // `s3:ListAllMyBuckets` is checked first, without a delimiter.
        ("joe", r#"Allow s3:* * {"StringNotEquals":{"s3:delimiter":"/"}}"#, 1),
    ] {
        let user = cluster.minio_user(name, document(&[statement])).await;
        let listing = cluster.plain(&user, "GET /").await.ok().text;
        assert_eq!(listing.matches("<Bucket>").count(), count, "{statement}");
    }
}

#[tokio::test]
async fn deleting_cors_rules_has_its_own_action() {
    let cluster = MemoryGateway::new().await;
    for (name, statement, status) in
        [("ann", "Allow s3:Put* *", 403), ("bob", "Allow s3:Delete* *", 204)]
    {
        let user = cluster.minio_user(name, document(&[statement])).await;
        assert_eq!(cluster.plain(&user, "DELETE /bucket?cors").await.status, status);
    }
}
