//! Users, their keys, and temporary credentials.

use std::time::Duration;

use axum::body::Body;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use dulse_s3_store::metadata::access::permissions::Permission;

use super::memory_gateway::{MemoryGateway, caller, policy};

#[tokio::test]
async fn a_rotated_key_hands_its_buckets_to_its_successor_and_expires() {
    let cluster = MemoryGateway::empty();
    let old = cluster.own_key(&[]).await;
    cluster.plain(&old, "PUT /mine").await.ok();
    let id = old.as_ref().unwrap().access_key_id();
    let grace = Duration::from_secs(600);
    let key = cluster.admin.rotate_key(id, grace, None).await.unwrap();
    let new = caller(&key.access_key, key.secret_key.as_ref().unwrap(), None);
    cluster.clock.advance(Duration::from_secs(10));
    for key in [&old, &new] {
        cluster.plain(key, "PUT /mine/a").await.ok();
    }
    cluster.clock.advance(2 * grace);
    cluster.plain(&old, "GET /mine/a").await.refused(403, "InvalidAccessKeyId");
    assert!(
        dulse_s3_store::metadata::access::access_keys::delete_access_key(
            &*cluster.catalog,
            &Default::default(),
            id
        )
        .await
        .unwrap()
    );
    cluster.plain(&new, "GET /mine/a").await.ok();
    cluster.plain(&new, "PUT /another").await.ok();
}

#[tokio::test]
async fn rotation_does_not_make_an_expiring_key_permanent() {
    let cluster = MemoryGateway::empty();
    let hour = Duration::from_secs(3_600);
    let old = cluster.admin.create_own_key(Vec::new(), Some(hour)).await.unwrap().access_key;
    let refusal = cluster.admin.rotate_key(&old, hour, None).await.err().unwrap();
    assert!(refusal.message.contains("--expires-in"), "{refusal:?}");
    assert!(cluster.admin.rotate_key(&old, hour, Some(hour)).await.unwrap().expires_ms.is_some());
}

#[tokio::test]
async fn a_session_has_only_what_both_its_user_and_its_policy_allow() {
    let cluster = MemoryGateway::new().await;
    let reader = cluster.own_key(&[("bucket", Permission::Read)]).await;
    cluster.as_root("PUT /bucket/a", "").await;
    cluster.as_root("PUT /bucket/b", "").await;
    let session = cluster.session(&reader, &[("Policy", &policy(&["Allow s3:* bucket/a"]))]).await;
    cluster.plain(&session, "GET /bucket/a").await.ok();
    cluster.plain(&session, "GET /bucket/b").await.denied();
    cluster.plain(&session, "PUT /bucket/a").await.denied();
    cluster.call(&session, "AssumeRole", &[]).await.denied();
    cluster
        .call(&reader, "AssumeRole", &[("Policy", "{")])
        .await
        .refused(400, "MalformedPolicyDocument");
    cluster
        .call(&reader, "AssumeRole", &[("PolicyArns.member.1.arn", "a")])
        .await
        .refused(400, "ValidationError");
    let administrator = cluster.session(&cluster.root, &[]).await;
    cluster.call(&administrator, "ListUsers", &[]).await.ok();
    cluster.call(&administrator, "CreateUser", &[("UserName", "lasting")]).await.denied();
}

#[tokio::test]
async fn a_token_cannot_be_altered_omitted_or_used_after_its_key() {
    let cluster = MemoryGateway::new().await;
    let parent = cluster.user("app", &["Allow s3:* *"]).await;
    let narrow = policy(&["Allow s3:ListBucket bucket"]);
    let session = cluster.session(&parent, &[("Policy", &narrow)]).await;
    let credentials = session.as_ref().unwrap();
    let id = credentials.access_key_id();
    let secret = credentials.secret_access_key();
    let claims = String::from_utf8(BASE64.decode(credentials.session_token().unwrap()).unwrap());
    let wider = BASE64.encode(claims.unwrap().replace("s3:ListBucket", "s3:*"));
    let forged = caller(id, secret, Some(wider));
    cluster.plain(&forged, "GET /bucket").await.refused(403, "SignatureDoesNotMatch");
    cluster
        .plain(&caller(id, secret, None), "GET /bucket")
        .await
        .refused(403, "InvalidAccessKeyId");
    for (status, expected) in [("Inactive", 403), ("Active", 200)] {
        cluster.clock.advance(Duration::from_millis(1));
        cluster.plain(&session, "GET /bucket").await;
        let key = ("AccessKeyId", parent.as_ref().unwrap().access_key_id());
        let parameters = [("UserName", "app"), key, ("Status", status)];
        cluster.call(&cluster.root, "UpdateAccessKey", &parameters).await.ok();
        assert_eq!(cluster.plain(&session, "GET /bucket").await.status, expected);
    }
    cluster.admin.delete_user("app").await.unwrap();
    cluster.clock.advance(Duration::from_secs(5));
    cluster.plain(&session, "GET /bucket").await.refused(403, "InvalidAccessKeyId");
}

#[tokio::test]
async fn the_signature_of_an_iam_request_covers_its_body() {
    let cluster = MemoryGateway::new().await;
    let forged = Body::from("Action=CreateUser&UserName=eve");
    let mut request = http::Request::post("/").header("host", "gateway").body(forged).unwrap();
    cluster.sign(&mut request, cluster.root.as_ref().unwrap(), "Action=ListUsers");
    cluster.deliver(request).await.refused(403, "SignatureDoesNotMatch");
}

#[tokio::test]
async fn a_user_may_manage_its_own_keys_and_no_others() {
    let cluster = MemoryGateway::new().await;
    let own = "Allow iam:*AccessKey* arn:aws:iam::*:user/${aws:username}";
    let bob = cluster.user("bob", &[own]).await;
    let eve = cluster.user("eve", &[own]).await;
    cluster.call(&eve, "CreateAccessKey", &[]).await.ok();
    cluster.call(&eve, "CreateAccessKey", &[("UserName", "bob")]).await.denied();
    let key = ("AccessKeyId", bob.as_ref().unwrap().access_key_id());
    cluster.call(&eve, "DeleteAccessKey", &[key]).await.refused(404, "NoSuchEntity");
    let first = cluster.call(&eve, "ListAccessKeys", &[("MaxItems", "1")]).await.ok();
    let second =
        cluster.call(&eve, "ListAccessKeys", &[("Marker", first.element("Marker"))]).await.ok();
    assert_ne!(first.element("AccessKeyId"), second.element("AccessKeyId"));
    assert_eq!(second.element("IsTruncated"), "false");
}

#[tokio::test]
async fn a_new_user_cannot_take_the_name_of_another_principal() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:CreateBucket bobs"]).await;
    cluster.plain(&bob, "PUT /bobs").await.ok();
    cluster.plain(&bob, "PUT /other").await.denied();
    cluster
        .call(&cluster.root, "DeleteUser", &[("UserName", "bob")])
        .await
        .refused(409, "DeleteConflict");
    cluster.admin.delete_user("bob").await.unwrap();
    let key = cluster.own_key(&[]).await.unwrap();
    for name in ["root", key.access_key_id()] {
        let answer = cluster.call(&cluster.root, "CreateUser", &[("UserName", name)]).await;
        answer.refused(409, "EntityAlreadyExists");
    }
    cluster
        .call(&cluster.root, "CreateUser", &[("UserName", "a/*")])
        .await
        .refused(400, "ValidationError");
}
