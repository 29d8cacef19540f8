//! Queues the pending versions that a bucket had before its rules. The target's row holds the position.
//!
//! It reads the current versions first. One that becomes noncurrent meanwhile is thus still ahead of it.

use super::{configuration, queueing::enqueue, rules::Replication};
use crate::{
    error::Result,
    metadata::{
        codec::Stored,
        events::{queue::Counts, targets::Target},
        history::StoredVersion,
        keys::{ObjectPath, Table},
        restore,
        store::Store,
        transaction::Writes,
    },
};

/// The scan waits at this backlog, so that new versions queue behind no more than these.
const MAX_BACKLOG: u64 = 10_000;
const ROWS_PER_STEP: usize = 1_000;
/// With one more entry and the target's row, that fits a commit.
const BYTES_PER_STEP: usize = 48 << 10;

/// Queues the next versions in one commit. Returns whether another step can follow at once.
pub(crate) async fn step(store: &Store, name: &str) -> Result<bool> {
    let mut txn = store.begin();
    let Some(Stored { key, value: mut target, .. }) =
        txn.get::<Target>(Table::Targets.key(name)).await?
    else {
        return Ok(false);
    };
    let Some((endpoint, link)) = target.settings.endpoint.s3().zip(target.link.as_mut()) else {
        return Ok(false);
    };
    let Some(from) = link.scan.take() else { return Ok(false) };
    if restore::is_unfinished(&mut txn).await?
        || Counts::read(store, name).await?.backlog() >= MAX_BACKLOG
    {
        return Ok(false);
    }
    // New rules rewrite the target's row, on which this commit depends.
    let bucket = &endpoint.source_bucket;
    if let Some(replication) = configuration::find(store, bucket, name).await? {
        link.scan = queue_from(store, &mut txn.writes, &replication, bucket, from).await?;
    }
    txn.writes.put(key, &target)?;
    txn.commit().await?;
    Ok(true)
}

/// Returns where the next step begins.
async fn queue_from(
    store: &Store,
    writes: &mut Writes,
    replication: &Replication,
    bucket: &str,
    from: String,
) -> Result<Option<String>> {
    let table = if Table::Versions.contains(&from) { Table::Versions } else { Table::Objects };
    let (mut walk, mut rows) = (store.walk(table.in_bucket(bucket)).starting_at(from), 0);
    while let Some((key, row)) = walk.next_row().await? {
        if rows == ROWS_PER_STEP || writes.bytes() >= BYTES_PER_STEP {
            return Ok(Some(key.to_string()));
        }
        rows += 1;
        let path = ObjectPath::of_row(&key);
        match StoredVersion::decode(&key, &row) {
            Ok(version) if replication.is_pending(path.key, &version.value) => {
                enqueue(store, writes, replication, path, &version.value).await?;
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!("S3: cannot replicate {path}: {error}");
                Counts { dropped: 1, ..Counts::default() }.record(writes, &replication.target);
            }
        }
    }
    Ok((table == Table::Objects).then(|| Table::Versions.prefix()))
}
