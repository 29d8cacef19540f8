//! ACL grants, ownership controls and public access blocks.

use super::memory_gateway::{MemoryGateway, policy};

fn ownership(name: &str) -> String {
    format!(
        "<OwnershipControls><Rule><ObjectOwnership>{name}</ObjectOwnership></Rule></OwnershipControls>"
    )
}

async fn block(cluster: &MemoryGateway, setting: &str) {
    let xml = format!(
        "<PublicAccessBlockConfiguration><{setting}>true</{setting}></PublicAccessBlockConfiguration>"
    );
    cluster.as_root("PUT /bucket?publicAccessBlock", &xml).await;
}

#[tokio::test]
async fn a_grant_gives_one_user_one_permission() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &[]).await;
    let eve = cluster.user("eve", &[]).await;
    cluster.as_root("PUT /bucket/a", "text").await;
    for (path, permission, allowed) in [
        ("/bucket", "read", "GET /bucket"),
        ("/bucket", "write", "PUT /bucket/b"),
        ("/bucket", "read-acp", "GET /bucket?acl"),
        ("/bucket/a", "read", "GET /bucket/a"),
        ("/bucket/a", "read-acp", "GET /bucket/a?acl"),
    ] {
        let header = format!("x-amz-grant-{permission}");
        let put = format!("PUT {path}?acl");
        cluster.send(&cluster.root, &put, &[(&header, "id=\"bob\"")], "").await.ok();
        // What was read can be written back.
        let document = cluster.as_root(&format!("GET {path}?acl"), "").await.text;
        cluster.as_root(&put, &document).await;
        for request in [
            "GET /bucket",
            "PUT /bucket/b",
            "GET /bucket?acl",
            "GET /bucket/a",
            "GET /bucket/a?acl",
        ] {
            assert_eq!(
                cluster.plain(&bob, request).await.status == 200,
                request == allowed,
                "{request}"
            );
            cluster.plain(&eve, request).await.denied();
        }
        cluster.send(&bob, &put, &[("x-amz-acl", "public-read")], "").await.denied();
        cluster.send(&cluster.root, &put, &[("x-amz-acl", "private")], "").await.ok();
    }
    let unknown = [("x-amz-grant-read", "id=nobody")];
    cluster
        .send(&cluster.root, "PUT /bucket/c", &unknown, "")
        .await
        .refused(400, "InvalidArgument");
}

#[tokio::test]
async fn an_uploader_owns_its_object_only_under_ownership_controls() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:PutObject bucket/*"]).await;
    for (setting, acl, is_bobs) in [
        (None, "private", false),
        (Some("ObjectWriter"), "bucket-owner-full-control", true),
        (Some("BucketOwnerPreferred"), "private", true),
        (Some("BucketOwnerPreferred"), "bucket-owner-full-control", false),
        (Some("BucketOwnerEnforced"), "bucket-owner-full-control", false),
    ] {
        if let Some(name) = setting {
            cluster.as_root("PUT /bucket?ownershipControls", &ownership(name)).await;
        }
        cluster.send(&bob, "PUT /bucket/a", &[("x-amz-acl", acl)], "text").await.ok();
        assert_eq!(
            cluster.plain(&bob, "GET /bucket/a").await.status == 200,
            is_bobs,
            "{setting:?}"
        );
        let listed = cluster.as_root("GET /bucket", "").await;
        assert_eq!(listed.element("ID"), if is_bobs { "bob" } else { "root" });
        cluster.send(&bob, "PUT /bucket/a", &[("x-amz-acl", "public-read")], "").await.denied();
    }
}

#[tokio::test]
async fn enforced_ownership_disables_existing_acls() {
    let cluster = MemoryGateway::new().await;
    let public = [("x-amz-acl", "public-read")];
    cluster.send(&cluster.root, "PUT /bucket/a", &public, "text").await.ok();
    cluster.as_root("PUT /bucket?ownershipControls", &ownership("BucketOwnerEnforced")).await;
    cluster.plain(&None, "GET /bucket/a").await.denied();
    for request in ["PUT /bucket/a", "PUT /bucket/a?acl", "PUT /bucket?acl"] {
        cluster
            .send(&cluster.root, request, &public, "")
            .await
            .refused(400, "AccessControlListNotSupported");
    }
    cluster.as_root("DELETE /bucket?ownershipControls", "").await;
    cluster.plain(&None, "GET /bucket/a").await.ok();
}

#[tokio::test]
async fn each_setting_of_a_public_access_block_closes_one_way_in() {
    let cluster = MemoryGateway::new().await;
    let public = [("x-amz-acl", "public-read")];
    let open = policy(&["Allow to * s3:ListBucket bucket"]);
    cluster.send(&cluster.root, "PUT /bucket/a", &public, "text").await.ok();
    cluster.as_root("PUT /bucket?policy", &open).await;
    let settings =
        ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    for setting in settings {
        block(&cluster, setting).await;
        let answers = [
            cluster.send(&cluster.root, "PUT /bucket/b", &public, "").await,
            cluster.plain(&None, "GET /bucket/a").await,
            cluster.send(&cluster.root, "PUT /bucket?policy", &[], &open).await,
            cluster.plain(&None, "GET /bucket").await,
        ];
        assert_eq!(
            answers.map(|it| it.status == 403),
            settings.map(|it| it == setting),
            "{setting}"
        );
    }
}
