//! Finds what no entry announces: versions from before their rule, and keys that differ at the destination.
//! The target's row holds the position.
//!
//! It reads the current versions first. One that becomes noncurrent meanwhile is thus still ahead of it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_catalog::FeatureLevel;
use futures_util::{StreamExt, stream};

use super::{
    destination::Destination,
    reconcile::{Outcome, reconcile},
};
use crate::{
    error::Result,
    metadata::{
        codec::Stored,
        events::{
            queue::Counts,
            targets::{Link, Scans, Target},
        },
        history::StoredVersion,
        keys::{ObjectPath, Table},
        replication::{
            configuration,
            progress::ReplicatedKey,
            queueing::{enqueue, enqueue_comparison},
            rules::Replication,
        },
        restore,
        store::Store,
        transaction::Writes,
    },
};

/// From the end of one scan to the start of the next.
pub(crate) const INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// The scan waits at this backlog, so that new versions queue behind no more than these.
const MAX_BACKLOG: u64 = 10_000;
const ROWS_PER_STEP: usize = 1_000;
/// With one more entry and the target's row, that fits a commit.
const BYTES_PER_STEP: usize = 48 << 10;
const CONCURRENT_ROWS: usize = 32;

/// What a row needs.
enum Need {
    Nothing,
    Copy,
    Comparison,
    ReadAccess,
}

struct Step<'a, D> {
    store: &'a Store,
    replication: &'a Replication,
    destination: &'a D,
    /// The remaining keys are then left to the sender, which reports the error and retries.
    is_destination_down: AtomicBool,
}

/// Examines the next rows. Returns whether another step should follow at once: a periodic scan takes its time.
pub(crate) async fn step(
    store: &Store,
    name: &str,
    destination: &impl Destination,
) -> Result<bool> {
    let mut txn = store.begin();
    let Some(Stored { key, value: mut target, .. }) =
        txn.get::<Target>(Table::Targets.key(name)).await?
    else {
        return Ok(false);
    };
    let Some((endpoint, link)) = target.settings.endpoint.s3().zip(target.link.as_mut()) else {
        return Ok(false);
    };
    let now_ms = store.now().await?.latest_ms();
    let has_record = store.has_level(FeatureLevel::VERIFIED_COPIES);
    let mut scans = link.scans.unwrap_or_default();
    let from = match link.scan.take() {
        Some(from) => from,
        None if has_record && is_due(link, now_ms) => {
            scans.unreadable = 0;
            Table::Objects.prefix()
        }
        None => return Ok(false),
    };
    if restore::is_unfinished(&mut txn).await?
        || Counts::read(store, name).await?.backlog() >= MAX_BACKLOG
    {
        return Ok(false);
    }
    // New rules rewrite the target's row, on which this commit depends.
    let bucket = &endpoint.source_bucket;
    if let Some(replication) = &configuration::find(store, bucket, name).await? {
        let step = Step { store, replication, destination, is_destination_down: false.into() };
        link.scan = step.run(&mut txn.writes, bucket, from, &mut scans).await?;
    }
    let is_urgent = scans.ended_ms.is_none();
    if link.scan.is_none() {
        scans.ended_ms = Some(store.now().await?.latest_ms());
    }
    link.scans = has_record.then_some(scans);
    txn.writes.put(key, &target)?;
    txn.commit().await?;
    Ok(is_urgent)
}

fn is_due(link: &Link, now_ms: u64) -> bool {
    let ended_ms = link.scans.and_then(|scans| scans.ended_ms);
    ended_ms.is_none_or(|ended_ms| Duration::from_millis(now_ms.abs_diff(ended_ms)) >= INTERVAL)
}

impl<D: Destination> Step<'_, D> {
    /// Returns where the next step begins.
    async fn run(
        &self,
        writes: &mut Writes,
        bucket: &str,
        from: String,
        scans: &mut Scans,
    ) -> Result<Option<String>> {
        let Self { store, replication, .. } = *self;
        let table = if Table::Versions.contains(&from) { Table::Versions } else { Table::Objects };
        let (mut walk, mut rows) =
            (store.walk(table.in_bucket(bucket)).starting_at(from), Vec::new());
        while rows.len() <= ROWS_PER_STEP
            && let Some((key, row)) = walk.next_row().await?
        {
            rows.push((StoredVersion::decode(&key, &row), key));
        }
        let jobs = rows.iter().take(ROWS_PER_STEP).flat_map(|(row, _)| row);
        let jobs: Vec<_> = jobs.map(|version| self.examine(version)).collect();
        let mut needs = stream::iter(jobs).buffered(CONCURRENT_ROWS);
        for (index, (row, key)) in rows.iter().enumerate() {
            if index == ROWS_PER_STEP || writes.bytes() >= BYTES_PER_STEP {
                return Ok(Some(key.to_string()));
            }
            let path = ObjectPath::of_row(key);
            let version = match row {
                Ok(row) => &row.value,
                Err(error) => {
                    tracing::warn!("S3: cannot replicate {path}: {error}");
                    Counts { dropped: 1, ..Counts::default() }.record(writes, &replication.target);
                    continue;
                }
            };
            match needs.next().await.transpose()? {
                None | Some(Need::Nothing) => {}
                Some(Need::Copy) => enqueue(store, writes, replication, path, version).await?,
                Some(Need::Comparison) => {
                    enqueue_comparison(store, writes, replication, path).await?
                }
                Some(Need::ReadAccess) => scans.unreadable += 1,
            }
        }
        Ok((table == Table::Objects).then(|| Table::Versions.prefix()))
    }

    async fn examine(&self, row: &StoredVersion) -> Result<Need> {
        let Self { store, replication, destination, .. } = *self;
        let key = ReplicatedKey { store, replication, path: ObjectPath::of_row(&row.key) };
        if !replication.covers(key.path.key, &row.value) || !key.is_newest(row).await? {
            return Ok(if key.is_pending(row) { Need::Copy } else { Need::Nothing });
        }
        if self.is_destination_down.load(Ordering::Relaxed) {
            return Ok(Need::Comparison);
        }
        Ok(match reconcile(key, row, destination).await {
            Ok(Outcome::Settled) => Need::Nothing,
            Ok(Outcome::Pending) => Need::Copy,
            Ok(Outcome::Unreadable) => Need::ReadAccess,
            Ok(Outcome::Changed) => Need::Comparison,
            Err(error) => {
                self.is_destination_down.fetch_or(!error.is_rejection, Ordering::Relaxed);
                Need::Comparison
            }
        })
    }
}
