//! Keeps the change log within its size limits. Any number of gateways may trim it concurrently.

use std::{collections::BTreeMap, sync::Arc};

use dulse_shared::wire::{Item, Problem, Scan};

use crate::{
    changes::{
        log,
        slots::{Slots, StoredSlots, update},
    },
    contract::Catalog,
};

/// The number of log records per scan and per deleting commit. It is small enough for a database to
/// lock them one by one.
const PAGE_RECORDS: usize = if cfg!(test) { 3 } else { 128 };

/// How often a [`Trimmer`] resumes where it stopped, before it starts from the first segment again.
/// That finds the records which a rollback has brought back.
const TRIMS_PER_SWEEP: u64 = 160;

/// Drops the slots that are too far behind, and deletes the records that no slot keeps.
pub async fn trim(catalog: &dyn Catalog) -> Result<(), Problem> {
    Trimmer::default().trim(catalog).await
}

/// Trims the log repeatedly. It skips the segments that it has emptied, because a scan in PostgreSQL
/// steps over their deleted records until the next vacuum.
#[derive(Default)]
pub struct Trimmer {
    /// The first segment that may have records.
    first_segment: u64,
    trims: u64,
}

impl Trimmer {
    /// Drops the slots that are too far behind, and deletes the records that no slot keeps.
    pub async fn trim(&mut self, catalog: &dyn Catalog) -> Result<(), Problem> {
        self.trims += 1;
        let first = if self.trims.is_multiple_of(TRIMS_PER_SWEEP) { 0 } else { self.first_segment };
        enforce_limits(catalog).await?;
        self.first_segment = delete_unneeded(catalog, first).await?;
        Ok(())
    }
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

/// Deletes the log records from segment `first` on that no slot retains, and returns the first
/// segment that may still have records. Each deletion is conditional on the slots' row, because a
/// rollback can bring older slots back.
async fn delete_unneeded(catalog: &dyn Catalog, first: u64) -> Result<u64, Problem> {
    let mut first_left = u64::MAX;
    let mut next = Some(log::segment_start(first));
    while let Some(from) = next {
        let stored = StoredSlots::read(catalog).await?;
        let oldest = stored.slots.oldest_segment();
        first_left = first_left.min(oldest.unwrap_or(stored.slots.open_segment + 1));
        let end = oldest.map_or(log::END.to_owned(), log::segment_start);
        if from >= end {
            break;
        }
        let records;
        (records, next) = page(catalog, from, &end).await?;
        let deletions = records.iter().map(|(key, _)| (key.to_string(), None)).collect();
        if !stored.replace(catalog, &stored.slots, deletions).await? {
            // After a conflict, the page is left to the next call.
            first_left = first_left.min(first);
        }
    }
    Ok(first_left)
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

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Commit;
    use futures_util::FutureExt;

    use super::*;
    use crate::changes::{LoggedCatalog, Reader};

    fn finish<T>(call: impl Future<Output = Result<T, Problem>>) -> T {
        call.now_or_never().unwrap().unwrap()
    }

    #[test]
    fn a_trimmer_scans_the_segments_that_it_has_emptied_only_in_its_sweeps() {
        let catalog = LoggedCatalog::default();
        let write = |key: String| {
            let commit = Commit { rows: vec![(key, Some("[]".into()))], ..Commit::default() };
            drop(finish(catalog.commit(&commit)));
        };
        let count_records =
            || catalog.rows.snapshot().keys().filter_map(|key| log::segment_of(key)).count();
        let reader = Reader { catalog: &catalog, owner: 1, random: &rand::random::<u64> };
        let mut trimmer = Trimmer::default();
        for _ in 0..2 {
            finish(reader.cut(None, 0));
            write("object".to_owned());
            finish(reader.keep_only(None));
            assert_eq!(count_records(), 1);
            finish(trimmer.trim(&catalog));
            assert_eq!(count_records(), 0);
        }
        write(format!("{}/rolled back", log::segment_start(1)));
        for _ in 3..TRIMS_PER_SWEEP {
            finish(trimmer.trim(&catalog));
        }
        assert_eq!(count_records(), 1);
        finish(trimmer.trim(&catalog));
        assert_eq!(count_records(), 0);
    }
}
