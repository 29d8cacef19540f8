//! Defects that tests switch on, to show that the simulation finds them.
//!
//! Each defect is behind `cfg(test)`, or behind `cfg(debug_assertions)` if another crate's test needs it, so a
//! release build contains none.

use std::cell::Cell;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// A commit whose reply was lost is sent again.
    ResendUnknownCommits,
    /// A commit is not conditional on the noncurrent versions that it only read.
    IncompleteConditions,
    /// A lifecycle filter for a tag without a value matches objects without the tag.
    EmptyTagMatchesAbsentTag,
    /// A commit does not require its needles' fid batch to be still open.
    NoBatchFence,
    /// The correction of a usage counter is not conditional on the bucket's row.
    UnfencedRecount,
    /// A rebuild moves an outdated catalog's garbage into quarantine, from which the next rebuild
    /// restores it.
    RestorableGarbage,
    /// An upload that its commit rejects keeps all its needles, so a rebuild could restore it.
    RejectedUploadStaysWhole,
    /// A database keeps no copy of the masters' lineage, so it also serves a clone of them.
    DatabaseAdmitsClones,
    /// A rollback of the volumes, alone or together with the masters, goes undetected.
    OnlyCatalogsRollBack,
    /// A change that protects data from deletion is acknowledged before it is anchored against a
    /// rollback.
    AcknowledgeBeforeAnchor,
    /// A bulk deletion trusts its anchor, although a rollback may have undone its commits before.
    AnchorWithoutReadBack,
    /// Events are queued by a second commit, after the commit of their change.
    SeparateEnqueue,
    /// A commit is not conditional on the slot row from which it took its event's sequence number.
    NoSlotCondition,
    /// Events are sent although the database's standby may lack their commits.
    UnconfirmedPage,
    /// The acknowledgement of delivered events is not conditional on the queue entries that it
    /// deletes.
    UnconditionalAcknowledgement,
    /// Replication sends versions in the order of their queue entries, instead of oldest first.
    VersionsInQueueOrder,
    /// A key whose last version is permanently deleted gets no delete marker at the replication
    /// destination.
    PurgedKeyStaysVisible,
    /// A rebuild neither queues the versions that it restores for replication, nor starts a
    /// replication scan.
    RebuildBypassesReplication,
}

thread_local! {
    static ACTIVE: Cell<Option<Flaw>> = const { Cell::new(None) };
}

impl Flaw {
    /// Switches this defect on for the rest of the calling thread's life.
    pub fn activate(self) {
        ACTIVE.set(Some(self));
    }

    pub fn is_active(self) -> bool {
        ACTIVE.get() == Some(self)
    }
}
