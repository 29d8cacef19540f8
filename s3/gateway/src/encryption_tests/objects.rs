//! Writing, reading and rebuilding encrypted objects.

use std::io;

use dulse_s3_store::{
    data::{
        checksums, completion::ListedPart, ingest::Payload, part_location::locate_part,
        storage::Sizes,
    },
    error::Error,
    metadata::{
        bucket::buckets,
        encryption::{
            bucket_default::SETTING,
            envelope::{PartEnvelope, Sse},
            secret::Blob,
        },
        keys,
        object::{objects, uploads},
        rows::{Part, Piece, Upload},
    },
};
use futures_util::{StreamExt, stream};
use md5::{Digest, Md5};

use super::memory_storage::{
    CUSTOMER_KEY, MemoryStorage, SEGMENT, modes, path, payload, plaintext,
};
use crate::workers::check::check_rows;

const DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
    </ServerSideEncryptionConfiguration>";

fn md5(bytes: &[u8]) -> String {
    checksums::etag(Md5::digest(bytes).into())
}

fn listed(numbers: impl IntoIterator<Item = u32>) -> Vec<ListedPart> {
    numbers.into_iter().map(|number| ListedPart { number, ..ListedPart::default() }).collect()
}

#[tokio::test]
async fn an_object_of_any_size_is_read_as_it_was_written_and_has_no_extra_needle() {
    let cluster = MemoryStorage::new().await;
    for sse in modes() {
        for len in [0, 1, SEGMENT - 1, SEGMENT, SEGMENT + 1, 4 * SEGMENT, 10 * SEGMENT] {
            let body = plaintext(len);
            let put = cluster.put("a", payload(&body, Some(&sse))).await.unwrap();
            let (object, read) = cluster.read("a", &sse, None).await.unwrap();
            assert!(read == body, "{sse:?}, {len} bytes");
            assert_eq!((&object, object.size), (&put, len as u64));
            assert_eq!(object.etag == md5(&body), sse.customer_key().is_none());
            assert_eq!(object.data.len(), len.div_ceil(5 * SEGMENT).max(1));
        }
    }
}

#[tokio::test]
async fn every_range_across_segments_needles_parts_and_manifests_is_exact() {
    let cluster = MemoryStorage::new().await;
    let body = plaintext(8 * SEGMENT);
    let first = SEGMENT + 7;
    let second = 7 * SEGMENT + 7;
    let parts = [&body[..first], &body[first..second], &body[second..], &[]];
    cluster.put("single", payload(&body, Some(&Sse::S3))).await.unwrap();
    assert_eq!(cluster.put_parts("multipart", &parts, &Sse::S3).await.data.len(), 2);
    let edges = [1, SEGMENT, first, 5 * SEGMENT, second, body.len() - 1];
    let edges: Vec<usize> = edges.iter().flat_map(|edge| edge - 1..=edge + 1).collect();
    for key in ["single", "multipart"] {
        for (index, &start) in edges.iter().enumerate() {
            for &end in &edges[index + 1..] {
                let read = cluster.read(key, &Sse::S3, Some(start as u64..end as u64)).await;
                assert!(read.unwrap().1 == body[start..end], "{key}: {start}..{end}");
            }
        }
    }
}

#[tokio::test]
async fn a_body_of_the_wrong_length_stores_no_object() {
    let cluster = MemoryStorage::new().await;
    for (sent, size) in [(1, 0), (9, 10), (11, 10), (2 * SEGMENT, 3 * SEGMENT as u64)] {
        let wrong = Payload { size, ..payload(&plaintext(sent), Some(&Sse::S3)) };
        let result = cluster.put("a", wrong).await;
        assert!(matches!(result, Err(Error::IncompleteBody(_))), "{sent} of {size}: {result:?}");
    }
}

