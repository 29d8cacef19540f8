//! Checks that every object and part has its needles, and that the needles' records match its row.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_catalog::Row;
use dulse_s3_store::{
    data::{needles::Needle, record::Record, storage::Storage},
    error::{Error, Result},
    metadata::{
        codec,
        gc::garbage::{self, Garbage},
        keys::{self, ObjectPath, Table},
        object::uploads,
        rows::{Object, Part, Piece},
        store::Store,
    },
};
use dulse_shared::{
    backoff::Backoff,
    id::Fid,
    wire::{Code, Problem},
};

use super::references::filter_map;

const PAGE_ROWS: usize = 200;
/// The maximum number of faulty parts whose objects are looked up in one scan of the catalog.
const PARTS_PER_SCAN: usize = 100_000;
/// The repeats of a needle's lookup, so that a server's pause is not reported as a fault. The pauses are
/// short, because every needle of a server that is down takes them.
const BACKOFF: Backoff = Backoff::constant(3, Duration::from_millis(10));

/// Calls `report` for each row with a fault, and returns the number of rows checked.
pub(crate) async fn check_rows(storage: &Storage, mut report: impl FnMut(String)) -> Result<u64> {
    let mut count = 0;
    let mut parts = Vec::new();
    for table in [Table::Objects, Table::Versions, Table::Parts] {
        let mut walk = storage.store.walk(table.prefix());
        let mut page = Vec::new();
        while let Some(row) = walk.next_row().await? {
            count += 1;
            storage.store.progress.maintenance_rows.inc();
            page.push(row);
            if page.len() == PAGE_ROWS || walk.peek().await?.is_none() {
                let findings = filter_map(std::mem::take(&mut page), |(key, row)| {
                    check_row(storage, key, row)
                });
                for (key, faults) in findings.await? {
                    match table {
                        Table::Parts => parts.push((key, faults)),
                        _ => report(format!("{}: {faults}", name_of(&key))),
                    }
                }
                if parts.len() >= PARTS_PER_SCAN {
                    report_parts(&storage.store, std::mem::take(&mut parts), &mut report).await?;
                }
            }
        }
    }
    report_parts(&storage.store, parts, &mut report).await?;
    Ok(count)
}

/// A row's key, and what is wrong with it.
type Finding = (Arc<str>, String);

fn name_of(key: &str) -> String {
    let fields: Vec<&str> = key.get(1..).unwrap_or_default().split('\0').collect();
    let name = match fields.as_slice() {
        [bucket, key, version] => format!("{bucket}/{key} (version {version})"),
        _ => fields.join("/"),
    };
    name.escape_debug().to_string()
}

/// Reports faulty parts under the names of their objects. A part's row names only its upload, so
/// the object must be found by a scan.
async fn report_parts(
    store: &Store,
    parts: Vec<Finding>,
    report: &mut impl FnMut(String),
) -> Result<()> {
    let mut by_upload: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (key, faults) in without_garbage(store, parts).await? {
        let (id, number) = keys::part_of(&key);
        let finding = format!("part {number} of upload {id}: {faults}");
        by_upload.entry(id.to_owned()).or_default().push(finding);
    }
    for table in [Table::Uploads, Table::Objects, Table::Versions] {
        let mut walk = store.walk(table.prefix());
        while !by_upload.is_empty()
            && let Some((key, row)) = walk.next_row().await?
        {
            let id = match table {
                Table::Uploads => Some(keys::upload_id_of(&key).to_owned()),
                _ => codec::decode::<Object>(&key, &row.value)
                    .ok()
                    .and_then(|it| Some(it.upload?.id)),
            };
            for finding in id.and_then(|id| by_upload.remove(&id)).unwrap_or_default() {
                report(format!("{}: {finding}", ObjectPath::of_row(&key)));
            }
        }
    }
    by_upload.into_values().flatten().for_each(report);
    Ok(())
}

