//! A provider's groups reach only those that the role maps them to.

use dulse_s3_store::metadata::access::identity::{self, Entity, IdentityKind};
use serde_json::{Value, json};

use super::{issuer::Issuer, memory_gateway::MemoryGateway};

impl MemoryGateway {
    pub(super) async fn tag_web_role(&self, key: &str, value: &str) {
        let tag = [("RoleName", "web"), ("Tags.member.1.Key", key), ("Tags.member.1.Value", value)];
        self.iam("TagRole", &tag).await;
    }
}

async fn with_admins() -> (MemoryGateway, Issuer) {
    let (cluster, issuer) = MemoryGateway::with_issuer(&[]).await;
    cluster.group("admins", &["Allow * *"], &[]).await;
    (cluster, issuer)
}

async fn joins(cluster: &MemoryGateway, issuer: &Issuer, claims: Value) -> bool {
    let session = cluster.exchange(&issuer.token(cluster, claims)).await.session();
    cluster.plain(&session, "GET /bucket").await.is_served()
}

#[tokio::test]
async fn a_name_alone_joins_no_group() {
    let (cluster, issuer) = with_admins().await;
    cluster.tag_web_role("dulse:groups-claim", "groups").await;
    assert!(!joins(&cluster, &issuer, json!({"groups": ["admins"]})).await);
}

#[tokio::test]
async fn any_name_in_any_claim_can_be_mapped() {
    let (cluster, issuer) = with_admins().await;
    for name in ["/sales/emea", "shop:team", "authentik Admins"] {
        cluster.tag_web_role(&format!("dulse:group:{name}"), "admins").await;
        assert!(joins(&cluster, &issuer, json!({"groups": ["other", name]})).await, "{name}");
    }
    cluster.tag_web_role("dulse:groups-claim", "realm_access.roles").await;
    assert!(joins(&cluster, &issuer, json!({"realm_access": {"roles": ["shop:team"]}})).await);
    assert!(!joins(&cluster, &issuer, json!({"groups": ["shop:team"]})).await);
}

#[tokio::test]
async fn a_token_whose_groups_cannot_be_read_is_refused() {
    let (cluster, issuer) = with_admins().await;
    cluster.tag_web_role("dulse:groups-claim", "groups").await;
    for claims in [
        json!({"_claim_names": {"groups": "src1"}}),
        json!({"hasgroups": true}),
        json!({"groups": [{"name": "a"}]}),
    ] {
        cluster
            .exchange(&issuer.token(&cluster, claims))
            .await
            .refused(400, "InvalidIdentityToken");
    }
}

#[tokio::test]
async fn an_earlier_role_joins_by_name_with_a_notice_until_it_has_had_a_mapping() {
    let (cluster, issuer) = with_admins().await;
    cluster.tag_web_role("dulse:groups-claim", "groups").await;
    // As a role was stored before feature level 5.
    let catalog = &*cluster.catalog;
    let stored = identity::find::<Entity>(catalog, IdentityKind::Role, "web").await.unwrap();
    let mut role = stored.unwrap();
    role.role.iter_mut().for_each(|settings| settings.maps_groups = false);
    let mut txn = cluster.gateway.store().begin();
    txn.writes.put(IdentityKind::Role.key("web"), &role).unwrap();
    assert!(txn.commit().await.unwrap());
    cluster.tag_web_role("team", "storage").await;
    assert!(joins(&cluster, &issuer, json!({"groups": ["/admins"]})).await);
    let roles = cluster.admin.identities(IdentityKind::Role).await.unwrap();
    assert!(roles[0]["notices"].to_string().contains("join any group"));
    cluster.tag_web_role("dulse:group:ops", "admins").await;
    cluster.iam("UntagRole", &[("RoleName", "web"), ("TagKeys.member.1", "dulse:group:ops")]).await;
    assert!(!joins(&cluster, &issuer, json!({"groups": ["/admins", "ops"]})).await);
}

#[tokio::test]
async fn a_mapping_keeps_its_group_and_its_removal_reaches_existing_sessions() {
    let (cluster, issuer) = with_admins().await;
    cluster.tag_web_role("dulse:group:ops", "admins").await;
    let session =
        cluster.exchange(&issuer.token(&cluster, json!({"groups": "ops"}))).await.session();
    assert!(cluster.admin.delete_identity(IdentityKind::Group, "admins").await.is_err());
    cluster.plain(&session, "GET /bucket").await.ok();
    cluster.iam("UntagRole", &[("RoleName", "web"), ("TagKeys.member.1", "dulse:group:ops")]).await;
    cluster.plain(&session, "GET /bucket").await.denied();
}
