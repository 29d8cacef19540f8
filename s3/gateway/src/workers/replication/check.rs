//! Compares the newest version of each key with the current one at the destination, for an operator.

use dulse_s3_store::metadata::{
    bucket::buckets,
    events::targets,
    keys::{ObjectPath, Table},
    object::history::StoredVersion,
    replication::{progress::ReplicatedKey, rules::Replication},
    rows::{Object, ReplicationStatus},
    store::Store,
};
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::{
    comparison::{Comparison, compare, is_editable},
    destination::CopyError,
    listing_check::ListingCheck,
    remote_bucket::RemoteBucket,
};

const CONCURRENT_KEYS: usize = 32;
/// The number of rows that are read into memory at a time.
const CHUNK_ROWS: usize = 400;

/// How many keys of a replicated bucket are in each state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct ReplicationReport {
    /// The number of keys whose current version the destination has, or that are deleted at both
    /// ends.
    pub equal: u64,
    /// The number of keys that await replication, or that changed during the check.
    pub pending: u64,
    /// The number of keys that differ at the destination, and were not queued again.
    pub different: u64,
    /// The number of keys that differed at the destination, and were queued again.
    pub requeued: u64,
    /// The number of keys that were not compared, because no rule covers their newest version.
    pub not_replicated: u64,
    /// The number of keys that the destination has and the source has no version of. `None` if
    /// listing the destination is not permitted.
    pub only_at_destination: Option<u64>,
    /// The number of keys that the destination serves but omits from its listing.
    pub unlisted: u64,
}

enum Verdict {
    NotReplicated,
    Equal,
    Pending,
    Different(String),
    Requeued(String),
}

struct Check<'a> {
    store: &'a Store,
    replication: &'a Replication,
    bucket: &'a RemoteBucket,
    repairs: bool,
}

/// Compares a replicated bucket with its destination, and calls `on_difference` with each differing
/// key and a description. If `repairs` is set, differing keys are queued again.
pub async fn run(
    store: &Store,
    name: &str,
    repairs: bool,
    mut on_difference: impl FnMut(&str, &str),
) -> Result<ReplicationReport, CopyError> {
    let absent = || CopyError::new("it has no replication configuration");
    let replication = &*buckets::find(store, name).await?.replication.ok_or_else(absent)?;
    let target = targets::find(&mut store.begin(), &replication.target).await?.value;
    let bucket = &RemoteBucket::open(store, &replication.target, &target)?;
    bucket.verify(store).await?;
    let check = Check { store, replication, bucket, repairs };
    let mut report = ReplicationReport::default();
    for table in [Table::Objects, Table::Versions] {
        let mut walk = store.walk(table.in_bucket(name));
        while let rows @ [_, ..] = walk.take::<Object>(CHUNK_ROWS).await?.as_slice() {
            let jobs: Vec<_> = rows.iter().map(|row| check.examine(row)).collect();
            let mut results = stream::iter(jobs).buffered(CONCURRENT_KEYS);
            while let Some((key, verdict)) = results.next().await.transpose()? {
                if let Some(Verdict::Different(cause) | Verdict::Requeued(cause)) = &verdict {
                    on_difference(key, cause);
                }
                verdict.iter().for_each(|verdict| report.count(verdict));
            }
        }
    }
    let on_unlisted = |key: &str| {
        report.unlisted += 1;
        on_difference(
            key,
            "the destination serves it but does not list it, so an import would miss it",
        );
    };
    report.only_at_destination =
        ListingCheck { store, replication, bucket }.run(on_unlisted).await?;
    Ok(report)
}

impl ReplicationReport {
    fn count(&mut self, verdict: &Verdict) {
        match verdict {
            Verdict::NotReplicated => self.not_replicated += 1,
            Verdict::Equal => self.equal += 1,
            Verdict::Pending => self.pending += 1,
            Verdict::Different(_) => self.different += 1,
            Verdict::Requeued(_) => self.requeued += 1,
        }
    }
}

impl Check<'_> {
    /// Compares one row with the destination, and returns its object key and the verdict. The
    /// verdict is `None` unless the row is its key's newest.
    async fn examine<'a>(
        &self,
        row: &'a StoredVersion,
    ) -> Result<(&'a str, Option<Verdict>), CopyError> {
        let path = ObjectPath::of_row(&row.key);
        let key = ReplicatedKey { store: self.store, replication: self.replication, path };
        if !key.is_newest(row).await? {
            return Ok((path.key, None));
        }
        Ok((path.key, Some(self.judge(key, row).await.map_err(|error| error.about(path))?)))
    }

    async fn judge(
        &self,
        key: ReplicatedKey<'_>,
        row: &StoredVersion,
    ) -> Result<Verdict, CopyError> {
        let version = &row.value;
        if !self.replication.covers(key.path.key, version) {
            return Ok(Verdict::NotReplicated);
        }
        if key.is_pending(row) {
            return Ok(Verdict::Pending);
        }
        if version.needs_customer_key() {
            return Ok(Verdict::Different("SSE-C objects cannot be copied".to_owned()));
        }
        let found = self.bucket.find(key.path.key, None).await?;
        let now_ms = self.store.now().await?.latest_ms();
        let (cause, copy) = match compare(version, key.copy_of(row), found, now_ms) {
            Comparison::Unknown => {
                return Err(CopyError::new("403 Forbidden: the access key may not read it"));
            }
            Comparison::Deleted => return Ok(Verdict::Equal),
            Comparison::Copy { gap, .. } if gap.differences.is_empty() => {
                return Ok(Verdict::Equal);
            }
            Comparison::Copy { version_id, gap } => {
                let may_stay = gap.differences.iter().copied().all(is_editable);
                let status = self.replication.status(key.path.key, version);
                let note = if status == Some(ReplicationStatus::Failed) {
                    ", which the destination has refused"
                } else {
                    ""
                };
                (format!("{gap}{note}"), may_stay.then_some(version_id))
            }
            Comparison::Stale(cause) => (cause, None),
        };
        if key.newest().await?.as_ref() != Some(row) {
            return Ok(Verdict::Pending);
        }
        let requeue = key.set_state(row, ReplicationStatus::Pending, copy.as_deref());
        Ok(if self.repairs && requeue.await? {
            Verdict::Requeued(cause)
        } else {
            Verdict::Different(cause)
        })
    }
}
