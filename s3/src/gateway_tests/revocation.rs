//! Each way to take access away reaches the sessions of another gateway within five seconds.

use std::time::Duration;

use dulse_s3_store::metadata::access::identity::IdentityKind::{self, Group, Provider, Role, User};
use serde_json::json;

use super::{
    issuer::URL,
    memory_gateway::{Caller, MemoryGateway, policy, trusting},
};

const POLICY: &str = "arn:aws:iam::0:policy/list";

#[derive(Clone, Copy, Debug)]
enum Who {
    /// The key of `bob`, who is in the group `staff`.
    Key,
    OwnSession,
    /// A session of the role `app`, which has the policy itself, by the key of `bob`.
    RoleSession,
    /// A session of the role `web` that has joined `staff`.
    WebSession,
}

#[derive(Clone, Copy, Debug)]
enum Way {
    Disable(IdentityKind, &'static str),
    Delete(IdentityKind, &'static str),
    /// And create another of the same name.
    Replace(IdentityKind),
    Detach(IdentityKind, &'static str),
    LeaveGroup,
    NewVersion,
    DeactivateKey,
    DenySubject,
    DenyEarlierSessions,
}

async fn revoke(cluster: &MemoryGateway, way: Way, key: &Caller) {
    let admin = &cluster.admin;
    let deny = async |condition: String| {
        let text = policy(&[&format!("Deny * * {condition}")]);
        cluster
            .iam(
                "PutRolePolicy",
                &[("RoleName", "web"), ("PolicyName", "stop"), ("PolicyDocument", &text)],
            )
            .await;
    };
    match way {
        Way::Disable(kind, name) => admin.set_disabled(kind, name, true).await.unwrap(),
        Way::Delete(kind, name) => admin.delete_identity(kind, name).await.unwrap(),
        Way::Replace(Role) => {
            admin.delete_identity(Role, "app").await.unwrap();
            cluster.role("app", &trusting("bob"), &["Allow * *"]).await;
        }
        Way::Replace(Group) => {
            admin.set_member("staff", "bob", false).await.unwrap();
            let tag = "dulse:group:staff";
            cluster.iam("UntagRole", &[("RoleName", "web"), ("TagKeys.member.1", tag)]).await;
            admin.delete_identity(Group, "staff").await.unwrap();
            cluster.group("staff", &["Allow * *"], &[]).await;
            cluster.tag_web_role(tag, "staff").await;
        }
        Way::Replace(_) => {
            admin.delete_identity(Provider, URL).await.unwrap();
            cluster.register(URL, None).await;
        }
        Way::Detach(kind, name) => admin.set_attached(kind, name, "list", false).await.unwrap(),
        Way::LeaveGroup => admin.set_member("staff", "bob", false).await.unwrap(),
        Way::NewVersion => {
            let text = policy(&["Allow s3:GetObject other/*"]);
            let parameters =
                [("PolicyArn", POLICY), ("PolicyDocument", &text), ("SetAsDefault", "true")];
            cluster.iam("CreatePolicyVersion", &parameters).await;
        }
        Way::DeactivateKey => {
            let id = ("AccessKeyId", key.as_ref().unwrap().access_key_id());
            cluster
                .iam("UpdateAccessKey", &[("UserName", "bob"), id, ("Status", "Inactive")])
                .await;
        }
        Way::DenySubject => deny(json!({"StringEquals": {"jwt:sub": "alice"}}).to_string()).await,
        Way::DenyEarlierSessions => {
            let now = cluster.clock.wall_secs() + 1;
            deny(json!({"DateLessThan": {"aws:TokenIssueTime": now}}).to_string()).await;
        }
    }
}

#[tokio::test]
async fn every_revocation_reaches_a_second_gateway_within_five_seconds() {
    use Who::{Key, OwnSession, RoleSession, WebSession};
    let by_key = &[Key, OwnSession, RoleSession][..];
    let by_group = &[Key, OwnSession, WebSession][..];
    for (way, affected) in [
        (Way::Disable(User, "bob"), by_key),
        (Way::Delete(User, "bob"), by_key),
        (Way::DeactivateKey, by_key),
        (Way::Disable(Group, "staff"), by_group),
        (Way::Detach(Group, "staff"), by_group),
        (Way::Replace(Group), by_group),
        (Way::LeaveGroup, &[Key, OwnSession]),
        (Way::NewVersion, &[Key, OwnSession, RoleSession, WebSession]),
        (Way::Detach(Role, "app"), &[RoleSession]),
        (Way::Replace(Role), &[RoleSession]),
        (Way::Delete(Role, "web"), &[WebSession]),
        (Way::Delete(Provider, URL), &[WebSession]),
        (Way::Replace(Provider), &[WebSession]),
        (Way::DenySubject, &[WebSession]),
        (Way::DenyEarlierSessions, &[WebSession]),
    ] {
        let (cluster, callers) = scene().await;
        let second = cluster.gateway_through(cluster.catalog.clone());
        cluster.clock.advance(Duration::from_secs(1));
        for caller in &callers {
            second.plain(caller, "GET /bucket").await.ok();
        }
        revoke(&cluster, way, &callers[0]).await;
        cluster.clock.advance(Duration::from_secs(5));
        for (position, caller) in callers.iter().enumerate() {
            let expected =
                if affected.iter().any(|who| *who as usize == position) { 403 } else { 200 };
            assert_eq!(
                second.plain(caller, "GET /bucket").await.status,
                expected,
                "{way:?}, caller {position}"
            );
        }
    }
}

/// The callers are in the order of [`Who`].
pub(super) async fn scene() -> (MemoryGateway, [Caller; 4]) {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    let key = cluster.user("bob", &[]).await;
    cluster.managed("list", &["Allow s3:ListBucket bucket"]).await;
    cluster.group("staff", &["Deny s3:PutObject bucket/*"], &["bob"]).await;
    let role = cluster.role("app", &trusting("bob"), &[]).await;
    cluster.iam("AttachGroupPolicy", &[("GroupName", "staff"), ("PolicyArn", POLICY)]).await;
    cluster.iam("AttachRolePolicy", &[("RoleName", "app"), ("PolicyArn", POLICY)]).await;
    let tag = [
        ("RoleName", "web"),
        ("Tags.member.1.Key", "dulse:group:staff"),
        ("Tags.member.1.Value", "staff"),
    ];
    cluster.iam("TagRole", &tag).await;
    let sessions =
        (cluster.session(&key, &[]).await, cluster.session(&key, &[("RoleArn", &role)]).await);
    let web =
        cluster.exchange(&issuer.token(&cluster, json!({"groups": ["staff"]}))).await.session();
    (cluster, [key, sessions.0, sessions.1, web])
}
