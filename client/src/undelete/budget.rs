//! Decides whether the disks have the space for a file. Pure.
//!
//! The writes must leave twice the reserve, and must not purge a saved file that is still needed.

use std::collections::{BTreeMap, HashMap};

use dulse_shared::{id::Ts, wire::undelete::DiskSpace};

use super::{
    history::{Findings, ServerNumber},
    plan::FilePlan,
};

/// More than the bytes that a record and its index row take beside the body.
const FRAME_BYTES: u64 = 64;

/// A server's file system.
type Disk = (ServerNumber, u64);

#[derive(Default)]
pub(super) struct Budget {
    /// For each saved file, the number of versions in it that are yet to be written.
    needed: HashMap<(ServerNumber, Ts), u64>,
    left_bytes: BTreeMap<Disk, u64>,
}

impl Budget {
    pub(super) fn new(plans: &[FilePlan<'_>]) -> Self {
        let mut budget = Self::default();
        for saved_file in plans.iter().flat_map(saved_files) {
            *budget.needed.entry(saved_file).or_default() += 1;
        }
        budget
    }

    /// Takes a new measurement of a server's disks.
    pub(super) fn measure(&mut self, server: ServerNumber, disks: Vec<DiskSpace>) {
        for DiskSpace { device, available_bytes, reserve_bytes, saved_files, .. } in disks {
            let times = saved_files.iter().map(|(at, _)| *at);
            let oldest_needed = times.filter(|at| self.needed.contains_key(&(server, *at))).min();
            // Saved files are purged oldest first.
            let kept =
                saved_files.iter().filter(|(at, _)| oldest_needed.is_some_and(|it| *at >= it));
            let kept_bytes: u64 = kept.map(|(_, bytes)| bytes).sum();
            let must_leave = reserve_bytes + kept_bytes.max(reserve_bytes);
            self.left_bytes.insert((server, device), available_bytes.saturating_sub(must_leave));
        }
    }

    /// Takes the space for a file on every replica, or returns a server that lacks it. A server that
    /// could not be measured has none.
    pub(super) fn take(
        &mut self,
        findings: &Findings,
        plan: &FilePlan<'_>,
    ) -> Result<(), ServerNumber> {
        let mut wanted: BTreeMap<Disk, u64> = BTreeMap::new();
        for ended in plan.versions() {
            let members = findings.members.get(&ended.version.needle.fid.volume);
            for (server, member) in members.into_iter().flatten() {
                *wanted.entry((*server, member.device)).or_default() +=
                    u64::from(ended.version.body_bytes) + FRAME_BYTES;
            }
        }
        let left = |disk| self.left_bytes.get(disk).copied().unwrap_or_default();
        if let Some(((server, _), _)) = wanted.iter().find(|(disk, bytes)| left(*disk) < **bytes) {
            return Err(*server);
        }
        for (disk, bytes) in wanted {
            self.left_bytes.entry(disk).and_modify(|left| *left -= bytes);
        }
        Ok(())
    }

    /// Notes that a file is back, and no longer needs its saved files.
    pub(super) fn release(&mut self, plan: &FilePlan<'_>) {
        for saved_file in saved_files(plan) {
            if let Some(count) = self.needed.remove(&saved_file).filter(|count| *count > 1) {
                self.needed.insert(saved_file, count - 1);
            }
        }
    }
}

pub(super) fn saved_files(plan: &FilePlan<'_>) -> impl Iterator<Item = (ServerNumber, Ts)> {
    let copies = plan.versions().flat_map(|ended| &ended.copies);
    copies.filter_map(|(server, place)| Some((*server, place.saved_at?)))
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::undelete::SearchLine;

    use super::*;
    use crate::undelete::{
        plan::{Selection, plan},
        testing::{BODY_BYTES, ended, fid, found, version},
    };

    const FILE_BYTES: u64 = BODY_BYTES as u64 + FRAME_BYTES;
    const RESERVE_BYTES: u64 = 500;

    /// Three deleted files, in the saved files of the times 101 to 103.
    fn findings() -> Findings {
        let member = SearchLine::Member {
            volume: fid(1).volume,
            device: 7,
            problem: None,
            newest_stamp: Ts(9),
        };
        let saved =
            (1..=3).map(|key| ended(version(key, 1, 1), 9, false, Some(100 + u64::from(key))));
        found(saved.chain([member]))
    }

    fn plans(findings: &Findings) -> Vec<FilePlan<'_>> {
        (1..=3).map(|key| plan(findings, fid(key), Selection::Last).unwrap()).collect()
    }

    fn disk(available_bytes: u64, saved_bytes: u64) -> Vec<DiskSpace> {
        let saved_files = (101..=103).map(|at| (Ts(at), saved_bytes)).collect();
        vec![DiskSpace {
            device: 7,
            available_bytes,
            reserve_bytes: RESERVE_BYTES,
            spare_bytes: 0,
            saved_files,
        }]
    }

    #[test]
    fn the_writes_leave_twice_the_reserve() {
        let findings = findings();
        let plans = plans(&findings);
        let mut budget = Budget::new(&plans);
        assert_eq!(budget.take(&findings, &plans[0]), Err(0), "an unmeasured server has no space");
        budget.measure(0, disk(2 * RESERVE_BYTES + 3 * FILE_BYTES - 1, 1));
        assert_eq!(
            Vec::from_iter(plans.iter().map(|plan| budget.take(&findings, plan))),
            [Ok(()), Ok(()), Err(0)]
        );
    }

    #[test]
    fn the_space_of_a_saved_file_is_used_only_once_it_and_all_older_ones_are_done_with() {
        let findings = findings();
        let plans = plans(&findings);
        let mut budget = Budget::new(&plans);
        let mut fits_after = |released: usize| {
            budget.release(&plans[released]);
            budget.measure(0, disk(RESERVE_BYTES + 3 * FILE_BYTES, FILE_BYTES));
            budget.take(&findings, &plans[2]).is_ok()
        };
        assert_eq!([fits_after(1), fits_after(0)], [false, true]);
    }
}
