//! Decisions that AWS's IAM guide and service authorization reference prescribe.

use dulse_s3_store::metadata::access::permissions::Permission;

use super::memory_gateway::{FIRST_PART, MemoryGateway, policy};

#[tokio::test]
async fn creating_a_bucket_gives_a_user_nothing_beyond_its_policies() {
    let cluster = MemoryGateway::empty();
    let app = cluster.user("app", &["Allow s3:CreateBucket,s3:PutObject *"]).await;
    let public = [("x-amz-acl", "public-read")];
    cluster.send(&app, "PUT /bucket", &public, "").await.denied();
    cluster.plain(&app, "PUT /bucket").await.ok();
    cluster.plain(&app, "PUT /bucket/a").await.ok();
    // The ACL that a client reads and writes back has a grant for the owner.
    let grants = [("x-amz-grant-full-control", "id=app"), ("x-amz-grant-read", "id=root")];
    for target in ["/bucket", "/bucket/a"] {
        cluster.send(&cluster.root, &format!("PUT {target}?acl"), &grants, "").await.ok();
        cluster.send(&app, &format!("PUT {target}?acl"), &public, "").await.denied();
    }
    for request in ["GET /bucket", "GET /bucket/a", "DELETE /bucket/a", "DELETE /bucket"] {
        cluster.plain(&app, request).await.denied();
    }
    let open = policy(&["Allow to * s3:GetObject bucket/*"]);
    cluster.send(&app, "PUT /bucket?policy", &[], &open).await.denied();
    cluster.set_policy(&["Allow to app s3:GetBucketPolicy bucket"]).await;
    cluster.plain(&app, "GET /bucket?policy").await.ok();
}

#[tokio::test]
async fn a_key_for_its_own_buckets_keeps_them_when_it_gets_a_policy() {
    let cluster = MemoryGateway::empty();
    let key = cluster.own_key(&[]).await;
    let name = key.as_ref().unwrap().access_key_id();
    let text = policy(&["Allow s3:* other/*"]);
    cluster.admin.put_policy(name, "p", &text).await.unwrap();
    for request in ["PUT /bucket", "PUT /bucket/a", "GET /bucket/a", "DELETE /bucket/a"] {
        cluster.plain(&key, request).await.ok();
    }
}

