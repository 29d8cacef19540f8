//! Missing, wrong and rotated keys, and how gateways agree on the active one.

use std::{fs, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Sizes,
    error::Error,
    metadata::{
        encryption::{digests::listed_etag, envelope::Sse, key_file::KeyFile, secret::Secret},
        object::{
            history::{EtagPattern, Preconditions},
            objects,
        },
    },
};
use dulse_shared::clock::Clock;

use super::memory_storage::{CUSTOMER_KEY, MemoryStorage, path, payload};
use crate::workers::master_keys::{KeyWatcher, findings};

#[tokio::test]
async fn a_read_needs_the_version_or_the_customer_key_that_was_used() {
    let cluster = MemoryStorage::new().await;
    let customer = Sse::Customer(CUSTOMER_KEY);
    cluster.put("old", payload(b"old", Some(&Sse::S3))).await.unwrap();
    cluster.put("theirs", payload(b"theirs", Some(&customer))).await.unwrap();
    cluster.use_keys(&[("default", 9), ("renamed", 1)]);
    cluster.put("new", payload(b"new", Some(&Sse::S3))).await.unwrap();
    assert_eq!(cluster.get("old", &Sse::S3).await.unwrap(), b"old");

    cluster.use_keys(&[("default", 9)]);
    assert_eq!(cluster.get("new", &Sse::S3).await.unwrap(), b"new");
    assert!(matches!(cluster.get("old", &Sse::S3).await, Err(Error::MasterKeyUnavailable(_))));
    assert!(matches!(cluster.get("new", &customer).await, Err(Error::InvalidRequest(_))));
    assert!(matches!(cluster.get("theirs", &Sse::S3).await, Err(Error::InvalidRequest(_))));
    let wrong = Sse::Customer(Secret([4; 32]));
    assert!(matches!(cluster.get("theirs", &wrong).await, Err(Error::InvalidArgument(_))));
}

#[tokio::test]
async fn a_conditional_delete_takes_the_etag_that_a_listing_shows() {
    let cluster = MemoryStorage::new().await;
    let delete_if = async |etag: &str| {
        let if_match = Some(EtagPattern::OneOf(vec![etag.to_owned()]));
        let conditions = Preconditions { if_match, if_none_match: None };
        objects::delete(cluster.store(), path("a"), &conditions).await
    };
    let md5 = cluster.put("a", payload(b"text", Some(&Sse::S3))).await.unwrap().etag;
    assert_eq!(delete_if("other").await, Err(Error::PreconditionFailed("If-Match")));
    assert_eq!(delete_if(&md5).await, Ok(None));

    cluster.put("a", payload(b"text", Some(&Sse::S3))).await.unwrap();
    cluster.use_keys(&[]);
    assert!(matches!(delete_if(&md5).await, Err(Error::MasterKeyUnavailable(_))));
    let opaque = listed_etag(&cluster.store().keyring, path("a"), &cluster.row("a").await);
    assert_eq!(delete_if(&opaque).await, Ok(None));
}

#[tokio::test]
async fn a_gateway_without_the_key_file_delays_a_key_until_its_registration_expires() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Clock::manual(1_800_000_000_000_000_000);
    let file = dir.path().join("keys");
    let catalog = Arc::default();
    let version = KeyFile::add_version(&file, "default").unwrap();
    let [ours, keyless] = [(); 2].map(|()| {
        MemoryStorage::gateway(Arc::clone(&catalog), Arc::default(), clock.clone(), Sizes::STANDARD)
    });
    ours.store().keyring.set_file(Some(KeyFile::read(&file).unwrap()));
    let [mut watcher, mut other] =
        [&ours, &keyless].map(|gateway| KeyWatcher::new(gateway.storage.clone(), false));
    let active = || ours.store().keyring.active("default").map(|(version, _)| version);
    for _ in 0..10 {
        clock.advance(Duration::from_secs(11));
        other.poll().await.unwrap();
        watcher.poll().await.unwrap();
        assert!(matches!(active(), Err(Error::MasterKeyUnavailable(_))));
    }
    clock.advance(Duration::from_secs(40));
    watcher.poll().await.unwrap();
    assert_eq!(active(), Ok(version.clone()));
    assert_eq!(findings(ours.store()).await.unwrap(), []);

    other.poll().await.unwrap();
    fs::write(&file, "default mistyped").unwrap();
    watcher.poll().await.unwrap();
    assert_eq!(active(), Ok(version));
    let codes: Vec<_> = findings(ours.store()).await.unwrap().into_iter().map(|it| it.0).collect();
    assert_eq!(codes, ["S3_MASTER_KEY_MISSING", "S3_KEY_FILE_INVALID"]);
}

#[tokio::test]
async fn a_key_that_leaves_the_file_still_reads_until_a_restart_and_is_reported() {
    let cluster = MemoryStorage::new().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys");
    let mut watcher = KeyWatcher::new(cluster.storage.clone(), false);
    KeyFile::add_version(&file, "default").unwrap();
    cluster.store().keyring.set_file(Some(KeyFile::read(&file).unwrap()));
    watcher.poll().await.unwrap();
    cluster.put("old", payload(b"old", Some(&Sse::S3))).await.unwrap();
    fs::remove_file(&file).unwrap();
    KeyFile::add_version(&file, "default").unwrap();
    watcher.poll().await.unwrap();
    assert_eq!(cluster.get("old", &Sse::S3).await.unwrap(), b"old");
    assert!(matches!(
        cluster.store().keyring.active("default"),
        Err(Error::MasterKeyUnavailable(_))
    ));
    assert_eq!(findings(cluster.store()).await.unwrap()[0].0, "S3_MASTER_KEY_MISSING");
}

#[tokio::test]
async fn a_rebuilt_catalog_knows_the_keys_that_its_objects_need() {
    let cluster = MemoryStorage::new().await;
    cluster.put("a", payload(b"text", Some(&Sse::S3))).await.unwrap();
    let rebuilt = cluster.without_catalog();
    assert_eq!(rebuilt.rebuild().await.adopted, 1);
    KeyWatcher::new(rebuilt.storage.clone(), false).poll().await.unwrap();
    assert_eq!(findings(rebuilt.store()).await.unwrap()[0].0, "S3_MASTER_KEY_MISSING");
}
