//! Groups and managed policies: what they grant, and that nothing refers to what is gone.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use dulse_catalog::{Catalog, Commit};
use dulse_s3_store::metadata::access::{access_keys::Keys, identity::IdentityKind};
use futures_util::FutureExt;

use super::{
    interposed::{Call, Interposed},
    memory_gateway::{MemoryGateway, policy, trusting},
};
use crate::{
    access_admin::AccessAdmin,
    declaration::{Declaration, DeclaredUser},
};

#[tokio::test]
async fn a_user_has_the_policies_of_its_groups_and_a_disabled_group_still_denies() {
    let cluster = MemoryGateway::new().await;
    let bob = cluster.user("bob", &["Allow s3:PutObject bucket/*"]).await;
    cluster.group("staff", &["Deny s3:PutObject bucket/closed"], &["bob"]).await;
    let arn = cluster.managed("list", &["Allow s3:ListBucket bucket"]).await;
    cluster.iam("AttachGroupPolicy", &[("GroupName", "staff"), ("PolicyArn", &arn)]).await;
    cluster.plain(&bob, "GET /bucket").await.ok();
    cluster.admin.set_disabled(IdentityKind::Group, "staff", true).await.unwrap();
    cluster.clock.advance(std::time::Duration::from_secs(5));
    cluster.plain(&bob, "GET /bucket").await.denied();
    cluster.plain(&bob, "PUT /bucket/open").await.ok();
    cluster.plain(&bob, "PUT /bucket/closed").await.denied();
}

#[tokio::test]
async fn what_is_in_use_is_not_deleted_and_what_is_missing_is_not_attached() {
    let cluster = MemoryGateway::new().await;
    cluster.iam("CreateUser", &[("UserName", "bob")]).await;
    cluster.group("staff", &["Allow s3:* *"], &["bob"]).await;
    let arn = cluster.managed("list", &["Allow s3:ListBucket bucket"]).await;
    let bob = ("UserName", "bob");
    let staff = ("GroupName", "staff");
    let list = ("PolicyArn", &*arn);
    cluster.iam("AttachUserPolicy", &[bob, list]).await;
    let built_in = ("PolicyArn", "arn:aws:iam::aws:policy/AdministratorAccess");
    for (action, parameters, status, code) in [
        ("DeleteUser", &[bob][..], 409, "DeleteConflict"),
        ("DeleteGroup", &[staff], 409, "DeleteConflict"),
        ("DeleteGroup", &[staff, ("Force", "true")], 409, "DeleteConflict"),
        ("DeleteUser", &[bob, ("Force", "false")], 409, "DeleteConflict"),
        ("DeleteUser", &[bob, ("Force", "yes")], 400, "ValidationError"),
        ("DeletePolicy", &[list], 409, "DeleteConflict"),
        ("DeletePolicy", &[built_in], 400, "ValidationError"),
        ("CreateGroup", &[staff], 409, "EntityAlreadyExists"),
        ("CreateGroup", &[("GroupName", "new"), ("Path", "/a/")], 400, "ValidationError"),
        (
            "AttachUserPolicy",
            &[bob, ("PolicyArn", "arn:aws:iam::1:policy/none")],
            404,
            "NoSuchEntity",
        ),
        ("DetachUserPolicy", &[bob, built_in], 404, "NoSuchEntity"),
        ("RemoveUserFromGroup", &[bob, ("GroupName", "staf")], 404, "NoSuchEntity"),
        (
            "TagUser",
            &[bob, ("Tags.member.2.Key", "a"), ("Tags.member.2.Value", "b")],
            400,
            "ValidationError",
        ),
        (
            "TagUser",
            &[bob, ("Tags.member.1.Key", "dulse:x"), ("Tags.member.1.Value", "b")],
            400,
            "ValidationError",
        ),
        (
            "CreatePolicyVersion",
            &[list, ("PolicyDocument", &policy(&["Allow * *"]))],
            400,
            "ValidationError",
        ),
    ] {
        let before = cluster.catalog.snapshot();
        cluster.call(&cluster.root, action, parameters).await.refused(status, code);
        assert!(cluster.catalog.snapshot() == before, "{action}");
    }
}

#[tokio::test]
async fn a_forced_deletion_takes_keys_policies_and_sessions_with_it() {
    let cluster = MemoryGateway::new().await;
    let force = ("Force", "true");
    let bob = cluster.user("bob", &["Allow s3:* *"]).await;
    cluster.group("staff", &["Deny s3:PutObject *"], &["bob"]).await;
    let role = cluster.role("app", &trusting("bob"), &["Allow s3:* *"]).await;
    let session = cluster.session(&bob, &[("RoleArn", &role)]).await;
    for (kind, name, caller) in [("Role", "app", &session), ("User", "bob", &bob)] {
        cluster.plain(caller, "GET /bucket").await.ok();
        cluster.iam(&format!("Delete{kind}"), &[(&format!("{kind}Name"), name), force]).await;
        cluster.plain(caller, "GET /bucket").await.refused(403, "InvalidAccessKeyId");
    }
    cluster.iam("DeleteGroup", &[("GroupName", "staff"), force]).await;
    assert!(cluster.admin.identities(IdentityKind::Group).await.unwrap().is_empty());
}

