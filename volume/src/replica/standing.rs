//! Whether a replica has its volume's *mark*, the last position that the masters know to be
//! acknowledged, and the one rule by which it may discard records.
//!
//! Failover assumes that every member of the last open epoch has all acknowledged writes. A disk
//! that was rolled back breaks that, so a replica that lacks the mark is *stale*, and takes part
//! only as the target of a repair.

use dulse_shared::{id::LogIndex, wire::marks::VolumeMark};
use serde::{Deserialize, Serialize};

use super::history::LogExtent;

/// The part of a `MarkState` that the sidecar stores: whether the replica was stale, and how far
/// its log is known to be committed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct StoredStanding {
    /// Whether the replica was stale when its repair began, and no epoch has made it a member
    /// since. A partial repair can reach the mark, and still lack the later writes.
    pub was_stale: bool,
    /// The index before which all records are known to be committed. Later ones may be too.
    pub committed: LogIndex,
}

/// What becomes of a replica's files when another log replaces them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Disposal {
    /// The files go to the trash, because no committed record is lost.
    Trash,
    /// The files are kept until an operator decides, because they may hold committed records that
    /// the other log lacks.
    SetAside,
}

/// What a replica knows to decide whether it is stale: its volume's mark and its own commit index.
/// Used from feature level 5 on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct MarkState {
    pub(super) stored: StoredStanding,
    /// The volume's last position known to be acknowledged. `None` until a master has sent it to
    /// this run of the server.
    pub(super) mark: Option<VolumeMark>,
}

impl MarkState {
    /// Records `mark`, unless a newer one is already known.
    pub(super) fn learn(&mut self, mark: VolumeMark) {
        let age = |known: VolumeMark| (known.epoch, known.mark.position.tip);
        if self.mark.is_none_or(|known| age(known) <= age(mark)) {
            self.mark = Some(mark);
        }
    }

    pub(super) fn is_missing_in(&self, log: &LogExtent) -> bool {
        self.mark.is_some_and(|known| !log.contains(known.mark.position))
    }

    /// Decides whether the records of `log` from `shared_end` on, which a current member lacks, may
    /// be discarded or must be set aside. Truncation, transfer and the removal of a surplus replica
    /// all ask this.
    ///
    /// No replica knows exactly what is committed. But each open epoch commits all earlier records,
    /// so an uncommitted tail lies in one epoch.
    pub(super) fn disposal(&self, log: &LogExtent, shared_end: LogIndex) -> Disposal {
        let tail = log.sole_epoch_from(shared_end).zip(self.mark);
        let is_uncommitted = shared_end >= self.stored.committed
            && tail.is_some_and(|(epoch, known)| epoch >= known.mark.reset);
        if shared_end >= log.end || is_uncommitted { Disposal::Trash } else { Disposal::SetAside }
    }
}
