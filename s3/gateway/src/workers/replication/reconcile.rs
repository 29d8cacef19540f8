//! Compares a key's newest version with the destination, and queues whatever makes both ends serve
//! the same object.
//!
//! It only reads from the destination, so the scan can call it while the sender works on the same
//! key.

use dulse_s3_store::metadata::{
    object::history::StoredVersion,
    replication::progress::ReplicatedKey,
    rows::ReplicationStatus::{Completed, Failed, Pending},
};

use super::{
    comparison::{Comparison, compare},
    destination::{CopyError, Destination},
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReconcileOutcome {
    /// The source and the destination agree, or will once the queue is empty.
    Settled,
    /// The destination has refused the version or an attribute before, and still lacks it.
    Incomplete,
    /// The version awaits a copy or an edit, and may have no queue entry.
    Pending,
    /// The version changed during the comparison.
    Changed,
    /// The target's access key may not read the destination.
    Unreadable,
}

pub(super) async fn reconcile(
    key: ReplicatedKey<'_>,
    newest: &StoredVersion,
    destination: &impl Destination,
) -> Result<ReconcileOutcome, CopyError> {
    let version = &newest.value;
    let is_pending = key.is_pending(newest);
    // A version without any replication state may be at the destination already, as after a
    // failback.
    if is_pending && (key.replication.has_state(version) || version.needs_customer_key()) {
        return Ok(ReconcileOutcome::Pending);
    }
    if version.needs_customer_key() {
        return Ok(ReconcileOutcome::Incomplete);
    }
    let found = destination.find(key.path.key, None).await?;
    let recorded = key.copy_of(newest);
    let now_ms = key.store.now().await?.latest_ms();
    let status = key.replication.status(key.path.key, version);
    let mut outcome = ReconcileOutcome::Settled;
    let is_unchanged = match compare(version, recorded, found, now_ms) {
        // If an older version already has a copy, equal bytes at the destination may be that copy.
        Comparison::Copy { version_id, gap } if !is_pending || key.unsent().await?.1.is_none() => {
            let is_reported = !gap.differences.is_empty() && status == Some(Failed);
            if is_reported {
                outcome = ReconcileOutcome::Incomplete;
            }
            let next = if !gap.edits.is_empty() {
                Pending
            } else if gap.differences.is_empty() {
                Completed
            } else if is_reported {
                Failed
            } else {
                Pending
            };
            (status, recorded) == (Some(next), Some(&*version_id))
                || key.set_state(newest, next, Some(&version_id)).await?
        }
        _ if is_pending => return Ok(ReconcileOutcome::Pending),
        Comparison::Stale(_) => key.set_state(newest, Pending, None).await?,
        Comparison::Unknown => return Ok(ReconcileOutcome::Unreadable),
        Comparison::Copy { .. } | Comparison::Deleted => true,
    };
    Ok(if is_unchanged { outcome } else { ReconcileOutcome::Changed })
}
