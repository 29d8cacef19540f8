//! A store in MinIO's dialect behaves as MinIO does. `scripts/check minio-policies` compares it with a real one.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use dulse_s3_gateway::workers::lifecycle;
use dulse_s3_store::metadata::{
    access::{access_keys::Keys, identity::Dialect},
    dialect,
};
use serde::{Deserialize, Serialize};

use super::{
    fixture::cluster_with,
    memory_gateway::{FIRST_PART, MemoryGateway, policy},
    minio_admin::document,
};
use crate::{
    declaration::{Declaration, DeclaredBucket},
    dialect_admin,
};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-dialect-1.json");
const HOUR: Duration = Duration::from_secs(3_600);
const PUBLIC_BUT_ONE_FOLDER: [&str; 2] =
    ["Allow to * s3:GetObject,s3:PutObject bucket/*", "Deny to * s3:* bucket/private/*"];

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, Arc<str>>,
    written_ns: u64,
}

impl MemoryGateway {
    /// As `dulse minio` creates it, with the bucket `bucket`.
    async fn as_minio() -> Self {
        let cluster = Self::empty();
        dialect::request_minio(cluster.gateway.store());
        assert_eq!(dialect::settle(cluster.gateway.store()).await, Ok(Dialect::Minio));
        cluster.as_root("PUT /bucket", "").await;
        cluster
    }

    async fn object_keys(&self) -> Vec<String> {
        let listing = self.as_root("GET /bucket", "").await.text;
        let keys = listing.split("<Key>").skip(1);
        keys.map(|rest| rest.split_once('<').unwrap().0.to_owned()).collect()
    }

    /// Lets time pass, and then applies the lifecycle rules.
    async fn expire_after(&self, time: Duration) {
        self.gateway.store().synchronize().await.unwrap();
        self.clock.advance(time);
        lifecycle::expire(self.gateway.store()).await.unwrap();
    }

    /// Whether the upload survives a pass of lifecycle rules after this many more hours.
    async fn keeps_upload(&self, upload: &str, hours: u32) -> bool {
        self.expire_after(HOUR * hours).await;
        self.plain(&self.root, &format!("GET {upload}")).await.status == 200
    }
}

#[tokio::test]
async fn only_a_new_store_gets_the_dialect_unasked() {
    let with_bucket = MemoryGateway::new().await;
    let with_earlier_run = MemoryGateway::empty();
    with_earlier_run.gateway.store().synchronize().await.unwrap();
    for cluster in [&with_bucket, &with_earlier_run] {
        dialect::request_minio(cluster.gateway.store());
        assert_eq!(dialect::settle(cluster.gateway.store()).await, Ok(Dialect::Aws));
    }

    with_bucket.as_root("PUT /bucket//key", "").await;
    assert_eq!(with_bucket.object_keys().await, ["/key"]);
}

#[tokio::test]
async fn a_bucket_is_created_only_once() {
    let cluster = MemoryGateway::as_minio().await;
    cluster.plain(&cluster.root, "PUT /bucket").await.refused(409, "BucketAlreadyOwnedByYou");
}

#[tokio::test]
async fn in_both_dialects_an_object_expires_at_the_midnight_after_its_days() {
    let rule = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    for cluster in [MemoryGateway::new().await, MemoryGateway::as_minio().await] {
        cluster.as_root("PUT /bucket?lifecycle", rule).await;
        let day = HOUR * 24;
        let time_of_day = Duration::from_secs(cluster.clock.wall_secs() % day.as_secs());
        cluster.expire_after(day - time_of_day + HOUR).await;
        let stored = cluster.as_root("PUT /bucket/key", "").await;
        let expiration = stored.headers["x-amz-expiration"].to_str().unwrap();
        assert!(expiration.contains(" 00:00:00 GMT"), "{expiration}");

        cluster.expire_after(HOUR * 46).await;
        assert_eq!(cluster.object_keys().await, ["key"]);
        cluster.expire_after(HOUR * 2).await;
        assert_eq!(cluster.object_keys().await, [""; 0]);
    }
}

