//! Ways around a Deny, and statements that would be accepted without ever applying.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use dulse_catalog::{Catalog, Commit};
use dulse_s3_gateway::{admin::Admin, rebuild::OnConflict};
use ring::hmac;

use super::memory_gateway::{FIRST_PART, MemoryGateway, caller, policy, tagging};
use crate::access_admin::Question;

const NO_PUBLIC_TAG: &str =
    r#"Deny to * s3:PutObject* bucket/* {"StringEquals":{"s3:RequestObjectTag/public":"yes"}}"#;

#[tokio::test]
async fn an_unknown_element_hides_no_tag() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "").await;
    cluster.set_policy(&[NO_PUBLIC_TAG]).await;
    let xml = tagging("public", "yes").replace("</TagSet>", "<X><Y/></X></TagSet>");
    cluster
        .send(&cluster.root, "PUT /bucket/a?tagging", &[], &xml)
        .await
        .refused(400, "MalformedXML");
}

#[tokio::test]
async fn copied_tags_are_authorized_like_sent_ones() {
    let cluster = MemoryGateway::new().await;
    cluster.send(&cluster.root, "PUT /bucket/a", &[("x-amz-tagging", "public=yes")], "").await.ok();
    for rule in [NO_PUBLIC_TAG, "Deny to * s3:PutObjectTagging bucket/*"] {
        cluster.set_policy(&[rule]).await;
        cluster
            .send(&cluster.root, "PUT /bucket/b", &[("x-amz-copy-source", "bucket/a")], "")
            .await
            .denied();
    }
}

#[tokio::test]
async fn only_a_star_makes_a_write_conditional_on_absence() {
    let cluster = MemoryGateway::new().await;
    cluster
        .set_policy(&[r#"Deny to * s3:PutObject bucket/* {"Null":{"s3:if-none-match":true}}"#])
        .await;
    cluster.send(&cluster.root, "PUT /bucket/a", &[("if-none-match", "*")], "first").await.ok();
    cluster
        .send(&cluster.root, "PUT /bucket/a", &[("if-none-match", "\"x\"")], "second")
        .await
        .denied();
}

#[tokio::test]
async fn matching_is_bounded_by_limits_on_keys_and_patterns() {
    let cluster = MemoryGateway::new().await;
    let costly = policy(&[&format!("Allow to * s3:DeleteObject bucket/*{}b", "?".repeat(17))]);
    cluster
        .send(&cluster.root, "PUT /bucket?policy", &[], &costly)
        .await
        .refused(400, "MalformedPolicy");
    cluster.set_policy(&["Allow to * s3:DeleteObject bucket/*b"]).await;
    let xml = format!("<Delete><Object><Key>{}</Key></Object></Delete>", "a".repeat(5_000));
    cluster.send(&None, "POST /bucket?delete", &[], &xml).await.refused(200, "KeyTooLongError");
}

#[tokio::test]
async fn a_key_holder_cannot_issue_its_own_session() {
    let cluster = MemoryGateway::new().await;
    cluster.session(&cluster.root, &[]).await;
    let token =
        BASE64.encode(r#"{"parent":"root","access_key":"DULSETMP0","expires_ms":9000000000000}"#);
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"dulse session\0secret");
    let tag = hmac::sign(&key, token.as_bytes());
    let secret = hex_simd::encode_to_string(&tag.as_ref()[..20], hex_simd::AsciiCase::Lower);
    let forged = caller("DULSETMP0", &secret, Some(token));
    cluster.plain(&forged, "GET /bucket").await.refused(403, "SignatureDoesNotMatch");
}

#[tokio::test]
async fn a_deny_that_could_never_apply_is_refused() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:* *"]).await;
    let by_key = format!("Deny to {} s3:* bucket", bob.as_ref().unwrap().access_key_id());
    for rule in ["Deny to Bob s3:* bucket", &by_key, "Deny to * admin:SetBucketQuota bucket"] {
        let answer = cluster.send(&cluster.root, "PUT /bucket?policy", &[], &policy(&[rule])).await;
        answer.refused(400, "MalformedPolicy");
    }
}

#[tokio::test]
async fn the_account_in_a_principal_condition_is_not_compared() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:* *"]).await;
    let rule = r#"Deny to * s3:* bucket {"ArnEquals":{"aws:PrincipalArn":"arn:aws:iam::123456789012:user/bob"}}"#;
    cluster.set_policy(&[rule]).await;
    cluster.plain(&bob, "GET /bucket").await.denied();
}

