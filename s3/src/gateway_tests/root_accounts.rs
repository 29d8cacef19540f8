//! A service account of the root key gives no more than it has, and ends with that key.

use dulse_s3_store::{
    auth::identities::Identities,
    metadata::{
        access::{
            access_keys::{self, AccessKey, Keys},
            identity::Entity,
        },
        keys::Table,
    },
};
use serde_json::{Value, json};

use super::{
    memory_gateway::{Caller, MemoryGateway, caller},
    minio_admin::document,
};

async fn with_reader() -> (MemoryGateway, Caller) {
    let cluster = MemoryGateway::new().await;
    let policy = document(&["Allow s3:ListBucket bucket"]);
    cluster
        .mc_ok(
            "PUT add-service-account",
            json!({"accessKey": "job", "secretKey": "password", "policy": policy}),
        )
        .await;
    (cluster, caller("job", "password", None))
}

#[tokio::test]
async fn it_gets_no_second_key() {
    let (cluster, _) = with_reader().await;
    assert_eq!(
        cluster.mc(&cluster.root, "PUT add-service-account", &json!({"targetUser": "job"})).await.0,
        400
    );
    cluster
        .call(&cluster.root, "CreateAccessKey", &[("UserName", "job")])
        .await
        .refused(400, "ValidationError");
    assert!(cluster.admin.create_user_key("job", None).await.is_err());
}

#[tokio::test]
async fn a_second_key_from_an_earlier_release_has_its_limits() {
    let (cluster, _) = with_reader().await;
    let account = access_keys::find(&*cluster.catalog, "job").await.unwrap().unwrap();
    let mut txn = cluster.gateway.store().begin();
    let user = Some("job".to_owned());
    let second =
        AccessKey { secret_key: "password".to_owned(), user: user.clone(), ..AccessKey::default() };
    let entity = Entity { rights: Some(account.rights.clone()), ..Entity::default() };
    let account = AccessKey { user, rights: Vec::new(), ..account };
    txn.writes.put(Table::Users.key("job"), &entity).unwrap();
    txn.writes.put(Table::AccessKeys.key("job"), &account).unwrap();
    txn.writes.put(Table::AccessKeys.key("second"), &second).unwrap();
    assert!(txn.commit().await.unwrap());
    let second = caller("second", "password", None);
    cluster.plain(&second, "GET /bucket").await.ok();
    cluster.plain(&second, "PUT /bucket/key").await.denied();
    cluster.mc_ok("DELETE delete-service-account?accessKey=job", Value::Null).await;
    assert!(cluster.admin.create_user_key("job", None).await.is_err());
    cluster.plain(&second, "PUT /bucket/key").await.denied();
}

#[tokio::test]
async fn a_denial_of_either_name_applies() {
    let (cluster, job) = with_reader().await;
    for name in ["root", "job"] {
        cluster.set_policy(&[&format!("Deny to {name} s3:ListBucket bucket")]).await;
        cluster.plain(&job, "GET /bucket").await.denied();
        let condition = json!({"StringEquals": {"aws:username": name}});
        cluster.set_policy(&[&format!("Deny to * s3:ListBucket bucket {condition}")]).await;
        cluster.plain(&job, "GET /bucket").await.denied();
    }
}

#[tokio::test]
async fn it_ends_with_the_root_key() {
    let (cluster, _) = with_reader().await;
    for (root, works) in [(Some("root"), true), (Some("another"), false), (None, false)] {
        let keys = root.map(|name| Keys { access_key: name.to_owned(), ..Keys::random() });
        let found = Identities::new(keys).find(cluster.gateway.store(), "job").await.unwrap();
        assert_eq!(found.is_some(), works, "{root:?}");
    }
}
