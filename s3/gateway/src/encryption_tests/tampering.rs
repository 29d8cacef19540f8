//! Whoever can rewrite rows and needles, but has no key, causes errors and never wrong bytes.

use dulse_s3_store::{
    data::{completion::ListedPart, encryption::segments::STORED_SEGMENT_BYTES},
    error::Error,
    metadata::encryption::{envelope::Sse, secret::Blob},
};
use dulse_shared::id::Fid;
use serde_json::Value;

use super::memory_storage::{MemoryStorage, SEGMENT, payload, plaintext};

const STORED: usize = STORED_SEGMENT_BYTES as usize;

type Change = fn(&mut Vec<u8>);

impl MemoryStorage {
    fn alter(&self, fid: Fid, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.needles.stored.lock().get_mut(&fid).unwrap().1);
    }

    fn bytes(&self, fid: Fid) -> Vec<u8> {
        self.needles.stored.lock()[&fid].1.clone()
    }

    async fn assert_corrupt(&self, key: &str, case: &str) {
        let read = self.get(key, &Sse::S3).await.map(|bytes| bytes.len());
        assert!(matches!(read, Err(Error::Corrupt(_))), "{case}: {read:?}");
    }
}

#[tokio::test]
async fn an_altered_reordered_or_truncated_segment_is_an_error() {
    let changes: [(&str, Change); 7] = [
        ("first byte", |bytes| bytes[0] ^= 1),
        ("a tag", |bytes| bytes[STORED - 1] ^= 1),
        ("a later frame", |bytes| bytes[4 * STORED + 5] ^= 1),
        ("swapped", |bytes| bytes[..2 * STORED].rotate_left(STORED)),
        ("repeated", |bytes| bytes.copy_within(..STORED, STORED)),
        ("a byte short", |bytes| bytes.truncate(bytes.len() - 1)),
        ("a segment short", |bytes| bytes.truncate(4 * STORED)),
    ];
    let cluster = MemoryStorage::new().await;
    for (case, change) in changes {
        let put = cluster.put("a", payload(&plaintext(5 * SEGMENT), Some(&Sse::S3))).await;
        cluster.alter(put.unwrap().data[0].fid, change);
        cluster.assert_corrupt("a", case).await;
    }
}

#[tokio::test]
async fn a_truncation_is_an_error_even_if_the_row_and_the_record_agree_with_it() {
    let cluster = MemoryStorage::new().await;
    for (size, stored_size) in [(SEGMENT, STORED), (0, 16)] {
        cluster.put("a", payload(&plaintext(2 * SEGMENT), Some(&Sse::S3))).await.unwrap();
        let mut row = cluster.row("a").await;
        (row.size, row.data[0].size) = (size as u64, stored_size as u64);
        cluster.set_row("a", &row).await;
        cluster.alter(row.data[0].fid, |bytes| bytes.truncate(stored_size));
        cluster.needles.stored.lock().get_mut(&row.data[0].fid).unwrap().0.object.size = row.size;
        cluster.assert_corrupt("a", &format!("{size} bytes")).await;
    }
}

#[tokio::test]
async fn an_object_cannot_be_moved_to_another_key() {
    let cluster = MemoryStorage::new().await;
    cluster.put("private", payload(b"text", Some(&Sse::S3))).await.unwrap();
    let row = cluster.row("private").await;
    cluster.set_row("public", &row).await;
    cluster.needles.stored.lock().get_mut(&row.data[0].fid).unwrap().0.key = "public".to_owned();
    cluster.assert_corrupt("public", "moved").await;
}

#[tokio::test]
async fn a_part_cannot_be_moved_or_replaced_by_an_earlier_attempt() {
    let cluster = MemoryStorage::new().await;
    for case in ["swapped", "swapped with the table", "replaced", "replaced with the table"] {
        let id = cluster.begin("a", Some(&Sse::S3)).await;
        let earlier = cluster.put_part("a", &id, 1, payload(b"old", None)).await;
        let first = cluster.put_part("a", &id, 1, payload(b"one", None)).await.data[0].fid;
        let second = cluster.put_part("a", &id, 2, payload(b"two", None)).await.data[0].fid;
        let listed = [1, 2].map(|number| ListedPart { number, ..ListedPart::default() });
        let manifest = cluster.complete("a", &id, listed.into(), None).await.unwrap().data[0].fid;
        assert_eq!(cluster.get("a", &Sse::S3).await.unwrap(), b"onetwo");

        let mut json: Value = serde_json::from_slice(&cluster.bytes(manifest)).unwrap();
        let Blob(mut table) = serde_json::from_value(json["part_table"].clone()).unwrap();
        let [old, one, two] = [earlier.data[0].fid, first, second].map(|fid| cluster.bytes(fid));
        if case.starts_with("swapped") {
            cluster.alter(first, |bytes| *bytes = two);
            cluster.alter(second, |bytes| *bytes = one);
            table.rotate_left(44);
        } else {
            cluster.alter(first, |bytes| *bytes = old);
            table[12..44].copy_from_slice(&earlier.encryption.unwrap().salt.0);
        }
        if case.ends_with("table") {
            json["part_table"] = serde_json::to_value(Blob(table)).unwrap();
            cluster.alter(manifest, |bytes| *bytes = json.to_string().into());
        }
        cluster.assert_corrupt("a", case).await;
    }
}
