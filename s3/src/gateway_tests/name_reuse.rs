//! The new holder of a name gets nothing that was granted to the former one.

use dulse_s3_store::metadata::access::identity::IdentityKind;
use serde_json::Value;

use super::{
    issuer::URL,
    memory_gateway::{Caller, MemoryGateway, trusting},
    minio_admin::document,
};

impl MemoryGateway {
    pub(super) async fn replace_user(&self, name: &str, statements: &[&str]) -> Caller {
        self.iam("DeleteUser", &[("UserName", name), ("Force", "true")]).await;
        self.user(name, statements).await
    }
}

#[tokio::test]
async fn a_trust_policy_admits_a_successor_only_once_it_is_set_again() {
    let cluster = MemoryGateway::new().await;
    let role = cluster.role("reader", &trusting("alice"), &[]).await;
    let first = cluster.user("alice", &[]).await;
    cluster.call(&first, "AssumeRole", &[("RoleArn", &role)]).await.ok();
    let second = cluster.replace_user("alice", &[]).await;
    cluster.iam("UpdateRole", &[("RoleName", "reader"), ("Description", "new")]).await;
    cluster.call(&second, "AssumeRole", &[("RoleArn", &role)]).await.denied();
    assert!(
        cluster.denial("alice", "sts:AssumeRole", "reader", &[]).await.contains("an earlier alice")
    );
    cluster
        .iam(
            "UpdateAssumeRolePolicy",
            &[("RoleName", "reader"), ("PolicyDocument", &trusting("alice"))],
        )
        .await;
    cluster.call(&second, "AssumeRole", &[("RoleArn", &role)]).await.ok();
}

#[tokio::test]
async fn a_successor_gets_the_denials_of_a_bucket_but_no_grant() {
    let cluster = MemoryGateway::new().await;
    cluster.user("alice", &[]).await;
    let statements = ["Allow to alice s3:ListBucket bucket", "Deny to alice s3:PutObject bucket/*"];
    cluster.set_policy(&statements).await;
    cluster
        .send(&cluster.root, "PUT /bucket/key", &[("x-amz-grant-read", "id=alice")], "")
        .await
        .ok();
    let second = cluster.replace_user("alice", &["Allow s3:PutObject *"]).await;
    for request in ["GET /bucket", "GET /bucket/key", "PUT /bucket/key"] {
        cluster.plain(&second, request).await.denied();
    }
    assert!(
        cluster.denial("alice", "ListBucket", "bucket", &[]).await.contains("an earlier alice")
    );
    cluster.set_policy(&statements).await;
    cluster.plain(&second, "GET /bucket").await.ok();
}

#[tokio::test]
async fn a_new_provider_is_not_trusted_as_the_deleted_one_was() {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    cluster.admin.delete_identity(IdentityKind::Provider, URL).await.unwrap();
    cluster.register(URL, Some(vec![issuer.jwk()])).await;
    cluster.exchange(&issuer.token(&cluster, Value::Null)).await.denied();
}

#[tokio::test]
async fn the_creator_of_a_bucket_can_be_added_again_without_its_sessions() {
    let cluster = MemoryGateway::new().await;
    let app = cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    cluster.plain(&app, "PUT /own").await.ok();
    let session = cluster.session(&app, &[]).await;
    cluster.mc_ok("DELETE remove-user?accessKey=app", Value::Null).await;
    cluster.minio_user("app", document(&["Allow s3:* *"])).await;
    cluster.plain(&app, "PUT /own").await.refused(409, "BucketAlreadyOwnedByYou");
    cluster.plain(&app, "PUT /own/key").await.ok();
    assert!(!cluster.plain(&session, "GET /own").await.is_served());
}

#[tokio::test]
async fn a_successor_does_not_own_the_buckets_of_its_name() {
    let cluster = MemoryGateway::new().await;
    for statuses in [[200, 200], [409, 403]] {
        cluster.admin.create_user("tenant", Some(Vec::new()), None).await.unwrap();
        let tenant = cluster.new_key(&[("UserName", "tenant")]).await;
        for (request, status) in ["PUT /own", "GET /own"].into_iter().zip(statuses) {
            assert_eq!(cluster.plain(&tenant, request).await.status, status);
        }
        cluster.admin.delete_user("tenant").await.unwrap();
    }
}

#[tokio::test]
async fn an_unrelated_edit_admits_no_successor() {
    let cluster = MemoryGateway::new().await;
    cluster.user("alice", &[]).await;
    let statements = ["Allow to alice s3:ListBucket bucket", "Allow to * s3:GetObject bucket/*"];
    cluster.set_policy(&statements).await;
    cluster
        .send(&cluster.root, "PUT /bucket?acl", &[("x-amz-grant-read", "id=alice")], "")
        .await
        .ok();
    let second = cluster.replace_user("alice", &[]).await;
    cluster.set_policy(&statements[..1]).await;
    let acl = cluster.as_root("GET /bucket?acl", "").await.text;
    cluster.as_root("PUT /bucket?acl", &acl).await;
    cluster.plain(&second, "GET /bucket").await.denied();
}