#[tokio::test]
async fn every_request_drops_the_leading_slash_of_a_key() {
    let first = MemoryGateway::as_minio().await;
    let cluster = first.gateway_through(first.catalog.clone());
    cluster.as_root("PUT /bucket/a/b%2Bc", "text").await;
    for path in ["//a/b%2Bc", "///a//b%2Bc", "/%2Fa/b%2Bc"] {
        assert_eq!(cluster.as_root(&format!("GET /bucket{path}"), "").await.text, "text");
    }
    cluster.as_root("PUT /bucket//folder//", "").await;
    let source = [("x-amz-copy-source", "/bucket/%2Fa/b%2Bc?versionId=null")];
    cluster.send(&cluster.root, "PUT /bucket//copy", &source, "").await.ok();
    let upload = cluster.begin_upload(&cluster.root, "/bucket//parts", &[]).await;
    cluster.send(&cluster.root, &format!("PUT {upload}&partNumber=1"), &source, "").await.ok();
    cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
    cluster.set_policy(&PUBLIC_BUT_ONE_FOLDER).await;
    for (key, status) in [("/form", 204), ("/private/form", 403)] {
        let field = "--edge\r\nContent-Disposition: form-data; name=";
        let form = format!("{field}\"key\"\r\n\r\n{key}\r\n{field}\"file\"\r\n\r\n\r\n--edge--");
        let headers = [("content-type", "multipart/form-data; boundary=edge")];
        assert_eq!(cluster.send(&None, "POST /bucket", &headers, &form).await.status, status);
    }
    assert_eq!(cluster.object_keys().await, ["a/b+c", "copy", "folder/", "form", "parts"]);

    cluster.plain(&None, "PUT /bucket//private/key").await.denied();
    cluster.plain(&cluster.root, "DELETE /bucket//").await.refused(400, "InvalidArgument");
    cluster.as_root("DELETE /bucket//copy", "").await;
    let batch =
        "<Delete><Object><Key>/form</Key></Object><Object><Key>parts</Key></Object></Delete>";
    cluster.as_root("POST /bucket?delete", batch).await;
    assert_eq!(cluster.object_keys().await, ["a/b+c", "folder/"]);
}

#[tokio::test]
async fn a_bucket_policy_applies_only_to_anonymous_requests() {
    let cluster = MemoryGateway::as_minio().await;
    let reader = cluster.minio_user("reader", document(&["Allow s3:GetObject bucket/*"])).await;
    let stranger = cluster.user("stranger", &[]).await;
    let others = [
        "Allow to stranger s3:* bucket/*",
        "Allow to arn:aws:iam::123456789012:root s3:* bucket/*",
        "Allow to * s3:DeleteObject bucket/${aws:userid}/*",
    ];
    cluster.set_policy(&[&PUBLIC_BUT_ONE_FOLDER[..], &others[..]].concat()).await;
    for key in ["public", "private/key"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "").await;
        cluster.plain(&reader, &format!("GET /bucket/{key}")).await.ok();
        cluster.plain(&stranger, &format!("GET /bucket/{key}")).await.denied();
    }
    cluster.plain(&None, "GET /bucket/public?versionId=null").await.ok();
    cluster.plain(&None, "GET /bucket/private/key").await.denied();
    cluster.plain(&None, "DELETE /bucket/anonymous/key").await.denied();
    let reason = cluster.denial("stranger", "GetObject", "bucket/public", &[]).await;
    assert!(reason.contains("only to anonymous requests"), "{reason}");

    cluster.set_policy(&["Allow to * s3:Put* bucket/*"]).await;
    let retention = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2099-01-01</RetainUntilDate></Retention>";
    cluster.send(&None, "PUT /bucket/public?retention", &[], retention).await.denied();
    cluster.send(&None, "PUT /bucket/drop", &[("x-amz-acl", "public-read")], "").await.ok();
    cluster.plain(&None, "GET /bucket/drop").await.denied();
}

