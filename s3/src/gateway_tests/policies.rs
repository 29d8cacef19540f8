//! Policies decide on what a request really does, whatever way it is written.

use dulse_catalog::{Catalog, Commit};
use dulse_s3_gateway::api::request::origin::format_time;
use dulse_s3_store::metadata::access::permissions::Permission;

use super::memory_gateway::{FIRST_PART, MemoryGateway, policy, tagging};
use crate::access_admin::Question;

#[tokio::test]
async fn a_public_prefix_exposes_nothing_else() {
    let cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    for key in ["public/a", "public2/a", "private"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "text").await;
    }
    let listing = r#"Allow to * s3:ListBucket bucket {"StringLike":{"s3:prefix":"public/*"}}"#;
    cluster.set_policy(&["Allow to * s3:GetObject bucket/public/*", listing]).await;
    assert_eq!(cluster.plain(&None, "GET /bucket/public/a").await.ok().text, "text");
    assert!(
        !cluster.plain(&None, "GET /bucket?prefix=public/").await.ok().text.contains("private")
    );
    cluster.plain(&None, "GET /bucket/public/missing").await.refused(404, "NoSuchKey");
    let version = cluster.as_root("GET /bucket?versions&prefix=public/", "").await;
    for request in [
        "GET /bucket/public2/a",
        "GET /bucket/private",
        "GET /bucket/missing",
        "GET /bucket/missing?prefix=public/",
        "HEAD /bucket?prefix=public/",
        "GET /bucket",
        "GET /bucket?prefix=public",
        "GET /bucket?versions&prefix=public/",
        "GET /bucket/public/a?tagging",
        &format!("GET /bucket/public/a?versionId={}", version.element("VersionId")),
        "PUT /bucket/public/b",
    ] {
        cluster.plain(&None, request).await.denied();
    }
    cluster.as_root("DELETE /bucket?policy", "").await;
    cluster.plain(&None, "GET /bucket/public/a").await.denied();
}

#[tokio::test]
async fn each_deleted_key_and_the_source_of_a_copy_is_authorized_separately() {
    let cluster = MemoryGateway::new().await;
    let app = cluster
        .user("app", &["Allow s3:GetObject,s3:PutObject,s3:DeleteObject bucket/app/*"])
        .await;
    cluster.as_root("PUT /bucket/secret", "text").await;
    cluster
        .send(&cluster.root, "PUT /bucket/app/tagged", &[("x-amz-tagging", "a=b")], "text")
        .await
        .ok();
    let upload = cluster.begin_upload(&app, "/bucket/app/b", &[]).await;
    for request in ["PUT /bucket/app/b", &format!("PUT {upload}&partNumber=1")] {
        cluster.send(&app, request, &[("x-amz-copy-source", "bucket/secret")], "").await.denied();
    }
    let source = ("x-amz-copy-source", "bucket/app/tagged");
    cluster.send(&app, "PUT /bucket/app/b", &[source], "").await.denied();
    cluster
        .send(&app, "PUT /bucket/app/b", &[source, ("x-amz-tagging-directive", "REPLACE")], "")
        .await
        .ok();
    let both =
        "<Delete><Object><Key>app/b</Key></Object><Object><Key>secret</Key></Object></Delete>";
    let answer =
        cluster.send(&app, "POST /bucket?delete", &[], both).await.refused(200, "AccessDenied");
    assert!(answer.text.contains("<Deleted><Key>app/b"), "{answer:?}");
    cluster.as_root("GET /bucket/secret", "").await;
    cluster.plain(&cluster.root, "GET /bucket/app/b").await.refused(404, "NoSuchKey");
}

#[tokio::test]
async fn a_header_without_effect_meets_no_condition() {
    let cluster = MemoryGateway::new().await;
    let tagged = r#"Allow s3:* bucket/* {"StringEquals":{"s3:RequestObjectTag/team":"blue"}}"#;
    let app = cluster.user("app", &[tagged, "Allow s3:GetObject bucket/source"]).await;
    cluster.as_root("PUT /bucket/source", "text").await;
    let tag = ("x-amz-tagging", "team=blue");
    let source = ("x-amz-copy-source", "bucket/source");
    cluster.send(&app, "PUT /bucket/a", &[tag], "").await.ok();
    cluster.send(&app, "PUT /bucket/b", &[tag, source], "").await.denied();
    cluster.send(&app, "DELETE /bucket/a", &[tag], "").await.denied();
    cluster.send(&app, "GET /bucket/a", &[tag], "").await.denied();
    cluster.send(&app, "PUT /bucket/a?tagging", &[tag], &tagging("team", "red")).await.denied();
    cluster.send(&app, "PUT /bucket/a?tagging", &[], &tagging("team", "blue")).await.ok();
}

