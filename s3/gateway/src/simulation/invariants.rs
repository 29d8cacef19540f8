//! Reads the catalog and the needles directly, and asserts what must always hold between them.

use std::collections::{HashMap, HashSet};

use dulse_catalog::MemoryCatalog;
use dulse_s3_store::{
    data::{needles::Needle, record::Record},
    metadata::{
        bucket::usage::Usage,
        codec::decode,
        gc::garbage::{Garbage, QUEUES},
        keys::{self, ObjectPath, Table},
        rows::{Bucket, Metering, Object, Part, Piece, fids},
    },
};
use dulse_shared::{id::Fid, wire::ChunkList};

use super::model::{Attributes, Contents, KEYS, Upload, Version};

pub(super) type Needles = HashMap<Fid, (Record, String)>;

/// The concatenated content of these needles, with manifests resolved. `None` if a needle is
/// missing.
pub(super) fn bytes(needles: &Needles, fids: &[Fid], visited: &mut HashSet<Fid>) -> Option<String> {
    let mut all = String::new();
    for fid in fids {
        assert!(visited.insert(*fid), "violation: the needle {fid} is referenced twice");
        let (record, own) = needles.get(fid)?;
        if record.is_manifest() {
            let chunks = serde_json::from_str::<ChunkList>(own).unwrap().chunks.unwrap();
            let listed: Vec<Fid> = chunks.iter().map(|chunk| chunk.fid).collect();
            all += &bytes(needles, &listed, visited)?;
        } else {
            all += own;
        }
    }
    Some(all)
}

/// The bucket's contents as clients would see them, and the needles that they reference. Asserts
/// that all those needles exist, and that none is queued as garbage.
pub(super) fn contents(catalog: &MemoryCatalog, needles: &Needles) -> (Contents, HashSet<Fid>) {
    let rows = catalog.snapshot();
    let mut contents = Contents::default();
    let mut live = HashSet::new();
    let index_of =
        |key: &str| KEYS.iter().position(|name| *name == ObjectPath::of_row(key).key).unwrap();
    for (key, row) in &rows {
        let mut read = |data: &[_]| {
            bytes(needles, &fids(data), &mut live)
                .unwrap_or_else(|| panic!("violation: {key:?} references a collected needle"))
        };
        if Table::Objects.contains(key) || Table::Versions.contains(key) {
            let object: Object = decode(key, &row.value).unwrap();
            let versions = &mut contents.versions[index_of(key)];
            let should_be_current = versions.is_empty() && !object.is_marker;
            assert_eq!(
                Table::Objects.contains(key),
                should_be_current,
                "violation: {key:?} is hidden or misplaced"
            );
            read(object.amendment.map(|fid| Piece { fid, size: 0 }).as_slice());
            versions.push(version(&object, (!object.is_marker).then(|| read(&object.data))));
        } else if Table::Uploads.contains(key) {
            let prefix = keys::parts(keys::upload_id_of(key));
            let parts = rows.iter().filter(|(key, _)| key.starts_with(&prefix));
            let parts = parts.map(|(key, row)| {
                (keys::part_of(key).1, read(&decode::<Part>(key, &row.value).unwrap().data))
            });
            let upload = Upload { key: index_of(key), parts: parts.collect() };
            contents.uploads.insert(keys::upload_id_of(key).to_owned(), upload);
        } else if QUEUES.iter().any(|queue| queue.contains(key)) {
            let queued = decode::<Garbage>(key, &row.value).unwrap().needles;
            assert!(
                !queued.iter().any(|fid| live.contains(fid)),
                "violation: a live needle is queued as garbage"
            );
        }
    }
    (contents, live)
}

fn version(object: &Object, body: Option<String>) -> Version {
    let attributes = Attributes {
        tag: object.metadata.tags.get("temp").cloned(),
        retention: object.metadata.retention.map(|it| (it.until_ms, it.is_compliance)),
        legal_hold: object.metadata.has_legal_hold,
    };
    Version { id: object.version(), created_ms: object.stored_ms(), body, attributes }
}

/// Asserts that a bucket's usage counter equals a scan of its rows. Returns false without checking
/// if the bucket is missing or its usage is not exact yet.
pub(super) fn assert_usage(catalog: &MemoryCatalog, name: &str) -> bool {
    let rows = catalog.snapshot();
    let Some(bucket) = rows.get(&*keys::bucket(name)) else { return false };
    if decode::<Bucket>("", &bucket.value).unwrap().metering != Metering::Exact {
        return false;
    }
    let mut scanned = Usage::default();
    for (key, row) in &rows {
        if Table::Objects.contains(key) || Table::Versions.contains(key) {
            let object: Object = decode(key, &row.value).unwrap();
            scanned.objects += i64::from(Table::Objects.contains(key));
            scanned.versions += i64::from(!object.is_marker);
            scanned.bytes += object.data.iter().map(|piece| piece.size as i64).sum::<i64>();
        }
    }
    let counted = Usage::of_counter(rows.get(&*Table::Usage.key(name)));
    assert_eq!(counted, scanned, "violation: the usage counter differs from a scan");
    true
}

/// Asserts that no work is pending, and that every needle is live, in quarantine or `excused`.
pub(super) fn assert_no_garbage(
    catalog: &MemoryCatalog,
    needles: &Needles,
    excused: &HashSet<Fid>,
) {
    let (_, mut known) = contents(catalog, needles);
    let mut rows = catalog.snapshot();
    let mut retained_uploads = HashSet::new();
    for (key, row) in rows.extract_if(.., |key, _| key.starts_with(&keys::retained_garbage())) {
        let garbage: Garbage = decode(&key, &row.value).unwrap();
        known.extend(garbage.needles);
        retained_uploads.extend(garbage.upload);
    }
    for (key, row) in rows {
        let pending = [
            Table::Garbage,
            Table::GarbageRetries,
            Table::OpenBatches,
            Table::SealedBatches,
            Table::Holds,
        ];
        assert!(
            !pending.iter().any(|table| table.contains(&key)),
            "violation: {key:?} remains at rest"
        );
        if Table::Quarantine.contains(&key) {
            known.insert(decode::<Needle>(&key, &row.value).unwrap().fid);
        } else if Table::Parts.contains(&key) {
            let part: Part = decode(&key, &row.value).unwrap();
            if retained_uploads.contains(keys::part_of(&key).0) {
                known.extend(fids(&part.data));
            }
            assert!(known.contains(&part.data[0].fid), "violation: {key:?} has no owner");
        }
    }
    for fid in needles.keys() {
        assert!(known.contains(fid) || excused.contains(fid), "violation: the needle {fid} leaked");
    }
}