/// Drops the findings about parts that are being garbage collected. The collector deletes a part's
/// needles first, then its row, then the garbage entry.
async fn without_garbage(store: &Store, mut parts: Vec<Finding>) -> Result<Vec<Finding>> {
    if parts.is_empty() {
        return Ok(parts);
    }
    let upload_of = |(key, _): &Finding| keys::part_of(key).0.to_owned();
    let mut live: HashSet<String> = parts.iter().map(upload_of).collect();
    let remove = |garbage: &Garbage| garbage.upload.iter().for_each(|id| _ = live.remove(id));
    garbage::for_each(store, remove).await?;
    parts.retain(|finding| live.contains(&upload_of(finding)));
    let with_row = async |finding: Finding| {
        let [found] = codec::lookup(store.catalog(), [finding.0.to_string()]).await?;
        Ok(found.row.map(|_| finding))
    };
    filter_map(parts, with_row).await
}

async fn check_row(storage: &Storage, key: Arc<str>, row: Row) -> Result<Option<Finding>> {
    let faults = if Table::Parts.contains(&key) {
        part_faults(storage, &key, &row).await
    } else {
        object_faults(storage, &key, &row).await
    };
    let faults = faults.unwrap_or_else(|error| vec![error.to_string()]);
    if faults.is_empty() {
        return Ok(None);
    }
    // Read the row again, because it may have been replaced and its needles collected in the
    // meantime.
    let [again] = codec::lookup(storage.store.catalog(), [key.to_string()]).await?;
    Ok((again.row == Some(row)).then(|| (key, faults.join(", "))))
}

async fn object_faults(storage: &Storage, key: &str, row: &Row) -> Result<Vec<String>> {
    let object: Object = codec::decode(key, &row.value)?;
    let belongs =
        |record: &Record, offset| record.belongs_to(ObjectPath::of_row(key), &object, offset);
    let mut faults = needle_faults(storage, &object.data, belongs).await;
    if let Some(fid) = object.amendment {
        let amends = |record: &Record, _| record.is_amendment_of(ObjectPath::of_row(key), &object);
        for fault in needle_faults(storage, &[Piece { fid, size: 0 }], amends).await {
            faults.push(format!(
                "{fault} (it holds only a copy of the metadata: replace the metadata to repair it)"
            ));
        }
    }
    if let Some(upload) = &object.upload
        && uploads::parts(&storage.store, &upload.id).await?.len() != upload.count as usize
    {
        faults.push("a part's row is missing: copy the object to repair it".to_owned());
    }
    Ok(faults)
}

async fn part_faults(storage: &Storage, key: &str, row: &Row) -> Result<Vec<String>> {
    let part = codec::decode::<Part>(key, &row.value)?;
    let (upload_id, number) = keys::part_of(key);
    let owner = Some((upload_id.to_owned(), number));
    let belongs = |record: &Record, offset| record.part == owner && record.offset == offset;
    Ok(needle_faults(storage, &part.data, belongs).await)
}

async fn needle_faults(
    storage: &Storage,
    data: &[Piece],
    belongs: impl Fn(&Record, u64) -> bool,
) -> Vec<String> {
    let mut faults = Vec::new();
    let mut offset = 0;
    for Piece { fid, size } in data {
        match describe(storage, *fid).await {
            Ok(Some(needle)) if belongs(&needle.record, offset) => {}
            Ok(Some(_)) => faults.push(format!("{fid} belongs to another object")),
            Ok(None) => faults.push(format!("{fid} is missing")),
            Err(error) => faults.push(format!("{fid} cannot be read: {error}")),
        }
        offset += size;
    }
    faults
}

async fn describe(storage: &Storage, fid: Fid) -> Result<Option<Needle>> {
    let mut backoff = BACKOFF;
    loop {
        match storage.needles.describe(fid).await {
            Err(Error::Cluster(Problem {
                code: Code::VolumeUnavailable | Code::NotReady, ..
            })) if backoff.pause().await => {}
            described => return described,
        }
    }
}