#[tokio::test]
async fn no_row_or_needle_has_the_plaintext_or_one_of_its_digests() {
    let cluster = MemoryStorage::new().await;
    let body = b"a confidential text".as_slice();
    let mut secrets = vec![String::from_utf8(body.into()).unwrap(), md5(body)];
    for (index, sse) in modes().iter().enumerate() {
        let summed = || Payload { algorithms: vec!["SHA256".into()], ..payload(body, Some(sse)) };
        let single = cluster.put(&index.to_string(), summed()).await.unwrap();
        secrets.push(single.checksums["SHA256"].clone());
        let id = cluster.begin("parts", Some(sse)).await;
        assert_eq!(cluster.put_part("parts", &id, 1, summed()).await.checksums, single.checksums);
        cluster.complete("parts", &id, listed([1]), sse.customer_key().cloned()).await.unwrap();
    }
    secrets.push(md5(&Md5::digest(body)));
    let mut stored = format!("{:?}", cluster.catalog.snapshot());
    for (record, bytes) in cluster.needles.stored.lock().values() {
        stored += &(record.encode().unwrap() + &String::from_utf8_lossy(bytes));
    }
    for secret in secrets {
        assert!(!stored.contains(&secret), "{secret} is in {stored}");
    }
}

#[tokio::test]
async fn equal_attempts_at_a_part_share_their_etag_but_no_ciphertext() {
    let cluster = MemoryStorage::new().await;
    let sse = Sse::Customer(CUSTOMER_KEY);
    let id = cluster.begin("a", Some(&sse)).await;
    let put = async |number, body: [u8; 32]| {
        let part = cluster.put_part("a", &id, number, payload(&body, Some(&sse))).await;
        (part.etag, cluster.needles.stored.lock()[&part.data[0].fid].1[..32].to_vec())
    };
    let first = put(1, [0; 32]).await;
    let again = put(1, [0; 32]).await;
    assert_eq!(first.0, again.0);
    assert_ne!(first.1, again.1);
    assert_ne!(first.0, put(1, [1; 32]).await.0);
    assert_ne!(first.0, put(2, [0; 32]).await.0);
}

#[tokio::test]
async fn an_upload_with_checksums_is_completed_only_with_its_customer_key() {
    let cluster = MemoryStorage::new().await;
    let sse = Sse::Customer(CUSTOMER_KEY);
    let upload = Upload { checksum: Some(("CRC32".into(), true)), ..Upload::default() };
    let (id, _) = uploads::create(cluster.store(), path("a"), upload, Some(&sse)).await.unwrap();
    cluster.put_part("a", &id, 1, payload(b"part", Some(&sse))).await;
    let keyless = cluster.complete("a", &id, listed([1]), None).await;
    assert!(matches!(keyless, Err(Error::InvalidRequest(_))), "{keyless:?}");
    let first = cluster.complete("a", &id, listed([1]), Some(CUSTOMER_KEY)).await.unwrap();
    assert_eq!(cluster.complete("a", &id, listed([1]), Some(CUSTOMER_KEY)).await, Ok(first));
    assert_eq!(cluster.get("a", &sse).await.unwrap(), b"part");
}

/// boto3 sends a checksum with every part, whether or not the upload has named an algorithm.
#[tokio::test]
async fn an_upload_without_an_algorithm_needs_its_customer_key_only_to_verify_listed_checksums() {
    let cluster = MemoryStorage::new().await;
    let sse = Sse::Customer(CUSTOMER_KEY);
    let id = cluster.begin("a", Some(&sse)).await;
    let summed = Payload { algorithms: vec!["CRC32".into()], ..payload(b"part", Some(&sse)) };
    let Part { etag, checksums, .. } = cluster.put_part("a", &id, 1, summed).await;
    let with_checksum = ListedPart { number: 1, etag: Some(etag.clone()), checksums };
    let unverifiable = cluster.complete("a", &id, vec![with_checksum], None).await;
    assert!(matches!(unverifiable, Err(Error::InvalidRequest(_))), "{unverifiable:?}");
    let part = ListedPart { number: 1, etag: Some(etag), ..ListedPart::default() };
    cluster.complete("a", &id, vec![part], None).await.unwrap();
    assert_eq!(cluster.get("a", &sse).await.unwrap(), b"part");
}

#[tokio::test]
async fn an_upload_in_which_only_some_parts_have_checksums_needs_its_customer_key() {
    let cluster = MemoryStorage::new().await;
    let sse = Sse::Customer(CUSTOMER_KEY);
    let id = cluster.begin("a", Some(&sse)).await;
    let summed = Payload { algorithms: vec!["CRC32".into()], ..payload(b"part", Some(&sse)) };
    cluster.put_part("a", &id, 1, summed).await;
    cluster.put_part("a", &id, 2, payload(b"part", Some(&sse))).await;
    let refusal = cluster.complete("a", &id, listed(1..=2), None).await.unwrap_err().to_string();
    assert!(refusal.contains("send the customer key"), "{refusal}");
}

