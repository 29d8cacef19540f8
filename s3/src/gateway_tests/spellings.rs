//! Inputs that clients spell in their own ways mean what their sender meant.

use super::memory_gateway::MemoryGateway;

#[tokio::test]
async fn a_plus_in_a_copy_source_is_a_space_unless_that_key_exists() {
    let cluster = MemoryGateway::new().await;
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
    let cluster = MemoryGateway::empty();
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
    let cluster = MemoryGateway::new().await;
    let versioning =
        "<VersioningConfiguration><Status>Enabled</Status><MfaDelete/></VersioningConfiguration>";
    cluster.as_root("PUT /bucket?versioning", versioning).await;
    let grant = [("x-amz-grant-read", "id=root")];
    let upload = cluster.begin_upload(&cluster.root, "/bucket/key", &grant).await;
    cluster.send(&cluster.root, &format!("PUT {upload}&partNumber=1"), &grant, "data").await.ok();
}

#[tokio::test]
async fn the_marker_of_s3cmd_continues_a_listing_of_uploads() {
    let cluster = MemoryGateway::new().await;
    for path in ["/bucket/a", "/bucket/b"] {
        cluster.begin_upload(&cluster.root, path, &[]).await;
    }
    assert_eq!(cluster.as_root("GET /bucket?uploads&KeyMarker=a", "").await.element("Key"), "b");
}

#[tokio::test]
async fn a_parameter_is_refused_only_if_it_means_another_operation() {
    let cluster = MemoryGateway::new().await;
    for request in [
        "PUT /bucket/key?uploader=42&version=2&session=a&response-content-type=text%2Fplain",
        "GET /bucket/key?download&version=3&session=a&prefix=a",
        "PUT /bucket/key?uploaded=1893456000",
        "GET /bucket/key?uploaded=1893456000&versioned=true&upload_id=7",
        "GET /bucket?list-type=1&fetch-owner=true",
        "DELETE /bucket/other?reason=old",
    ] {
        cluster.as_root(request, if request.starts_with("PUT") { "kept" } else { "" }).await;
    }
    for request in [
        "PUT /bucket/key?Tagging=1",
        "PUT /bucket/key?append=1&position=4",
        "PUT /bucket/key?not-invented-yet",
        "PUT /bucket/key?upload_id=1&partNumer=1",
        "GET /bucket/key?torrent",
        "GET /bucket/key?version-id=1",
        "GET /bucket?session",
        "GET /bucket?list-type=3",
        "DELETE /bucket/key?verisonId=1",
        "DELETE /bucket/key?versionld=1",
        "DELETE /bucket/key?versionIds=1",
        "DELETE /bucket/key?version=1",
        "DELETE /bucket/key?upload=1",
    ] {
        assert_eq!(cluster.plain(&cluster.root, request).await.status, 501, "{request}");
    }
    assert_eq!(cluster.as_root("GET /bucket/key", "").await.text, "kept");
}

#[tokio::test]
async fn a_refused_head_bucket_names_the_region() {
    let cluster = MemoryGateway::new().await;
    let refusal = cluster.plain(&None, "HEAD /bucket").await;
    assert_eq!(refusal.status, 403);
    assert_eq!(refusal.headers["x-amz-bucket-region"], "us-east-1");
    let absence = cluster.plain(&None, "HEAD /missing").await;
    assert!(!absence.headers.contains_key("x-amz-bucket-region"));
}

#[tokio::test]
async fn an_empty_option_of_delete_objects_is_absent_unless_it_is_a_condition() {
    let cluster = MemoryGateway::new().await;
    let delete = async |of_object: &str, option: &str| {
        cluster.as_root("PUT /bucket/key", "").await;
        let xml = format!(
            r#"<Delete xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"><Object><Key>key</Key>{of_object}</Object>{option}</Delete>"#
        );
        let answer = cluster.send(&cluster.root, "POST /bucket?delete", &[], &xml).await;
        let is_deleted = cluster.plain(&cluster.root, "HEAD /bucket/key").await.status == 404;
        assert_eq!(answer.text.contains("<Deleted>"), is_deleted, "{answer:?}");
        is_deleted
    };
    assert!(delete("<VersionId/>", "<Quiet/>").await);
    assert!(delete(r#"<VersionId xsi:nil="true"/>"#, r#"<Quiet xsi:nil="true"/>"#).await);
    for condition in ["<ETag/>", r#"<ETag xsi:nil="true"/>"#, "<Size/>"] {
        assert!(!delete(condition, "").await, "{condition}");
    }
}
