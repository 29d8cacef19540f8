//! Inputs that clients spell in their own ways mean what their sender meant.

use super::cluster::Cluster;

#[tokio::test]
async fn a_plus_in_a_copy_source_is_a_space_unless_that_key_exists() {
    let cluster = Cluster::new().await;
    let source = [("x-amz-copy-source", "bucket%2Fyear+2030.pdf")];
    let user =
        cluster.user("bob", &["Allow s3:* *", "Deny s3:GetObject bucket/year?2030.pdf"]).await;
    for key in ["year%202030.pdf", "year%2B2030.pdf"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), key).await;
        cluster.send(&cluster.root, "PUT /bucket/copy", &source, "").await.ok();
        assert_eq!(cluster.as_root("GET /bucket/copy", "").await.text, key);
        assert!(!cluster.send(&user, "PUT /bucket/copy", &source, "").await.is_served());
    }
}

#[tokio::test]
async fn a_lock_lasts_at_least_until_the_time_that_was_sent() {
    let cluster = Cluster::empty();
    cluster
        .send(&cluster.root, "PUT /bucket", &[("x-amz-bucket-object-lock-enabled", "true")], "")
        .await
        .ok();
    let until = "x-amz-object-lock-retain-until-date";
    let lock = [("x-amz-object-lock-mode", "GOVERNANCE"), (until, "2099-01-01T00:00:00.7501Z")];
    cluster.send(&cluster.root, "PUT /bucket/key", &lock, "").await.ok();
    assert_eq!(
        cluster.as_root("HEAD /bucket/key", "").await.headers[until],
        "2099-01-01T00:00:00.751Z"
    );
    let retention = cluster.as_root("GET /bucket/key?retention", "").await.text;
    cluster.as_root("PUT /bucket/key?retention", &retention).await;
}

#[tokio::test]
async fn an_empty_mfa_delete_and_a_repeated_grant_ask_for_nothing() {
    let cluster = Cluster::new().await;
    let versioning =
        "<VersioningConfiguration><Status>Enabled</Status><MfaDelete/></VersioningConfiguration>";
    cluster.as_root("PUT /bucket?versioning", versioning).await;
    let grant = [("x-amz-grant-read", "id=root")];
    let upload = cluster.begin_upload(&cluster.root, "/bucket/key", &grant).await;
    cluster.send(&cluster.root, &format!("PUT {upload}&partNumber=1"), &grant, "data").await.ok();
}

#[tokio::test]
async fn the_marker_of_s3cmd_continues_a_listing_of_uploads() {
    let cluster = Cluster::new().await;
    for path in ["/bucket/a", "/bucket/b"] {
        cluster.begin_upload(&cluster.root, path, &[]).await;
    }
    assert_eq!(cluster.as_root("GET /bucket?uploads&KeyMarker=a", "").await.element("Key"), "b");
}
