//! Compares the newest version of each replicated key with the current one at the destination.

use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::{copier::CopyError, remote_bucket::RemoteBucket};
use crate::{
    metadata::{
        buckets,
        events::targets,
        history::StoredVersion,
        keys::{ObjectPath, Table},
        replication::{progress::ReplicatedKey, rules::Replication},
        rows::{Object, ReplicationStatus},
        store::Store,
    },
    remote::description::Difference,
};

const CONCURRENT_KEYS: usize = 32;
/// Rows that are held in memory.
const CHUNK_ROWS: usize = 400;

/// How many keys of a replicated bucket are in each state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct ReplicationReport {
    /// The destination has their current version, or has none if they are deleted.
    pub equal: u64,
    /// They await replication, or changed during the check.
    pub pending: u64,
    /// They differ, and were left so.
    pub different: u64,
    /// They differed, and were queued again.
    pub requeued: u64,
}

enum Verdict {
    NotReplicated,
    Equal,
    Pending,
    Different(String),
    Requeued(String),
}

struct Mismatch {
    cause: String,
    /// The destination's version id, if only its tags or locks are wrong.
    editable: Option<String>,
}

struct Check<'a> {
    store: &'a Store,
    replication: &'a Replication,
    bucket: RemoteBucket,
    repairs: bool,
}

/// Tells `on_difference` each key that differs, and how.
pub(crate) async fn run(
    store: &Store,
    name: &str,
    repairs: bool,
    mut on_difference: impl FnMut(&str, &str),
) -> Result<ReplicationReport, CopyError> {
    let absent = || CopyError("it has no replication configuration".to_owned());
    let replication = &*buckets::find(store, name).await?.replication.ok_or_else(absent)?;
    let target = targets::find(&mut store.begin(), &replication.target).await?.value;
    let bucket = RemoteBucket::open(store, &replication.target, &target)?;
    bucket.verify(store).await?;
    let check = Check { store, replication, bucket, repairs };
    let mut report = ReplicationReport::default();
    for table in [Table::Objects, Table::Versions] {
        let mut walk = store.walk(table.in_bucket(name));
        while let rows @ [_, ..] = walk.take::<Object>(CHUNK_ROWS).await?.as_slice() {
            let rows = rows.iter().filter(|row| table == Table::Objects || row.value.is_marker);
            let jobs: Vec<_> = rows.map(|row| check.examine(row)).collect();
            let mut results = stream::iter(jobs).buffered(CONCURRENT_KEYS);
            while let Some((key, verdict)) = results.next().await.transpose()? {
                if let Verdict::Different(cause) | Verdict::Requeued(cause) = &verdict {
                    on_difference(key, cause);
                }
                match verdict {
                    Verdict::NotReplicated => {}
                    Verdict::Equal => report.equal += 1,
                    Verdict::Pending => report.pending += 1,
                    Verdict::Different(_) => report.different += 1,
                    Verdict::Requeued(_) => report.requeued += 1,
                }
            }
        }
    }
    Ok(report)
}

impl Check<'_> {
    async fn examine<'a>(&self, row: &'a StoredVersion) -> Result<(&'a str, Verdict), CopyError> {
        let path = ObjectPath::of_row(&row.key);
        let key = ReplicatedKey { store: self.store, replication: self.replication, path };
        match self.judge(key, row).await {
            Ok(verdict) => Ok((path.key, verdict)),
            Err(CopyError(cause)) => Err(CopyError(format!("{path}: {cause}"))),
        }
    }

    async fn judge(
        &self,
        key: ReplicatedKey<'_>,
        row: &StoredVersion,
    ) -> Result<Verdict, CopyError> {
        let version = &row.value;
        if self.replication.rule_of(key.path.key, version).is_none()
            || (version.is_marker && key.newest().await?.is_none_or(|it| it.key != row.key))
        {
            return Ok(Verdict::NotReplicated);
        }
        match (self.replication.status(key.path.key, version), version.is_marker) {
            (None, _) | (Some(ReplicationStatus::Skipped), true) => {
                return Ok(Verdict::NotReplicated);
            }
            (Some(ReplicationStatus::Pending), _) => return Ok(Verdict::Pending),
            (Some(ReplicationStatus::Failed), _) => {
                return Ok(Verdict::Different("SSE-C objects cannot be copied".to_owned()));
            }
            (Some(ReplicationStatus::Completed | ReplicationStatus::Skipped), _) => {}
        }
        let Some(Mismatch { cause, editable }) = self.compare(key.path.key, version).await? else {
            return Ok(Verdict::Equal);
        };
        if key.newest().await?.as_ref() != Some(row) {
            return Ok(Verdict::Pending);
        }
        Ok(match self.repairs && key.requeue(row, editable.as_deref()).await? {
            true => Verdict::Requeued(cause),
            false => Verdict::Different(cause),
        })
    }

    async fn compare(&self, key: &str, version: &Object) -> Result<Option<Mismatch>, CopyError> {
        let resend = |cause: &str| Ok(Some(Mismatch { cause: cause.to_owned(), editable: None }));
        let replica = match (self.bucket.find(key, None).await?, version.is_marker) {
            (None, true) => return Ok(None),
            (None, false) => return resend("missing at the destination"),
            (Some(_), true) => return resend("not deleted at the destination"),
            (Some(replica), false) => replica,
        };
        let is_recorded = self.replication.copy_of(version) == Some(&replica.version_id);
        // No ETag shows whether these have the same bytes.
        if !is_recorded && (version.encryption.is_some() || replica.description.is_encrypted) {
            return resend("another version is current at the destination");
        }
        let differences = replica.differences(version, self.store.now().await?.latest_ms());
        let is_editable = differences.iter().all(|difference| {
            matches!(difference, Difference::Tags | Difference::Retention | Difference::LegalHold)
        });
        let aspects: Vec<_> = differences.iter().map(Difference::to_string).collect();
        Ok((!aspects.is_empty()).then(|| Mismatch {
            cause: format!("differs in {}", aspects.join(", ")),
            editable: (is_recorded && is_editable).then_some(replica.version_id),
        }))
    }
}