#[tokio::test]
async fn a_denied_copy_source_has_no_other_spelling() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/private/a", "text").await;
    let rule = r#"Deny to * s3:PutObject bucket/* {"StringLike":{"s3:x-amz-copy-source":"bucket/private/a"}}"#;
    cluster.set_policy(&[rule]).await;
    for source in ["bucket/private/a", "/bucket/%70rivate%2Fa", "bucket/private/a?versionId=null"] {
        let headers = [("x-amz-copy-source", source)];
        cluster.send(&cluster.root, "PUT /bucket/b", &headers, "").await.denied();
    }
}

#[tokio::test]
async fn a_multipart_upload_is_judged_by_the_headers_of_its_first_request() {
    let cluster = MemoryGateway::new().await;
    let older = cluster.begin_upload(&cluster.root, "/bucket/a", &[]).await;
    let handover = [("x-amz-acl", "bucket-owner-full-control")];
    let rule = r#"Deny to * s3:PutObject bucket/* {"StringNotEquals":{"s3:x-amz-acl":"bucket-owner-full-control"}}"#;
    cluster.set_policy(&[rule]).await;
    cluster.plain(&cluster.root, "POST /bucket/a?uploads").await.denied();
    cluster
        .send(&cluster.root, &format!("PUT {older}&partNumber=1"), &handover, "part")
        .await
        .denied();
    let upload = cluster.begin_upload(&cluster.root, "/bucket/a", &handover).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "part").await;
    cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
    cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
}

#[tokio::test]
async fn conditions_see_existing_tags_and_the_retention_in_a_body() {
    let cluster = MemoryGateway::empty();
    let lock = [("x-amz-bucket-object-lock-enabled", "true")];
    cluster.send(&cluster.root, "PUT /bucket", &lock, "").await.ok();
    cluster
        .send(&cluster.root, "PUT /bucket/open", &[("x-amz-tagging", "level=open")], "a")
        .await
        .ok();
    cluster.as_root("PUT /bucket/closed", "b").await;
    cluster
        .set_policy(&[
            r#"Allow to * s3:GetObject bucket/* {"StringEquals":{"s3:ExistingObjectTag/level":"open"}}"#,
            "Allow to * s3:ListBucket bucket",
            r#"Deny to * s3:PutObjectRetention bucket/* {"NumericGreaterThan":{"s3:object-lock-remaining-retention-days":30}}"#,
        ])
        .await;
    cluster.plain(&None, "GET /bucket/open").await.ok();
    cluster.plain(&None, "GET /bucket/closed").await.denied();
    let listed = cluster.plain(&None, "GET /bucket?list-type=2&metadata=true").await.ok().text;
    assert_eq!((listed.matches("<UserMetadata>").count(), listed.contains("UserTags")), (1, false));
    for (days, status) in [(31, 403), (29, 200)] {
        let date = format_time((cluster.clock.wall_secs() + days * 86_400) * 1_000);
        let xml = format!(
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>"
        );
        assert_eq!(
            cluster.send(&cluster.root, "PUT /bucket/open?retention", &[], &xml).await.status,
            status
        );
        let headers = [
            ("x-amz-object-lock-mode", "GOVERNANCE"),
            ("x-amz-object-lock-retain-until-date", &date),
        ];
        assert_eq!(
            cluster.send(&cluster.root, "PUT /bucket/new", &headers, "").await.status,
            status
        );
    }
}

#[tokio::test]
async fn a_post_upload_is_authorized_for_its_key() {
    let cluster = MemoryGateway::new().await;
    cluster.set_policy(&["Allow to * s3:PutObject bucket/inbox/*"]).await;
    for (key, status) in [("inbox/a", 204), ("other", 403)] {
        let part = |name| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
        let form = format!("{}{key}\r\n{}text\r\n--b--\r\n", part("key"), part("file"));
        let headers = [("content-type", "multipart/form-data; boundary=b")];
        assert_eq!(cluster.send(&None, "POST /bucket", &headers, &form).await.status, status);
    }
}

