//! Identities can have the names and the number of policies that MinIO accepts.

use dulse_s3_gateway::api::request::query::canonical;
use serde_json::json;

use super::{
    memory_gateway::{MemoryGateway, caller},
    minio_admin::document,
};

fn request(route: &str, parameter: &str, name: &str) -> String {
    format!("PUT {route}?{}", canonical([(parameter, name)].into_iter()))
}

impl MemoryGateway {
    /// Returns the status and the message.
    async fn add_minio_user(&self, name: &str) -> (u16, String) {
        let user = json!({"secretKey": "password", "status": "enabled"});
        let (status, body) =
            self.mc(&self.root, &request("add-user", "accessKey", name), &user).await;
        (status, body["Message"].as_str().unwrap_or_default().to_owned())
    }
}

#[tokio::test]
async fn a_user_with_an_unusual_name_and_many_policies_has_exactly_its_access() {
    let cluster = MemoryGateway::new().await;
    let names = ["ci:deploy", "Ann Lee", "team/ann", "an*"];
    for name in names {
        assert_eq!(cluster.add_minio_user(name).await.0, 200, "{name}");
    }
    cluster
        .mc_ok("PUT update-group-members", json!({"group": "Data Science", "members": names}))
        .await;
    let policies: Vec<String> = (1..=21).map(|number| format!("home: {number}")).collect();
    for (policy, number) in policies.iter().zip(1..) {
        let statement = format!("Allow s3:PutObject bucket/{number}/${{aws:username}}/*");
        cluster.mc_ok(&request("add-canned-policy", "name", policy), document(&[&statement])).await;
    }
    let attachment = json!({"group": "Data Science", "policies": policies});
    cluster.mc_ok("POST idp/builtin/policy/attach", attachment).await;
    for name in names {
        let user = caller(name, "password", None);
        cluster
            .plain(&user, &format!("PUT /bucket/21/{}/key", name.replace(' ', "%20")))
            .await
            .ok();
        cluster.plain(&user, "PUT /bucket/21/ann/key").await.denied();
    }
}

#[tokio::test]
async fn a_name_that_could_be_mistaken_is_refused_and_iam_keeps_its_limits() {
    let cluster = MemoryGateway::new().await;
    for name in ["role/admin", "oidc-provider/id.example", "ann\nlee", " ann", "ann,lee"] {
        assert_eq!(cluster.add_minio_user(name).await.0, 400, "{name:?}");
    }
    for (action, parameter) in [("CreateUser", "UserName"), ("CreateGroup", "GroupName")] {
        assert_eq!(cluster.call(&cluster.root, action, &[(parameter, "a b")]).await.status, 400);
    }
}
