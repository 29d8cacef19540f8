//! Defects that tests switch on, to show that the simulation finds them.
//!
//! Each defect is behind `cfg(test)`, or behind `cfg(debug_assertions)` if another crate's test needs it, so a
//! release build contains none.

use std::cell::Cell;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// A commit whose reply was lost is sent again.
    ResendUnknownCommits,
    /// A commit does not depend on the noncurrent versions that it only read.
    IncompleteConditions,
    /// A lifecycle filter for a tag without a value matches objects without the tag.
    EmptyTagMatchesAbsentTag,
    /// A commit does not depend on its needles' batch.
    NoBatchFence,
    /// The correction of a usage counter does not depend on the bucket's row.
    UnfencedRecount,
    /// A rebuild moves an outdated catalog's garbage among the needles that the next one restores.
    RestorableGarbage,
    /// Only the catalog knows that an upload was rejected by its commit.
    RejectedUploadStaysWhole,
    /// A database keeps no copy of the masters' lineage, so it serves a clone of them too.
    DatabaseAdmitsClones,
    /// No store notices that the volumes were rolled back, alone or with the masters.
    OnlyCatalogsRollBack,
    /// A change that makes deletion less eager is acknowledged before another store knows of it.
    AcknowledgeBeforeAnchor,
    /// Events are queued by a second commit, after that of their change.
    SeparateEnqueue,
    /// A commit does not depend on the slot from which it took its sequence number.
    NoSlotCondition,
    /// Events are sent although the database's standby may lack their commits.
    UnconfirmedPage,
    /// An acknowledgement does not depend on the entries that it deletes.
    UnconditionalAcknowledgement,
    /// Replication sends versions in the order of their entries, whatever their age.
    VersionsInQueueOrder,
    /// A key whose last version is deleted for good gets no delete marker at the destination.
    PurgedKeyStaysVisible,
    /// A rebuild neither queues the versions that it restores, nor starts a scan.
    RebuildBypassesReplication,
}

thread_local! {
    static ACTIVE: Cell<Option<Flaw>> = const { Cell::new(None) };
}

impl Flaw {
    /// For the rest of the calling thread's life.
    pub fn activate(self) {
        ACTIVE.set(Some(self));
    }

    pub fn is_active(self) -> bool {
        ACTIVE.get() == Some(self)
    }
}
