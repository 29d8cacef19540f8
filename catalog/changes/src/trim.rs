//! Keeps the change log within its size limits. Any number of gateways may trim it concurrently.

use std::{collections::BTreeMap, sync::Arc};

use dulse_catalog::{Catalog, Item, Problem, Scan};

use crate::{
    log,
    slots::{Slots, StoredSlots, update},
};

/// The number of log records per scan and per deleting commit. It is small enough for a database to
/// lock them one by one.
const PAGE_RECORDS: usize = if cfg!(test) { 3 } else { 128 };

/// Drops the slots that are too far behind, and deletes the records that no slot keeps.
pub async fn trim(catalog: &dyn Catalog) -> Result<(), Problem> {
    enforce_limits(catalog).await?;
    delete_unneeded(catalog).await
}

async fn enforce_limits(catalog: &dyn Catalog) -> Result<(), Problem> {
    let mut seen = StoredSlots::read(catalog).await?.slots;
    let Some(oldest) = seen.oldest_segment() else { return Ok(()) };
    let (open, _) = page(catalog, log::segment_start(seen.open_segment), log::END).await?;
    if open.len() == PAGE_RECORDS {
        seen = update(catalog, &[], &|slots| slots.open_segment += 1).await?;
    }
    let sizes = measure(catalog, oldest.max(seen.unmeasured_segment), seen.open_segment).await?;
    if sizes.is_empty() {
        return Ok(());
    }
    let charge = |all: &mut Slots| {
        if all.unmeasured_segment != seen.unmeasured_segment {
            return;
        }
        all.unmeasured_segment = seen.open_segment.min(all.open_segment);
        for slot in &mut all.slots {
            slot.backlog_bytes += sizes.range(slot.segment..).map(|(_, bytes)| bytes).sum::<u64>();
        }
        if all.slots.extract_if(.., |slot| slot.backlog_bytes > slot.limit_bytes).count() > 0 {
            tracing::info!(
                "S3: a backup or migration is too far behind, so its next run copies the whole catalog"
            );
        }
    };
    update(catalog, &[], &charge).await.map(drop)
}

/// Measures the size in bytes of each segment from `first` up to, but excluding, `end`.
async fn measure(
    catalog: &dyn Catalog,
    first: u64,
    end: u64,
) -> Result<BTreeMap<u64, u64>, Problem> {
    let mut sizes = BTreeMap::new();
    let mut next = (first < end).then(|| log::segment_start(first));
    while let Some(from) = next {
        let records;
        (records, next) = page(catalog, from, &log::segment_start(end)).await?;
        for (key, bytes) in records {
            *sizes.entry(log::segment_of(&key).unwrap_or(first)).or_default() += bytes;
        }
    }
    Ok(sizes)
}

/// Deletes the log records that no slot retains. Each deletion is conditional on the slots' row,
/// because a rollback can bring older slots back.
async fn delete_unneeded(catalog: &dyn Catalog) -> Result<(), Problem> {
    let mut next = Some(log::segment_start(0));
    while let Some(from) = next {
        let stored = StoredSlots::read(catalog).await?;
        let end = stored.slots.oldest_segment().map_or(log::END.to_owned(), log::segment_start);
        let records;
        (records, next) = page(catalog, from, &end).await?;
        let deletions = records.iter().map(|(key, _)| (key.to_string(), None)).collect();
        // After a conflict, the page is left to the next call.
        stored.replace(catalog, &stored.slots, deletions).await?;
    }
    Ok(())
}

/// Scans one page of log records. Returns the key and size of each, and the key at which to
/// continue.
async fn page(
    catalog: &dyn Catalog,
    from: String,
    to: &str,
) -> Result<(Vec<(Arc<str>, u64)>, Option<String>), Problem> {
    let scan = Scan { from, to: to.to_owned(), limit: PAGE_RECORDS, ..Scan::default() };
    let page = catalog.scan(&scan).await?;
    let records = page.items.into_iter().filter_map(|item| match item {
        Item::Row(key, row) => Some((key.clone(), (key.len() + row.value.len()) as u64)),
        Item::Prefix(_) => None,
    });
    Ok((records.collect(), page.next))
}