#[tokio::test]
async fn a_bucket_whose_row_was_lost_is_rebuilt_no_more_open() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:* *"]).await;
    cluster.send(&cluster.root, "PUT /bucket/a", &[("x-amz-acl", "public-read")], "").await.ok();
    cluster.set_policy(&["Deny to bob s3:* bucket"]).await;
    let loss = Commit { rows: vec![("bbucket".to_owned(), None)], ..Commit::default() };
    let _ = cluster.catalog.commit(&loss).await.unwrap();
    let admin = Admin::new(cluster.gateway.clone());
    admin.finish_rebuild(&admin.begin_rebuild(OnConflict::Keep).await.unwrap()).await.unwrap();
    cluster.plain(&bob, "GET /bucket").await.denied();
    cluster.plain(&None, "GET /bucket/a").await.denied();
    assert_eq!(cluster.as_root("GET /bucket?usage", "").await.element("Objects"), "1");
}

#[tokio::test]
async fn a_new_user_does_not_own_the_objects_of_its_namesake() {
    let cluster = MemoryGateway::empty();
    cluster
        .send(&cluster.root, "PUT /bucket", &[("x-amz-object-ownership", "ObjectWriter")], "")
        .await
        .ok();
    let first = cluster.user("tim", &["Allow s3:PutObject *"]).await;
    cluster.plain(&first, "PUT /bucket/a").await.ok();
    cluster.admin.delete_user("tim").await.unwrap();
    cluster.plain(&cluster.user("tim", &[]).await, "GET /bucket/a").await.denied();
}

#[tokio::test]
async fn a_read_shows_locks_and_tags_only_with_their_actions() {
    let cluster = MemoryGateway::empty();
    cluster
        .send(&cluster.root, "PUT /bucket", &[("x-amz-bucket-object-lock-enabled", "true")], "")
        .await
        .ok();
    let headers = [
        ("x-amz-object-lock-legal-hold", "ON"),
        ("x-amz-tagging", "a=b"),
        ("x-amz-acl", "public-read"),
    ];
    cluster.send(&cluster.root, "PUT /bucket/a", &headers, "").await.ok();
    for (caller, is_shown) in [(&cluster.root, true), (&None, false)] {
        let headers = cluster.plain(caller, "HEAD /bucket/a").await.ok().headers;
        for name in ["x-amz-object-lock-legal-hold", "x-amz-tagging-count"] {
            assert_eq!(headers.contains_key(name), is_shown, "{name}");
        }
    }
}

#[tokio::test]
async fn a_multipart_overwrite_fits_a_full_bucket() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "1234").await;
    cluster.as_root("PUT /bucket?quota", "<Quota><MaxBytes>4</MaxBytes></Quota>").await;
    let upload = cluster.begin_upload(&cluster.root, "/bucket/a", &[]).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "123").await;
    cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
}

#[tokio::test]
async fn an_invalid_row_stops_only_its_own_buckets_count() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /other", "").await;
    let damage =
        Commit { rows: vec![("obucket\0a".to_owned(), Some("{".into()))], ..Commit::default() };
    let _ = cluster.catalog.commit(&damage).await.unwrap();
    assert!(cluster.admin.recount().await.is_err());
    let usages = cluster.admin.usage(None).await.unwrap();
    assert_eq!(usages.iter().map(|usage| usage.bytes).collect::<Vec<_>>(), [None, Some(0)]);
}

#[tokio::test]
async fn can_i_knows_a_user_after_the_key_with_its_name_has_expired() {
    let cluster = MemoryGateway::new().await;
    let name = cluster.own_key(&[]).await.unwrap().access_key_id().to_owned();
    cluster.admin.rotate_key(&name, Duration::ZERO, None).await.unwrap();
    let action = "CreateBucket".to_owned();
    let target = "new".to_owned();
    let question = Question { caller: Some(name), action, target, ..Question::default() };
    assert!(cluster.admin.can_i(&question).await.unwrap().is_allowed);
}