#[tokio::test]
async fn a_value_too_long_to_match_is_denied() {
    let cluster = MemoryGateway::new().await;
    cluster
        .set_policy(&[r#"Deny to * s3:ListBucket bucket {"StringLike":{"aws:Referer":"*bad*"}}"#])
        .await;
    let referer = "x".repeat(5_000) + "bad";
    cluster.send(&cluster.root, "GET /bucket", &[("referer", &referer)], "").await.denied();
    cluster.send(&cluster.root, "GET /bucket", &[("referer", "good")], "").await.ok();
}

#[tokio::test]
async fn the_owner_can_replace_a_policy_that_denies_everything_or_is_lost() {
    let cluster = MemoryGateway::empty();
    let owner = cluster.own_key(&[]).await;
    let text = format!(" {}\r\n", policy(&["Deny to * * *"]));
    cluster.plain(&owner, "PUT /bucket").await.ok();
    cluster.send(&owner, "PUT /bucket?policy", &[], &text).await.ok();
    cluster.plain(&owner, "GET /bucket").await.denied();
    cluster.send(&owner, "PUT /bucket?policy", &[], "{}").await.refused(400, "MalformedPolicy");
    assert_eq!(cluster.plain(&owner, "GET /bucket?policy").await.text, text);
    cluster.send(&owner, "PUT /bucket?policy", &[], text.trim()).await.ok();
    let loss = Commit { rows: vec![("lbucket".to_owned(), None)], ..Commit::default() };
    let _ = cluster.catalog.commit(&loss).await.unwrap();
    cluster.plain(&owner, "GET /bucket").await.refused(500, "InternalError");
    cluster.plain(&owner, "DELETE /bucket?policy").await.ok();
    cluster.plain(&owner, "GET /bucket").await.ok();
}

#[tokio::test]
async fn a_new_bucket_inherits_nothing_from_one_with_its_name() {
    let cluster = MemoryGateway::new().await;
    cluster.set_policy(&["Allow to * s3:ListBucket bucket"]).await;
    cluster.plain(&None, "GET /bucket").await.ok();
    cluster.as_root("DELETE /bucket", "").await;
    assert!(cluster.catalog.snapshot().keys().all(|key| !key.ends_with("bucket")));
    cluster.as_root("PUT /bucket", "").await;
    cluster.plain(&None, "GET /bucket").await.denied();
}

#[tokio::test]
async fn a_user_sees_only_its_buckets_unless_it_may_list_all() {
    let cluster = MemoryGateway::new().await;
    cluster.send(&cluster.root, "PUT /public", &[("x-amz-acl", "public-read")], "").await.ok();
    for (caller, count) in [
        (cluster.user("none", &[]).await, 0),
        (cluster.user("one", &["Allow s3:ListBucket bucket"]).await, 1),
        (cluster.own_key(&[("public", Permission::Read)]).await, 1),
        (cluster.user("all", &["Allow s3:ListAllMyBuckets *"]).await, 2),
    ] {
        assert_eq!(
            cluster.plain(&caller, "GET /").await.ok().text.matches("<Bucket>").count(),
            count
        );
    }
}

#[tokio::test]
async fn can_i_names_the_statement_that_decides() {
    let cluster = MemoryGateway::new().await;
    cluster.user("app", &["Allow s3:ListBucket bucket", "Allow s3:GetObject bucket/*"]).await;
    let rule = r#"Deny to * s3:* bucket/* {"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#;
    cluster.set_policy(&[rule]).await;
    for (caller, address, is_allowed, reason) in [
        (Some("app"), "10.0.0.1", true, "allowed by statement 2 of the user policy p"),
        (Some("app"), "11.0.0.1", false, "denied by statement 1 of the bucket policy"),
        (None, "10.0.0.1", false, "no policy, permission or ACL allows it"),
    ] {
        let question = Question {
            caller: caller.map(str::to_owned),
            action: "GetObject".to_owned(),
            target: "s3://bucket/key".to_owned(),
            context: vec![("aws:SourceIp".to_owned(), address.to_owned())],
            session_policy: None,
        };
        let verdict = cluster.admin.can_i(&question).await.unwrap();
        assert!(
            verdict.is_allowed == is_allowed && verdict.reason.ends_with(reason),
            "{verdict:?}"
        );
    }
}
