//! Holds the reported commit positions that the volumes' marks do not cover yet. Followers keep
//! them too, in case they are elected. Take this lock after that of the cluster state.

use std::collections::BTreeMap;

use dulse_master_raft::cluster_state::{ClusterState, marks::Marks};
use dulse_shared::{clock::BootTime, id::VolumeId, wire::marks::CommitReport};
use parking_lot::Mutex;

/// For each volume, the latest reported commit position, and the time since which the volume's mark
/// has lagged behind.
#[derive(Debug, Default)]
pub struct CommitBoard(Mutex<BTreeMap<VolumeId, (CommitReport, BootTime)>>);

impl CommitBoard {
    pub(crate) fn note(
        &self,
        state: &ClusterState,
        marks: &Marks,
        reports: &[CommitReport],
        now: BootTime,
    ) {
        let mut pending = self.0.lock();
        for report in reports.iter().filter(|report| may_raise(state, marks, report)) {
            let (known, _) = pending.entry(report.volume).or_insert((*report, now));
            if known.epoch != report.epoch || known.position.tip < report.position.tip {
                *known = *report;
            }
        }
    }

    /// Returns the reports that would raise a volume's mark now, longest waiting first. Discards
    /// obsolete reports.
    pub(crate) fn due(&self, state: &ClusterState, marks: &Marks) -> Vec<CommitReport> {
        let mut pending = self.0.lock();
        pending.retain(|_, (report, _)| may_raise(state, marks, report));
        let is_current = |report: &CommitReport| {
            state.volume(report.volume).is_some_and(|it| it.epoch == report.epoch)
        };
        let mut due: Vec<_> = pending.values().filter(|(report, _)| is_current(report)).collect();
        due.sort_by_key(|(_, since)| *since);
        due.into_iter().map(|(report, _)| *report).collect()
    }

    /// Sends these volumes to the back of the queue, because their marks were raised.
    pub(crate) fn note_raised(&self, reports: &[CommitReport], now: BootTime) {
        let mut pending = self.0.lock();
        for report in reports {
            pending.entry(report.volume).and_modify(|(_, since)| *since = now);
        }
    }

    pub(crate) fn latest(&self, id: VolumeId) -> Option<CommitReport> {
        self.0.lock().get(&id).map(|(report, _)| *report)
    }
}

/// Whether `report` can raise its volume's mark, now or later. A follower may not have applied the
/// report's epoch yet.
fn may_raise(state: &ClusterState, marks: &Marks, report: &CommitReport) -> bool {
    let config = state.volume(report.volume);
    config.is_some_and(|config| report.raises(&marks.of(config.id), config.epoch.max(report.epoch)))
}