#[tokio::test]
async fn a_declaration_names_each_statement_of_a_bucket_policy_that_has_no_effect() {
    let statements = ["Allow to * s3:GetObject bucket/*", "Allow to app s3:* bucket/*"];
    for (cluster, is_ignored) in
        [(MemoryGateway::new().await, false), (MemoryGateway::as_minio().await, true)]
    {
        cluster.user("app", &[]).await;
        let bucket = DeclaredBucket {
            name: "bucket".to_owned(),
            policy: Some(policy(&statements)),
            ..DeclaredBucket::default()
        };
        let root_key =
            Some(Keys { access_key: "root".to_owned(), secret_key: "secret".to_owned() });
        let declaration = Declaration { buckets: vec![bucket], root_key, ..Declaration::default() };
        let mut lines = String::new();
        cluster.admin.apply(&declaration, false, |line| lines += &line).await.unwrap();
        assert_eq!(lines.contains("warning: statement 2 of the policy"), is_ignored, "{lines}");
        assert!(!lines.contains("statement 1"), "{lines}");
    }
}

#[tokio::test]
async fn a_principal_in_a_users_policy_is_dropped() {
    let cluster = MemoryGateway::as_minio().await;
    let statements = ["Allow to * s3:GetObject bucket/*", "Deny to other s3:* bucket/private/*"];
    let reader = cluster.minio_user("reader", document(&statements)).await;
    for key in ["key", "private/key"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "").await;
    }
    cluster.plain(&reader, "GET /bucket/key").await.ok();
    cluster.plain(&reader, "GET /bucket/private/key").await.denied();
    cluster.plain(&None, "GET /bucket/key").await.denied();
}

#[tokio::test]
async fn the_acl_headers_of_uploads_and_new_buckets_share_nothing() {
    let cluster = MemoryGateway::as_minio().await;
    let root = &cluster.root;
    let everyone = "uri=http://acs.amazonaws.com/groups/global/AllUsers";
    for acl in [("x-amz-acl", "public-read"), ("x-amz-grant-read", everyone)] {
        cluster.send(root, "PUT /bucket/put", &[acl], "").await.ok();
        let copy = [acl, ("x-amz-copy-source", "/bucket/put")];
        cluster.send(root, "PUT /bucket/copy", &copy, "").await.ok();
        let upload = cluster.begin_upload(root, "/bucket/parts", &[acl]).await;
        cluster.as_root(&format!("PUT {upload}&partNumber=1"), "text").await;
        cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
        cluster.send(root, &format!("PUT /{}", acl.0), &[acl], "").await.ok();
        for path in ["bucket/put", "bucket/copy", "bucket/parts", acl.0] {
            cluster.plain(&None, &format!("GET /{path}")).await.denied();
        }
        cluster.send(root, "PUT /bucket/put?acl", &[acl], "").await.ok();
        cluster.plain(&None, "GET /bucket/put").await.ok();
    }
}

#[tokio::test]
async fn a_bucket_policy_for_all_objects_does_not_cover_the_bucket() {
    let cluster = MemoryGateway::as_minio().await;
    cluster.set_policy(&["Allow to * s3:* bucket/*"]).await;
    cluster.plain(&None, "PUT /bucket/key").await.ok();
    for request in ["GET /bucket", "GET /bucket?policy", "DELETE /bucket?policy", "DELETE /bucket"]
    {
        cluster.plain(&None, request).await.denied();
    }

    cluster.set_policy(&["Allow to * s3:ListBucket bucket", "Deny to * s3:* bucket/*"]).await;
    cluster.plain(&None, "GET /bucket").await.ok();
}