#[tokio::test]
#[ignore = "exhaustive"]
async fn exhaustive_the_manifests_of_ten_thousand_parts_fit_a_volume_servers_limit() {
    let cluster = MemoryStorage::with_sizes(Sizes::STANDARD).await;
    let id = cluster.begin("a", Some(&Sse::S3)).await;
    let longest = "4294967295,ffffffffffffffffffffffff".parse().unwrap();
    let part = Part {
        size: 8 << 20,
        data: vec![Piece { fid: longest, size: 8_390_656 }],
        encryption: Some(PartEnvelope { salt: Blob(vec![0; 32]), digests: None }),
        ..Part::default()
    };
    for first in (1..=10_000).step_by(100) {
        let mut txn = cluster.store().begin();
        (first..first + 100).for_each(|it| txn.writes.put(keys::part(&id, it), &part).unwrap());
        assert!(txn.commit().await.unwrap());
    }
    cluster.complete("a", &id, listed(1..=10_000), None).await.unwrap();
    let largest = cluster.needles.stored.lock().values().map(|(_, bytes)| bytes.len()).max();
    assert!(largest.unwrap() < 1 << 20, "{largest:?}");
}

#[tokio::test]
async fn a_default_that_is_set_during_an_upload_keeps_its_plaintext_out_of_the_bucket() {
    let cluster = MemoryStorage::new().await;
    let storage = cluster.storage.clone();
    let body = stream::once(async move {
        buckets::configure(&storage.store, "bucket", SETTING, Some(DEFAULT)).await.unwrap();
        Ok::<_, io::Error>("text".into())
    });
    let overtaken = Payload { body: body.boxed(), ..payload(b"text", None) };
    assert_eq!(cluster.put("a", overtaken).await, Err(Error::Contention));
    assert!(objects::find(cluster.store(), path("a"), None).await.is_err());
    assert!(cluster.put("a", payload(b"text", None)).await.unwrap().encryption.is_some());
}

#[tokio::test]
async fn a_default_without_its_key_stores_nothing() {
    let cluster = MemoryStorage::new().await;
    cluster.store().keyring.set_file(None);
    for xml in [DEFAULT, "<Damaged/>"] {
        buckets::configure(cluster.store(), "bucket", SETTING, Some(xml)).await.unwrap();
        assert!(cluster.put("a", payload(b"text", None)).await.is_err());
    }
    assert!(cluster.needles.stored.lock().is_empty());
}

#[tokio::test]
async fn a_rebuild_restores_encrypted_objects_with_or_without_the_master_keys() {
    let body = plaintext(7 * SEGMENT);
    for (sse, has_keys) in modes().iter().flat_map(|sse| [(sse, true), (sse, false)]) {
        let lost = MemoryStorage::new().await;
        let single = lost.put("single", payload(&body, Some(sse))).await.unwrap();
        let multipart = lost.put_parts("multipart", &[&body[..9], &body[9..]], sse).await;
        let cluster = lost.without_catalog();
        let keys = [("default", 1), ("named", 2)];
        cluster.use_keys(if has_keys { &keys } else { &[] });
        let report = cluster.rebuild().await;
        assert_eq!(report.adopted, 2, "{report:?}");
        check_rows(&cluster.storage, |fault| panic!("{fault}")).await.unwrap();

        cluster.use_keys(&keys);
        let (object, read) = cluster.read("single", sse, None).await.unwrap();
        assert!(read == body);
        assert_eq!(object.etag == single.etag, has_keys || sse.customer_key().is_some());
        assert_ne!(cluster.row("single").await.etag, md5(&body));
        let (object, read) = cluster.read("multipart", sse, None).await.unwrap();
        assert!(read == body && object.etag == multipart.etag);
        let (range, _) = locate_part(&cluster.storage, &object, None, 3).await.unwrap();
        assert_eq!(range, 9..body.len() as u64);
    }
}
