//! Rows and needles that an earlier build encrypted stay readable, and can be rebuilt.

use std::{collections::BTreeMap, fs};

use dulse_catalog::{Catalog, Commit};
use dulse_s3_store::{
    data::record::Record,
    metadata::{
        access::access_keys::AccessKey,
        codec,
        encryption::{envelope::Sse, secret::Blob},
        keys::Table,
    },
};
use dulse_shared::id::Fid;
use serde::{Deserialize, Serialize};

use super::memory_storage::{MemoryStorage, SEGMENT, modes, payload, plaintext};

const FILE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/s3-encryption-1.json");
const AMENDED_FILE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/s3-amendments-1.json");

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, String>,
    /// Each with the text of its record.
    needles: Vec<(Fid, String, Blob)>,
    /// As clients saw them, by key.
    etags: BTreeMap<String, String>,
}

/// The key of each object, its encryption, and its size. One has two segments.
fn objects() -> Vec<(String, Sse, usize)> {
    let sized = modes().into_iter().zip([("s3", SEGMENT + 1), ("kms", 0), ("customer", 30)]);
    let both = |(sse, (name, len)): (Sse, (&str, usize))| {
        [(format!("single-{name}"), sse.clone(), len), (format!("multipart-{name}"), sse, 50)]
    };
    sized.flat_map(both).collect()
}

/// The same keys, all small.
fn amended_objects() -> Vec<(String, Sse, usize)> {
    objects().into_iter().map(|(key, sse, _)| (key, sse, 50)).collect()
}

#[tokio::test]
async fn the_stored_fixture_is_read_and_rebuilt() {
    read_and_rebuild(FILE, &objects(), None).await;
}

#[tokio::test]
async fn stored_amendments_are_read_and_rebuilt() {
    read_and_rebuild(AMENDED_FILE, &amended_objects(), Some("1")).await;
}

async fn read_and_rebuild(file: &str, objects: &[(String, Sse, usize)], mtime: Option<&str>) {
    let fixture: Fixture = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let stored = MemoryStorage::new().await;
    let rows = fixture.rows.into_iter().map(|(key, value)| (key, Some(value.into()))).collect();
    let _ = stored.catalog.commit(&Commit { rows, ..Commit::default() }).await.unwrap();
    for (fid, record, Blob(bytes)) in fixture.needles {
        stored.needles.stored.lock().insert(fid, (Record::decode(&record).unwrap(), bytes));
    }
    let rebuilt = stored.without_catalog();
    rebuilt.store().keyring.set_file(stored.store().keyring.file());
    assert_eq!(rebuilt.rebuild().await.adopted, 6);
    for cluster in [stored, rebuilt] {
        for (key, sse, len) in objects {
            let (object, bytes) = cluster.read(key, sse, None).await.unwrap();
            assert!(bytes == plaintext(*len), "{key}");
            assert_eq!(object.etag, fixture.etags[key], "{key}");
            assert_eq!(object.metadata.user_defined.get("mtime").map(String::as_str), mtime);
        }
    }
}

#[tokio::test]
async fn a_stored_secret_key_is_read() {
    let text = concat!(
        r#"2{"secret_key":"","rights":[],"sealed_secret":{"master_key":{"name":"default","#,
        r#""fingerprint":"4a97ad5d4e93a531"},"secret_key":"#,
        r#""AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh/nhJ2P6p+PgSCUn4IVBDfiQjfFLGSa"}}"#,
    );
    let row: AccessKey = codec::decode("aACCESS", text).unwrap();
    assert_eq!(
        row.secret(&MemoryStorage::new().await.store().keyring, "ACCESS").unwrap(),
        "secret"
    );
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture() {
    write(FILE, objects(), false).await;
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture_of_amendments() {
    write(AMENDED_FILE, amended_objects(), true).await;
}

async fn write(file: &str, objects: Vec<(String, Sse, usize)>, amends: bool) {
    let cluster = MemoryStorage::new().await;
    let mut etags = BTreeMap::new();
    for (key, sse, len) in objects {
        let body = plaintext(len);
        let object = if key.starts_with("single") {
            cluster.put(&key, payload(&body, Some(&sse))).await.unwrap()
        } else {
            cluster.put_parts(&key, &[&body[..20], &body[20..]], &sse).await
        };
        if amends {
            cluster.amend(&key, &sse, Some(&sse)).await.unwrap();
        }
        etags.insert(key, object.etag);
    }
    let rows = cluster.catalog.snapshot().into_iter();
    let rows = rows.filter(|(key, _)| Table::Objects.contains(key) || Table::Parts.contains(key));
    let rows = rows.map(|(key, row)| (key.to_string(), row.value.to_string())).collect();
    let needles = cluster.needles.stored.lock().clone().into_iter();
    let needles =
        needles.map(|(fid, (record, bytes))| (fid, record.encode().unwrap(), Blob(bytes)));
    let fixture = Fixture { rows, needles: needles.collect(), etags };
    serde_json::to_writer_pretty(fs::File::create_new(file).unwrap(), &fixture).unwrap();
}