#[tokio::test]
async fn an_abandoned_upload_expires_after_a_day_unless_a_rule_covers_it() {
    let earlier = MemoryGateway::new().await;
    let upload = earlier.begin_upload(&earlier.root, "/bucket/key", &[]).await;
    assert!(earlier.keeps_upload(&upload, 100).await);

    let cluster = MemoryGateway::as_minio().await;
    let rule = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>slow/</Prefix></Filter>\
        <AbortIncompleteMultipartUpload><DaysAfterInitiation>3</DaysAfterInitiation>\
        </AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>";
    cluster.as_root("PUT /bucket?lifecycle", rule).await;
    let usual = cluster.begin_upload(&cluster.root, "/bucket/key", &[]).await;
    let slow = cluster.begin_upload(&cluster.root, "/bucket/slow/key", &[]).await;
    assert!(cluster.keeps_upload(&usual, 23).await);
    cluster.as_root(&format!("PUT {usual}&partNumber=1"), "text").await;
    assert!(cluster.keeps_upload(&usual, 23).await);
    assert!(!cluster.keeps_upload(&usual, 2).await);
    assert!(cluster.keeps_upload(&slow, 0).await);
    assert!(!cluster.keeps_upload(&slow, 49).await);
}

#[tokio::test]
async fn a_change_of_the_dialect_is_reviewed_and_reaches_a_running_gateway() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/private/key", "").await;
    cluster.as_root("PUT /bucket//stranded", "").await;
    cluster.begin_upload(&cluster.root, "/bucket/key", &[]).await;
    cluster.set_policy(&PUBLIC_BUT_ONE_FOLDER).await;
    cluster.plain(&cluster.root, "GET /bucket/private/key").await.denied();

    let review = dialect_admin::review(&cluster.admin, Dialect::Minio).await.unwrap();
    let effects = review.effects.join("\n");
    for text in ["24 hours", "bucket bucket: its policy", "1 unfinished upload"] {
        assert!(effects.contains(text), "{effects}");
    }
    assert!(review.obstacles[0].contains("\"/stranded\""), "{review:?}");
    cluster.as_root("DELETE /bucket//stranded", "").await;
    let review = dialect_admin::review(&cluster.admin, Dialect::Minio).await.unwrap();
    assert!(review.obstacles.is_empty(), "{review:?}");

    dialect::set(&cluster.admin.0, Dialect::Minio).await.unwrap();
    cluster.clock.advance(dialect::MAX_CACHE_AGE);
    cluster.as_root("GET /bucket//private/key", "").await;
    cluster.set_policy(&["Allow to arn:aws:iam::123456789012:root s3:* bucket/*"]).await;
    let back = dialect_admin::review(&cluster.admin, Dialect::Aws).await.unwrap();
    assert!(back.obstacles[0].contains("change its policy"), "{back:?}");
}

#[tokio::test]
async fn the_stored_record_keeps_its_meaning() {
    let fixture: Fixture = serde_json::from_slice(&fs::read(FILE).unwrap()).unwrap();
    let cluster = cluster_with(fixture.rows, fixture.written_ns).await;
    cluster.as_root("PUT /bucket//private/key", "").await;
    assert_eq!(cluster.object_keys().await, ["private/key"]);
    cluster.plain(&None, "GET /bucket/private/key").await.denied();
    let upload = cluster.begin_upload(&cluster.root, "/bucket/key", &[]).await;
    assert!(cluster.keeps_upload(&upload, 47).await);
    assert!(!cluster.keeps_upload(&upload, 2).await);
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture_of_the_dialect() {
    let cluster = MemoryGateway::as_minio().await;
    dialect::set_upload_expiry(cluster.gateway.store(), HOUR * 48).await.unwrap();
    cluster.set_policy(&PUBLIC_BUT_ONE_FOLDER).await;
    let rows =
        cluster.catalog.snapshot().into_iter().map(|(key, row)| (key.to_string(), row.value));
    let fixture = Fixture { rows: rows.collect(), written_ns: cluster.clock.wall_ns() };
    serde_json::to_writer_pretty(fs::File::create_new(FILE).unwrap(), &fixture).unwrap();
}
