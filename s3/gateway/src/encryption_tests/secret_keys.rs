//! The stored secrets of access keys, before and after the master key `default` is active.

use dulse_s3_store::{
    auth::{
        accounts::{self, NewKeyOwner},
        entities,
        identities::Identities,
        role_sessions::RoleClaims,
        roles::{self, RoleChange},
        service_accounts::{self, IfUserExists},
    },
    error::{Error, Result},
    metadata::{
        access::access_keys::{self, AccessKey, Identity, Keys, put_access_key},
        keys::Table,
    },
};

use super::memory_storage::MemoryStorage;
use crate::workers::{backup::References, master_keys::KeyWatcher, secret_keys::seal_all};

impl MemoryStorage {
    async fn activate(&self, keys: &[(&str, u8)]) {
        self.use_keys(keys);
        KeyWatcher::new(self.storage.clone(), true).synchronize().await.unwrap();
    }

    /// Returns the access key and its secret.
    async fn create_key(&self) -> Result<(String, String)> {
        let created =
            accounts::create_key(self.store(), NewKeyOwner::Itself(&Vec::new()), None).await;
        created.map(|(access_key, row)| (access_key, row.secret_key))
    }

    /// The secret that a request with this key is verified against.
    async fn secret_of(&self, access_key: &str) -> Result<String> {
        let credential = Identities::new(None).find(self.store(), access_key).await?;
        Ok(credential.unwrap().secret_key.clone())
    }

    fn stores(&self, text: &str) -> bool {
        self.catalog.snapshot().values().any(|row| row.value.contains(text))
    }
}

#[tokio::test]
async fn new_secrets_are_sealed_at_once_and_old_ones_follow_each_activation() {
    let cluster = MemoryStorage::new().await;
    let old = cluster.create_key().await.unwrap();
    cluster.activate(&[("default", 1)]).await;
    let new = cluster.create_key().await.unwrap();
    assert!(cluster.stores(&old.1) && !cluster.stores(&new.1));
    seal_all(cluster.store()).await.unwrap();
    assert!(!cluster.stores(&old.1));

    cluster.activate(&[("default", 1), ("default", 2)]).await;
    seal_all(cluster.store()).await.unwrap();
    cluster.use_keys(&[("default", 2)]);
    for (access_key, secret_key) in [old, new] {
        assert_eq!(cluster.secret_of(&access_key).await, Ok(secret_key));
    }
    let mut references = References::default();
    for (key, row) in cluster.catalog.snapshot() {
        references.add(&key, &row.value).unwrap();
    }
    assert_eq!(references.master_keys(), cluster.store().keyring.file().unwrap().versions());
}

#[tokio::test]
async fn without_the_master_key_no_secret_is_stored_changed_or_accepted() {
    let cluster = MemoryStorage::new().await;
    cluster.activate(&[("default", 1)]).await;
    let (access_key, _) = cluster.create_key().await.unwrap();
    let before = cluster.catalog.snapshot();
    cluster.use_keys(&[("default", 2)]);
    assert!(matches!(cluster.secret_of(&access_key).await, Err(Error::MasterKeyUnavailable(_))));
    assert!(matches!(cluster.create_key().await, Err(Error::MasterKeyUnavailable(_))));
    let identity = Identity::all("secret".to_owned());
    assert!(put_access_key(&*cluster.catalog, "other", &identity).await.is_err());
    seal_all(cluster.store()).await.unwrap();
    assert_eq!(cluster.catalog.snapshot(), before);
}

#[tokio::test]
async fn a_sealed_secret_is_valid_only_for_its_own_access_key() {
    let cluster = MemoryStorage::new().await;
    cluster.activate(&[("default", 1)]).await;
    let (access_key, _) = cluster.create_key().await.unwrap();
    let row = access_keys::find(&*cluster.catalog, &access_key).await.unwrap().unwrap();
    let mut txn = cluster.store().begin();
    txn.writes.put(Table::AccessKeys.key("other"), &row).unwrap();
    assert!(txn.commit().await.unwrap());
    assert!(matches!(cluster.secret_of("other").await, Err(Error::Corrupt(_))));
}

#[tokio::test]
async fn a_roles_sessions_survive_the_sealing_of_its_secret_and_a_rotation() {
    let cluster = MemoryStorage::new().await;
    let store = cluster.store();
    let trust = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"sts:AssumeRole"}}"#;
    let settings = RoleChange { trust: Some(trust), ..RoleChange::default() };
    let role = roles::create(store, "app", entities::blank(store), settings).await.unwrap();
    let claims = RoleClaims { role: "app".to_owned(), role_id: role.id, ..RoleClaims::default() };
    let (session, token) = claims.issue(store, None).await.unwrap();
    assert!(cluster.stores(r#""secret":{"plain""#));
    for keys in [&[("default", 1)][..], &[("default", 1), ("default", 2)]] {
        cluster.activate(keys).await;
        seal_all(store).await.unwrap();
        assert!(!cluster.stores(r#""secret":{"plain""#));
    }
    cluster.use_keys(&[("default", 2)]);
    let found = Identities::new(None).find_session(store, &token).await.unwrap().unwrap();
    assert_eq!(found.secret_key, session.secret_key);
    let mut references = References::default();
    references.add("Rapp", &cluster.catalog.snapshot()["Rapp"].value).unwrap();
    assert_eq!(references.master_keys(), store.keyring.file().unwrap().versions());
}

#[tokio::test]
async fn a_revoked_key_whose_secret_cannot_be_read_is_not_revived() {
    let cluster = MemoryStorage::new().await;
    cluster.activate(&[("default", 1)]).await;
    let keys = Keys { access_key: "app".to_owned(), secret_key: "the same secret".to_owned() };
    let add = async || {
        service_accounts::put_user(cluster.store(), &keys, IfUserExists::Update, |_| ()).await
    };
    add().await.unwrap();
    let revoke = |key| Some(AccessKey { is_inactive: true, ..key });
    service_accounts::edit(cluster.store(), ("app", "app"), None, revoke).await.unwrap();
    cluster.activate(&[("default", 1), ("default", 2)]).await;
    cluster.use_keys(&[("default", 2)]);
    assert!(matches!(add().await, Err(Error::MasterKeyUnavailable(_))));
}