#[tokio::test]
async fn each_kind_of_principal_has_its_key_values() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &[]).await;
    let callers = [None, bob.clone(), cluster.session(&bob, &[]).await];
    for (condition, expected) in [
        (r#"{"StringNotEquals":{"aws:userid":"anonymous"}}"#, [false, true, true]),
        (r#"{"StringEquals":{"aws:userid":"anonymous"}}"#, [true, false, false]),
        (r#"{"StringEquals":{"aws:userid":"bob","aws:username":"bob"}}"#, [false, true, true]),
        (r#"{"Null":{"aws:username":true,"aws:PrincipalArn":true}}"#, [true, false, false]),
        (r#"{"StringEquals":{"aws:PrincipalType":"Anonymous"}}"#, [true, false, false]),
        (r#"{"StringEquals":{"aws:PrincipalType":"AssumedRole"}}"#, [false, false, true]),
    ] {
        cluster.set_policy(&[&format!("Allow to * s3:ListBucket bucket {condition}")]).await;
        for (caller, is_allowed) in callers.iter().zip(expected) {
            let status = cluster.plain(caller, "GET /bucket").await.status;
            assert_eq!(status == 200, is_allowed, "{condition} for {caller:?}");
        }
    }
}

#[tokio::test]
async fn a_statement_for_the_anonymous_user_id_is_public() {
    let cluster = MemoryGateway::new().await;
    let rule = r#"Allow to * s3:ListBucket bucket {"StringEquals":{"aws:userid":"anonymous"}}"#;
    cluster.set_policy(&[rule]).await;
    assert_eq!(cluster.as_root("GET /bucket?policyStatus", "").await.element("IsPublic"), "true");
}

#[tokio::test]
async fn the_policy_status_reports_public_writes_exactly_if_anyone_can_upload() {
    for (statement, acl, block, is_writable) in [
        ("Allow to * s3:Get* bucket/*", "public-read", "BlockPublicAcls", false),
        ("Allow to * s3:* bucket/*", "private", "IgnorePublicAcls", true),
        ("Allow to * s3:PutObject bucket/*", "private", "RestrictPublicBuckets", false),
        ("Allow to app s3:* bucket/*", "public-read", "BlockPublicAcls", false),
        ("Allow to app s3:* bucket/*", "public-read-write", "RestrictPublicBuckets", true),
        ("Allow to app s3:* bucket/*", "public-read-write", "IgnorePublicAcls", false),
    ] {
        let cluster = MemoryGateway::new().await;
        cluster.user("app", &[]).await;
        cluster.set_policy(&[statement]).await;
        cluster.send(&cluster.root, "PUT /bucket?acl", &[("x-amz-acl", acl)], "").await.ok();
        let root = "PublicAccessBlockConfiguration";
        let blocks = format!("<{root}><{block}>true</{block}></{root}>");
        cluster.as_root("PUT /bucket?publicAccessBlock", &blocks).await;
        let status = cluster.as_root("GET /bucket?policyStatus", "").await.text;
        let upload = cluster.plain(&None, "PUT /bucket/anonymous").await;
        assert_eq!(
            [status.contains("<AllowsPublicWrites>true<"), upload.status == 200],
            [is_writable; 2],
            "{statement}, {acl}, {block}"
        );
    }
}

#[tokio::test]
async fn the_name_of_a_tag_ignores_case_and_a_second_spelling_evades_nothing() {
    let cluster = MemoryGateway::new().await;
    let objects = [
        ("classification=secret", false, false),
        ("CLASSIFICATION=open", true, true),
        ("Classification=open&classification=secret", false, false),
        ("Classification=secret&classification=open", false, false),
        ("classification=SECRET", true, false),
    ];
    for (index, (tags, ..)) in objects.iter().enumerate() {
        let put = format!("PUT /bucket/{index}");
        cluster.send(&cluster.root, &put, &[("x-amz-tagging", tags)], "").await.ok();
    }
    cluster
        .set_policy(&[
            r#"Deny to root s3:GetObject bucket/* {"StringEquals":{"s3:ExistingObjectTag/Classification":"secret"}}"#,
            r#"Allow to * s3:GetObject bucket/* {"StringEquals":{"s3:ExistingObjectTag/Classification":"open"}}"#,
            r#"Deny to * s3:PutObject bucket/* {"StringEquals":{"s3:RequestObjectTag/Équipe":"red"}}"#,
        ])
        .await;
    for (index, (tags, for_root, for_anyone)) in objects.into_iter().enumerate() {
        let get = format!("GET /bucket/{index}");
        assert_eq!(cluster.plain(&cluster.root, &get).await.status == 200, for_root, "{tags}");
        assert_eq!(cluster.plain(&None, &get).await.status == 200, for_anyone, "{tags}");
    }
    let tag = [("x-amz-tagging", "%C3%A9quipe=red")];
    cluster.send(&cluster.root, "PUT /bucket/new", &tag, "").await.denied();
}

#[tokio::test]
async fn a_tag_with_two_values_is_no_variable() {
    let cluster = MemoryGateway::new().await;
    cluster.set_policy(&["Deny to * s3:PutObject bucket/${s3:RequestObjectTag/a}"]).await;
    for (tags, status) in [("A=other", 200), ("A=key", 403), ("a=other&A=key", 403)] {
        let tags = [("x-amz-tagging", tags)];
        assert_eq!(cluster.send(&cluster.root, "PUT /bucket/key", &tags, "").await.status, status);
    }
}

#[tokio::test]
async fn a_wildcard_on_buckets_grants_no_change_of_a_quota() {
    let cluster = MemoryGateway::new().await;
    let not_action = policy(&["Allow s3:DeleteBucket bucket"]).replace("Action", "NotAction");
    for (index, (text, is_allowed)) in [
        (policy(&["Allow * bucket,bucket/*"]), false),
        (policy(&["Allow * arn:aws:s3:::*"]), false),
        (not_action, false),
        (policy(&["Allow * *", "Deny * bucket"]), false),
        (policy(&["Allow * *"]), true),
        (policy(&["Allow admin:SetBucketQuota bucket"]), true),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("user{index}");
        cluster.admin.create_user(&name, None, Some(("p", &text))).await.unwrap();
        let user = cluster.new_key(&[("UserName", &name)]).await;
        let status = cluster.plain(&user, "DELETE /bucket?quota").await.status;
        assert_eq!(status, if is_allowed { 204 } else { 403 }, "{text}");
    }
}

fn deletion(key: &str, etag: Option<&str>) -> String {
    let etag = etag.map(|etag| format!("<ETag>{etag}</ETag>")).unwrap_or_default();
    format!("<Delete><Object><Key>{key}</Key>{etag}</Object></Delete>")
}

#[tokio::test]
async fn comparing_an_etag_needs_the_permission_to_read_the_object() {
    let cluster = MemoryGateway::new().await;
    let reading = r#"Allow s3:GetObject bucket/* {"Null":{"s3:ExistingObjectTag/open":false}}"#;
    let app = cluster.user("app", &["Allow s3:PutObject,s3:DeleteObject bucket/*", reading]).await;
    cluster.as_root("PUT /bucket/closed", "text").await;
    cluster.send(&cluster.root, "PUT /bucket/open", &[("x-amz-tagging", "open=1")], "").await.ok();
    let guess = [("if-match", "\"0123\"")];
    for (key, code) in [("closed", "AccessDenied"), ("open", "PreconditionFailed")] {
        let upload = cluster.begin_upload(&app, &format!("/bucket/{key}"), &[]).await;
        cluster.send(&app, &format!("PUT {upload}&partNumber=1"), &[], "part").await.ok();
        for (request, headers, body) in [
            (format!("PUT /bucket/{key}"), &guess[..], ""),
            (format!("DELETE /bucket/{key}"), &guess, ""),
            (format!("POST {upload}"), &guess, FIRST_PART),
            ("POST /bucket?delete".to_owned(), &[], &deletion(key, Some("0123"))),
        ] {
            let answer = cluster.send(&app, &request, headers, body).await;
            assert_eq!(answer.element("Code"), code, "{request}");
        }
    }
    cluster.send(&app, "PUT /bucket/closed", &[("if-none-match", "\"0123\"")], "").await.denied();
    cluster.send(&app, "PUT /bucket/new", &[("if-none-match", "*")], "").await.ok();
    cluster.send(&app, "DELETE /bucket/closed", &[("if-match", "*")], "").await.ok();
}

#[tokio::test]
async fn the_etag_of_each_deleted_key_is_its_if_match() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "").await;
    let rule = r#"Deny to * s3:DeleteObject bucket/* {"Null":{"s3:if-match":true}}"#;
    cluster.set_policy(&[rule]).await;
    let unconditional = deletion("a", None);
    let answer = cluster.send(&cluster.root, "POST /bucket?delete", &[], &unconditional).await;
    answer.refused(200, "AccessDenied");
    cluster.as_root("POST /bucket?delete", &deletion("a", Some("*"))).await;
}

#[tokio::test]
async fn a_condition_key_exists_only_for_the_actions_that_it_describes() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "text").await;

    let by_prefix = r#"Allow s3:* bucket,bucket/* {"StringEquals":{"s3:prefix":"a"}}"#;
    let lister = cluster.user("lister", &[by_prefix]).await;
    let listing = cluster.plain(&lister, "GET /bucket?list-type=2&metadata=true&prefix=a").await;
    assert!(!listing.ok().text.contains("UserMetadata"));

    let by_acl = r#"Allow s3:* bucket/* {"StringEquals":{"s3:x-amz-acl":"public-read"}}"#;
    let copier = cluster.user("copier", &[by_acl]).await;
    let public = ("x-amz-acl", "public-read");
    cluster.send(&copier, "PUT /bucket/b", &[public], "").await.ok();
    let copy = [public, ("x-amz-copy-source", "bucket/a")];
    cluster.send(&copier, "PUT /bucket/b", &copy, "").await.denied();

    let parts = r#"Allow s3:* bucket/* {"Bool":{"s3:ObjectCreationOperation":false}}"#;
    let uploader = cluster.user("uploader", &[parts]).await;
    cluster.begin_upload(&uploader, "/bucket/c", &[]).await;
    for request in ["GET /bucket/a", "DELETE /bucket/a"] {
        cluster.plain(&uploader, request).await.denied();
    }
}

#[tokio::test]
async fn a_listing_shows_the_metadata_of_a_version_as_a_read_of_it_would() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "text").await;
    let rule = r#"Deny to * s3:GetObjectVersion bucket/* {"StringEquals":{"s3:VersionId":"null"}}"#;
    cluster.set_policy(&[rule]).await;
    let listing = cluster.as_root("GET /bucket?versions&metadata=true", "").await;
    assert!(!listing.text.contains("UserMetadata"));
}

#[tokio::test]
async fn no_spelling_of_a_number_evades_a_limit_on_max_keys() {
    let cluster = MemoryGateway::new().await;
    let reader = cluster.own_key(&[("bucket", Permission::Read)]).await;
    let rule = r#"Deny to * s3:ListBucket bucket {"NumericGreaterThanIfExists":{"s3:max-keys":9}}"#;
    cluster.set_policy(&[rule]).await;
    cluster.plain(&reader, "GET /bucket?max-keys=9").await.ok();
    for value in ["10", "010", "%2B10", "10x", "%2010", ""] {
        let answer = cluster.plain(&reader, &format!("GET /bucket?max-keys={value}")).await;
        assert!(answer.status >= 400, "{value}: {answer:?}");
    }
}
