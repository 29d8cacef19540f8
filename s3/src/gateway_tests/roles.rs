//! Who may assume a role with an access key, and what its sessions may do.

use super::memory_gateway::{MemoryGateway, policy, trusting};

#[tokio::test]
async fn a_named_user_needs_no_permission_but_one_of_the_account_does() {
    let cluster = MemoryGateway::new().await;
    let named = cluster
        .role("named", &trusting("arn:aws:iam::1:user/bob"), &["Allow s3:ListBucket bucket"])
        .await;
    let open = cluster.role("open", &trusting("arn:aws:iam::123456789012:root"), &[]).await;
    let bob = cluster.user("bob", &["Allow s3:PutObject bucket/*"]).await;
    let eve = cluster.user("eve", &["Allow sts:AssumeRole arn:aws:iam::*:role/*"]).await;
    let assume =
        async |caller, role: &str| cluster.call(caller, "AssumeRole", &[("RoleArn", role)]).await;
    assume(&eve, &named).await.denied();
    assume(&cluster.root, &named).await.denied();
    assume(&bob, &open).await.denied();
    assume(&eve, &open).await.ok();

    let session = assume(&bob, &named).await.session();
    cluster.plain(&session, "GET /bucket").await.ok();
    cluster.plain(&session, "PUT /bucket/key").await.denied();
    assume(&bob, "arn:aws:iam::1:role/unknown").await.denied();
    let too_long = [("RoleArn", &*named), ("DurationSeconds", "3601")];
    cluster.call(&bob, "AssumeRole", &too_long).await.refused(400, "ValidationError");

    cluster.iam("DeleteRole", &[("RoleName", "open")]).await;
    assume(&eve, &open).await.denied();
}

#[tokio::test]
async fn a_bucket_policy_can_name_a_role_and_a_user_of_the_same_name_is_another() {
    let cluster = MemoryGateway::new().await;
    let arn = cluster.role("app", &trusting("root"), &[]).await;
    let user = cluster.user("app", &[]).await;
    cluster.set_policy(&[&format!("Allow to {arn} s3:ListBucket bucket")]).await;
    cluster
        .plain(&cluster.session(&cluster.root, &[("RoleArn", &arn)]).await, "GET /bucket")
        .await
        .ok();
    cluster.plain(&user, "GET /bucket").await.denied();
    let misspelled = policy(&["Deny to arn:aws:iam::1:role/ap s3:* bucket"]);
    cluster
        .send(&cluster.root, "PUT /bucket?policy", &[], &misspelled)
        .await
        .refused(400, "MalformedPolicy");
}

#[tokio::test]
async fn a_roles_session_may_administer_within_its_session_policy_but_a_users_may_not() {
    let cluster = MemoryGateway::new().await;
    let arn = cluster.role("admin", &trusting("root"), &["Allow * *"]).await;
    let role = ("RoleArn", &*arn);
    let narrow = policy(&["Allow s3:* *"]);
    let create = async |parameters: &[(&str, &str)]| {
        cluster
            .call(
                &cluster.session(&cluster.root, parameters).await,
                "CreateGroup",
                &[("GroupName", "new")],
            )
            .await
    };
    create(&[]).await.denied();
    create(&[role, ("Policy", &narrow)]).await.denied();
    create(&[role]).await.ok();
}

#[tokio::test]
async fn an_altered_token_verifies_no_signature() {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};

    let cluster = MemoryGateway::new().await;
    let arn = cluster.role("app", &trusting("root"), &["Allow * *"]).await;
    let narrow = policy(&["Allow s3:GetObject bucket/*"]);
    let session =
        cluster.session(&cluster.root, &[("RoleArn", &arn), ("Policy", &narrow)]).await.unwrap();
    let mut claims: serde_json::Value =
        serde_json::from_slice(&BASE64.decode(session.session_token().unwrap()).unwrap()).unwrap();
    claims.as_object_mut().unwrap().remove("policy");
    let token = Some(BASE64.encode(claims.to_string()));
    let forged =
        super::memory_gateway::caller(session.access_key_id(), session.secret_access_key(), token);
    cluster.plain(&forged, "GET /bucket").await.refused(403, "SignatureDoesNotMatch");
}
