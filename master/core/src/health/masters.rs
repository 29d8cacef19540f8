//! Findings about the masters that run, and how many more of them can fail.

use dulse_master_raft::finding::{Finding, Verdict};
use dulse_shared::wire::{FindingCode, MasterReport, MasterRole, status::is_silent};

use super::{Report, role::AssessorRole};

/// The number of log entries by which a master may lag without a finding.
const MAX_BEHIND: u64 = 1_000;

/// Adds the findings about masters, and returns how many more can be lost while a quorum remains.
pub(super) fn examine(
    report: &mut Report,
    masters: &[MasterReport],
    with_full_disks: &[String],
    vantage: &AssessorRole<'_>,
) -> usize {
    if let AssessorRole::Leaderless { why, .. } = vantage {
        report.find(FindingCode::NoLeader, *why);
        let sentence = "without a leader, this master shows only what it sees itself: it does not know the latest \
                        changes to volumes, whether uploads would fit, or how many more failures the data survives";
        report.find(FindingCode::StatusIncomplete, sentence);
    }
    let is_running = |master: &&MasterReport| {
        !with_full_disks.contains(&master.address) && is_reachable(master, vantage) != Some(false)
    };
    let others = masters.iter().filter(|master| !master.is_this_one);
    report.extend(others.filter(is_running).filter_map(catching_up));
    let voters = || masters.iter().filter(|master| master.role != MasterRole::Learner);
    if masters.len() == 2 && voters().count() == 2 {
        let sentence = "the cluster has two masters, so losing either stops uploads: start a third one \
                        empty, and run `dulse cluster masters add HOST:PORT`";
        report.add(Finding::new(FindingCode::MastersMissing, sentence).at_most(Verdict::Healthy));
    }
    let can_vote = voters().filter(|master| !with_full_disks.contains(&master.address));
    let reachable = can_vote.filter(|master| is_reachable(master, vantage) == Some(true)).count();
    match vantage {
        AssessorRole::Leaderless { .. } => 0,
        _ => reachable.saturating_sub(voters().count() / 2 + 1),
    }
}

/// The addresses of the masters that are known not to respond.
pub(super) fn unreachable(masters: &[MasterReport], vantage: &AssessorRole<'_>) -> Vec<String> {
    let silent = masters.iter().filter(|master| is_reachable(master, vantage) == Some(false));
    silent.map(|master| master.address.clone()).collect()
}

/// Whether `master` responds. `None` if it was not probed.
fn is_reachable(master: &MasterReport, vantage: &AssessorRole<'_>) -> Option<bool> {
    match vantage {
        _ if master.is_this_one => Some(true),
        AssessorRole::Leader { .. } => Some(!is_silent(master)),
        AssessorRole::Follower { reachable } | AssessorRole::Leaderless { reachable, .. } => {
            reachable
                .iter()
                .find(|(address, _)| *address == master.address)
                .map(|(_, responds)| *responds)
        }
    }
}

fn catching_up(master: &MasterReport) -> Option<Finding> {
    let MasterReport { address, entries_behind, .. } = master;
    if master.role == MasterRole::Learner {
        let sentence =
            format!("master {address} is joining and cannot vote yet: do not stop another master");
        return Some(Finding::new(FindingCode::MasterJoining, sentence));
    }
    let behind = entries_behind.filter(|behind| *behind > MAX_BEHIND)?;
    let sentence = format!(
        "master {address} is {behind} log entries behind the leader: do not stop another master until it \
         catches up"
    );
    Some(Finding::new(FindingCode::MasterBehind, sentence))
}
