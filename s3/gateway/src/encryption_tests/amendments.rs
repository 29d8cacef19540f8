//! Metadata is replaced in place only if the encryption stays the same.

use dulse_s3_store::metadata::encryption::{envelope::Sse, secret::Secret};

use super::memory_storage::{MemoryStorage, modes, payload};

#[tokio::test]
async fn only_the_same_mode_and_key_allow_an_amendment() {
    let cluster = MemoryStorage::new().await;
    let others = [None, Some(Sse::Kms("default".to_owned())), Some(Sse::Customer(Secret([4; 32])))];
    for from in modes() {
        cluster.put("a", payload(b"body", Some(&from))).await.unwrap();
        for to in modes().map(Some).iter().chain(&others).map(Option::as_ref) {
            assert_eq!(cluster.amend("a", &from, to).await.is_some(), to == Some(&from));
            assert_eq!(cluster.get("a", &from).await.unwrap(), b"body");
        }
    }
}

#[tokio::test]
async fn an_object_with_a_retired_master_key_is_not_amended() {
    let cluster = MemoryStorage::new().await;
    cluster.put("a", payload(b"body", Some(&Sse::S3))).await.unwrap();
    cluster.use_keys(&[("default", 1), ("default", 5)]);
    let keyring = &cluster.store().keyring;
    keyring.set_active(keyring.file().unwrap().versions().split_off(1));
    assert_eq!(cluster.amend("a", &Sse::S3, Some(&Sse::S3)).await, None);
}

#[tokio::test]
async fn an_amendment_stores_no_digest_of_the_plaintext() {
    let cluster = MemoryStorage::new().await;
    let etag = cluster.put("a", payload(b"body", Some(&Sse::S3))).await.unwrap().etag;
    assert_eq!(cluster.amend("a", &Sse::S3, Some(&Sse::S3)).await.unwrap().etag, etag);
    let stored = format!("{:?}{:?}", cluster.row("a").await, cluster.needles.stored.lock());
    assert!(!stored.contains(&etag));
}