#[tokio::test]
async fn a_policy_that_is_attached_during_its_deletion_stays() {
    let cluster = MemoryGateway::new().await;
    cluster.user("bob", &[]).await;
    let arn = cluster.managed("fence", &["Deny s3:* *"]).await;
    let catalog = cluster.catalog.clone();
    let is_first = AtomicBool::new(true);
    let route = Interposed::new(&cluster.catalog, move |call| {
        let is_due = matches!(call, Call::Commit(_)) && is_first.swap(false, Ordering::Relaxed);
        let admin = AccessAdmin::new(Arc::clone(&catalog) as Arc<dyn Catalog>);
        async move {
            if is_due {
                admin.set_attached(IdentityKind::User, "bob", "fence", true).await.unwrap();
            }
        }
        .boxed()
    });
    let racing = cluster.gateway_through(route);
    racing
        .call(&racing.root, "DeletePolicy", &[("PolicyArn", &arn)])
        .await
        .refused(409, "DeleteConflict");
}

#[tokio::test]
async fn a_policy_that_cannot_be_read_fails_the_request() {
    for value in [None, Some("5{}"), Some("4{")] {
        let cluster = MemoryGateway::new().await;
        let bob = cluster.user("bob", &["Allow * *"]).await;
        let arn = cluster.managed("fence", &["Deny s3:* *"]).await;
        cluster.iam("AttachUserPolicy", &[("UserName", "bob"), ("PolicyArn", &arn)]).await;
        let rows = vec![("Pfence".to_owned(), value.map(Arc::from))];
        let _ = cluster.catalog.commit(&Commit { rows, ..Commit::default() }).await.unwrap();
        cluster.plain(&bob, "GET /bucket").await.refused(500, "InternalError");
    }
}

#[tokio::test]
async fn reading_a_user_includes_its_groups() {
    let cluster = MemoryGateway::new().await;
    let tool =
        cluster.user("tool", &["Allow iam:GetUser,iam:ListUsers arn:aws:iam::*:user/*"]).await;
    cluster.call(&tool, "ListGroupsForUser", &[("UserName", "tool")]).await.ok();

    cluster.call(&tool, "GetGroup", &[("GroupName", "any")]).await.denied();
}

#[tokio::test]
async fn managing_the_cluster_needs_its_own_action_or_everything() {
    let cluster = MemoryGateway::new().await;
    for (name, statement, is_allowed) in [
        ("all", "Allow * *", true),
        ("operator", "Allow admin:ManageCluster *", true),
        ("quotas", "Allow admin:* *", false),
        ("s3", "Allow * arn:aws:s3:::*", false),
    ] {
        cluster.user(name, &[statement]).await;
        let caller = Some(name.to_owned());
        let action = "admin:ManageCluster".to_owned();
        let verdict = cluster
            .admin
            .can_i(&crate::access_admin::Question { caller, action, ..Default::default() })
            .await;
        assert_eq!(verdict.unwrap().is_allowed, is_allowed, "{statement}");
    }
}

#[tokio::test]
async fn each_listing_needs_its_own_action() {
    let cluster = MemoryGateway::new().await;
    let user = cluster.user("bob", &["Allow iam:ListUsers *"]).await;
    cluster.call(&user, "ListUsers", &[]).await.ok();
    for action in ["ListRoles", "ListGroups", "ListPolicies", "ListOpenIDConnectProviders"] {
        cluster.call(&user, action, &[]).await.denied();
    }
}

#[tokio::test]
async fn a_declaration_says_that_its_key_has_expired() {
    let cluster = MemoryGateway::new().await;
    let key = Keys { access_key: "app-key".to_owned(), secret_key: "password".to_owned() };
    let user = DeclaredUser { name: "app".to_owned(), key: Some(key), ..DeclaredUser::default() };
    let declaration = Declaration { users: vec![user], ..Declaration::default() };
    let mut report = String::new();
    cluster.admin.apply(&declaration, false, drop).await.unwrap();
    cluster.admin.rotate_key("app-key", std::time::Duration::ZERO, None).await.unwrap();
    cluster.admin.apply(&declaration, false, |line| report += &line).await.unwrap();
    assert!(report.contains("key app-key has expired"), "{report}");
}
