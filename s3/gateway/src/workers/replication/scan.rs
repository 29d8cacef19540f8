//! The replication scan, which finds work that has no queue entry: versions that predate their
//! rule, and keys that differ at the destination. Its position is stored in the target's row.
//!
//! The scan reads current versions first, so a version that becomes noncurrent in the meantime is
//! still ahead of it.

use std::time::Duration;

use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        codec::{self, Stored},
        events::{
            queue::Counts,
            targets::{ReplicationLink, ScanResults, Target},
        },
        keys::{ObjectPath, Table},
        object::history::StoredVersion,
        recovery::restore,
        replication::{
            configuration,
            progress::ReplicatedKey,
            queueing::{COMPARISON, enqueue, enqueue_as},
            rules::Replication,
        },
        store::Store,
        transaction::Writes,
    },
};
use futures_util::{StreamExt, stream};

use super::{
    destination::Destination,
    reconcile::{ReconcileOutcome, reconcile},
};

/// The time from the end of one periodic replication scan to the start of the next.
pub const INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// The queue backlog at which the scan pauses, so that new versions never wait behind more entries
/// than this.
const MAX_BACKLOG: u64 = 10_000;
const ROWS_PER_STEP: usize = 1_000;
/// The size of the writes at which a scan step ends. With one more entry and the target's row, that
/// still fits in a commit.
const BYTES_PER_STEP: usize = 48 << 10;
const CONCURRENT_ROWS: usize = 32;

/// What the scan has to do about a row.
enum ScanAction {
    Nothing,
    Copy,
    Comparison,
    ReadAccess,
    Attention,
    /// The scan must wait for the destination, which is unavailable for this reason.
    Destination(String),
}

struct Step<'a, D> {
    store: &'a Store,
    replication: &'a Replication,
    destination: &'a D,
    /// Whether to queue versions that are already pending. If false, they are known to have queue
    /// entries, which may be stuck.
    queues_pending: bool,
}

/// The queue entries and counts that one scan step has produced.
struct ScanProgress {
    writes: Writes,
    scans: ScanResults,
    /// The destination's error, if that ended the step early.
    outage: Option<String>,
}

/// Examines the next rows of a target's replication scan. Returns whether another step should
/// follow immediately, which a periodic scan never asks for.
pub async fn step(store: &Store, name: &str, destination: &impl Destination) -> Result<bool> {
    let Some(target) = codec::get::<Target>(store.catalog(), Table::Targets.key(name)).await?
    else {
        return Ok(false);
    };
    let Some((endpoint, link)) =
        target.value.settings.endpoint.s3().zip(target.value.link.as_ref())
    else {
        return Ok(false);
    };
    let now_ms = store.now().await?.latest_ms();
    let scans = link.scans.unwrap_or_default();
    let (from, scans) = match link.scan.clone() {
        Some(from) => (from, scans),
        None if is_due(link, now_ms) => (
            Table::Objects.prefix(),
            ScanResults { ended_ms: scans.ended_ms, ..ScanResults::default() },
        ),
        None => return Ok(false),
    };
    let backlog = Counts::read(store, name).await?.backlog();
    let is_urgent = scans.ended_ms.is_none();
    if restore::is_unfinished(&mut store.begin()).await? || backlog >= MAX_BACKLOG {
        return Ok(false);
    }
    let mut progress = ScanProgress { writes: Writes::default(), scans, outage: None };
    let mut scan = None;
    if let Some(replication) = &configuration::find(store, &endpoint.source_bucket, name).await? {
        let step =
            Step { store, replication, destination, queues_pending: is_urgent || backlog == 0 };
        scan = step.run(&endpoint.source_bucket, from, &mut progress).await?;
    }
    let ScanProgress { writes, mut scans, outage } = progress;
    if scan.is_none() {
        scans.ended_ms = Some(store.now().await?.latest_ms());
    }
    commit(store, &target, ReplicationLink { scan, scans: Some(scans), ..*link }, writes).await?;
    outage.map_or(Ok(is_urgent), |cause| Err(Error::EventSetting(cause)))
}

/// Commits a scan step's `writes` and new position. Does nothing if the target has changed since it
/// was `read`, for example by new rules, apart from its last error.
async fn commit(
    store: &Store,
    read: &Stored<Target>,
    link: ReplicationLink,
    writes: Writes,
) -> Result<()> {
    let mut txn = store.begin();
    while let Some(Stored { key, value, .. }) = txn.get::<Target>(read.key.clone()).await?
        && value == (Target { last_error: value.last_error.clone(), ..read.value.clone() })
    {
        txn.writes = writes.clone();
        txn.writes.put(key, &Target { link: Some(link.clone()), ..value })?;
        if txn.commit().await? {
            break;
        }
    }
    Ok(())
}

fn is_due(link: &ReplicationLink, now_ms: u64) -> bool {
    let ended_ms = link.scans.and_then(|scans| scans.ended_ms);
    ended_ms.is_none_or(|ended_ms| Duration::from_millis(now_ms.abs_diff(ended_ms)) >= INTERVAL)
}

impl<D: Destination> Step<'_, D> {
    /// Examines the rows that start at `from`. Returns the key at which the next step begins, or
    /// `None` if the scan is complete.
    async fn run(
        &self,
        bucket: &str,
        from: String,
        progress: &mut ScanProgress,
    ) -> Result<Option<String>> {
        let ScanProgress { writes, scans, outage } = progress;
        let Self { store, replication, .. } = *self;
        let table = if Table::Versions.contains(&from) { Table::Versions } else { Table::Objects };
        let mut walk = store.walk(table.in_bucket(bucket)).starting_at(from);
        let mut rows = Vec::new();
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
                None | Some(ScanAction::Nothing) => {}
                Some(ScanAction::Copy) => {
                    enqueue(store, writes, replication, path, version).await?
                }
                Some(ScanAction::Comparison) => {
                    enqueue_as(store, writes, replication, path, version, COMPARISON).await?
                }
                Some(ScanAction::ReadAccess) => scans.unreadable += 1,
                Some(ScanAction::Attention) => scans.incomplete += 1,
                Some(ScanAction::Destination(cause)) => {
                    *outage = Some(cause);
                    return Ok(Some(key.to_string()));
                }
            }
        }
        Ok((table == Table::Objects).then(|| Table::Versions.prefix()))
    }

    async fn examine(&self, row: &StoredVersion) -> Result<ScanAction> {
        let Self { store, replication, destination, .. } = *self;
        let key = ReplicatedKey { store, replication, path: ObjectPath::of_row(&row.key) };
        let is_pending = key.is_pending(row);
        if is_pending && !self.queues_pending {
            return Ok(ScanAction::Nothing);
        }
        if !replication.covers(key.path.key, &row.value) || !key.is_newest(row).await? {
            return Ok(if is_pending { ScanAction::Copy } else { ScanAction::Nothing });
        }
        Ok(match reconcile(key, row, destination).await {
            Ok(ReconcileOutcome::Settled) => ScanAction::Nothing,
            Ok(ReconcileOutcome::Incomplete) => ScanAction::Attention,
            Ok(ReconcileOutcome::Pending) => ScanAction::Copy,
            Ok(ReconcileOutcome::Unreadable) => ScanAction::ReadAccess,
            Ok(ReconcileOutcome::Changed) => ScanAction::Comparison,
            // The sender reports the error, and retries.
            Err(error) if is_pending || error.is_rejection => ScanAction::Comparison,
            Err(_) => match destination.verify().await {
                Ok(()) => ScanAction::Comparison,
                Err(error) => ScanAction::Destination(error.cause),
            },
        })
    }
}
