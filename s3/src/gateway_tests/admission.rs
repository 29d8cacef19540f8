//! Which new policies are accepted, and that stored ones load whatever those rules are.

use dulse_s3_store::metadata::access::bucket_policies;

use super::memory_gateway::{MemoryGateway, policy};

#[tokio::test]
async fn the_actions_of_published_policies_are_accepted_and_grant_nothing() {
    let cluster = MemoryGateway::new().await;
    let actions = "s3:GetAccountPublicAccessBlock,s3:ListAccessPoints,s3:HeadBucket,\
        s3:DeleteBucketCors,s3:Describe*,s3:ListTagsForResource,s3-object-lambda:Get*";
    let app = cluster.user("app", &[&format!("Allow {actions} *")]).await;
    cluster.session(&app, &[("Policy", &policy(&[&format!("Allow {actions} *")]))]).await;
    cluster.set_policy(&[&format!("Allow to * {actions} bucket")]).await;
    for request in ["HEAD /bucket", "DELETE /bucket?cors"] {
        assert_eq!(cluster.plain(&app, request).await.status, 403);
    }
}

#[tokio::test]
async fn a_deny_whose_action_lacks_its_resource_or_condition_key_is_refused() {
    let cluster = MemoryGateway::new().await;
    let tagged = r#"{"StringEquals":{"s3:ExistingObjectTag/keep":"yes"}}"#;
    for (rule, message) in [
        ("s3:GetObject bucket", "applies to objects"),
        ("s3:ListBucket,s3:GetObject* bucket", "applies to objects"),
        ("s3:GetObject bucket/", "applies to objects"),
        ("s3:ListBucket bucket/secret/*", "applies to buckets"),
        ("s3:DeleteBucketCors bucket", "s3:PutBucketCORS"),
        (&format!("s3:DeleteObject bucket/* {tagged}"), "s3:ExistingObjectTag/keep"),
        (r#"s3:GetObject bucket/* {"StringLike":{"s3:prefix":"a*"}}"#, "s3:prefix"),
    ] {
        let of_bucket = policy(&[&format!("Deny to * {rule}")]);
        let answer = cluster.send(&cluster.root, "PUT /bucket?policy", &[], &of_bucket).await;
        assert!(answer.refused(400, "MalformedPolicy").text.contains(message), "{rule}");
        let of_user = policy(&[&format!("Deny {rule}")]);
        let refusal = cluster.admin.create_user("app", None, Some(("p", &of_user))).await;
        assert!(refusal.unwrap_err().message.contains(message), "{rule}");
        let answer = cluster.call(&cluster.root, "AssumeRole", &[("Policy", &of_user)]).await;
        answer.refused(400, "MalformedPolicyDocument");
    }
    for rule in [
        "Deny to * s3:* bucket",
        "Deny to * s3:GetObject,s3:ListBucket bucket*",
        "Deny to * s3:DeleteBucketCors,s3:PutBucketCORS,s3:RestoreObject bucket",
        &format!("Deny to * s3:*Object bucket/* {tagged}"),
        // It grants less than it seems to, which its user notices.
        "Allow to * s3:PutObject bucket",
    ] {
        cluster.set_policy(&[rule]).await;
    }
}

#[tokio::test]
async fn a_stored_policy_that_would_now_be_refused_still_applies() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "text").await;
    let text = policy(&["Deny to * s3:GetObject,s3:ListBucket bucket"]);
    bucket_policies::set(
        cluster.gateway.store(),
        "bucket",
        Some(&bucket_policies::PolicyRow { text, bindings: Default::default() }),
        |_| Ok(()),
    )
    .await
    .unwrap();
    cluster.plain(&cluster.root, "GET /bucket").await.denied();
    cluster.as_root("GET /bucket/a", "").await;
}
