//! When each volume's reports began to disagree with this master's state: by a contradiction, or
//! because a running member lacks the volume.
//!
//! A leader can have a successor for up to an election timeout before it notices, and on a slow
//! disk it can apply a change later than its followers. The volume servers then report changes that
//! it has missed. So a discrepancy counts only once this master is known to have been current when
//! it appeared.

use std::collections::{BTreeSet, HashMap};

use dulse_master_raft::cluster_log::ClusterLog;
use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
};
use parking_lot::Mutex;

use crate::volume_layout::{Layouts, VolumeStatus};

/// The moment at which a discrepancy appeared.
#[derive(Clone, Copy, Debug)]
struct Onset {
    time: BootTime,
    /// The index of the last entry that this master's Raft log had then.
    last_index: u64,
}

#[derive(Debug, Default)]
pub(crate) struct DiscrepancyBoard(Mutex<HashMap<VolumeId, Onset>>);

impl DiscrepancyBoard {
    /// Records the discrepancies of newly built layouts, and forgets those that have ended.
    pub(crate) fn observe(&self, layouts: &Layouts, log: &dyn ClusterLog, clock: &Clock) {
        let now = Onset { time: clock.boot(), last_index: log.last_index() };
        let mut onsets = self.0.lock();
        let with_onset = |volume| (volume, onsets.get(&volume).copied().unwrap_or(now));
        *onsets = discrepant_volumes(layouts).map(with_onset).collect();
    }

    /// Whether this master has applied all the entries that it had when the volume's discrepancy
    /// appeared, and a quorum has since confirmed it as the leader.
    pub(crate) fn is_confirmed(
        &self,
        volume: VolumeId,
        log: &dyn ClusterLog,
        clock: &Clock,
    ) -> bool {
        let onset = self.0.lock().get(&volume).copied();
        onset.is_some_and(|onset| {
            log.has_applied(onset.last_index) && log.was_confirmed_within(clock.since(onset.time))
        })
    }

    /// The volumes whose discrepancies may only mean that this master has missed a change.
    pub(crate) fn unconfirmed(
        &self,
        layouts: &Layouts,
        log: &dyn ClusterLog,
        clock: &Clock,
    ) -> BTreeSet<VolumeId> {
        discrepant_volumes(layouts)
            .filter(|volume| !self.is_confirmed(*volume, log, clock))
            .collect()
    }
}

fn discrepant_volumes(layouts: &Layouts) -> impl Iterator<Item = VolumeId> {
    let missing = layouts.volumes.iter().filter(|(_, it)| it.status == VolumeStatus::NotThere);
    let contradicted = layouts.contradictions.iter().map(|found| found.volume);
    contradicted.chain(missing.map(|(volume, _)| *volume))
}
