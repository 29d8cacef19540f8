//! Adds the masters that `--peers` lists to a running cluster, and reports those that are missing.
//!
//! [`super::admission`] decides. Each round of discovery takes one short step, so a new leader
//! continues where its predecessor stopped. The finding about missing masters depends only on the
//! flags and the membership, so it is present from the start of the process. Only its stated cause
//! comes from the last round.

use std::{collections::BTreeSet, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    shell::ShellCommand,
    wire::FindingCode,
};
use parking_lot::Mutex;

use super::{
    admission::{AdmissionPlan, CurrentCluster, Obstacle, missing, plan},
    founding::{Responses, list},
    hello::{Introduction, MasterState},
};
use crate::{
    finding::Finding,
    raft::{node::Raft, type_config::Membership},
};

/// How long an empty master counts as waiting to join after it last introduced itself. It does so
/// several times a second, or every two seconds if a peer is unreachable.
const REMEMBER_APPLICANT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(in crate::raft) struct JoinState {
    /// The decision of the last discovery round.
    plan: Mutex<Option<AdmissionPlan>>,
    /// The last empty master that introduced itself although this master's `--peers` omits it, and
    /// when it did so.
    applicant: Mutex<Option<(Introduction, BootTime)>>,
}

/// Plans the addition of masters from one round of responses, and takes the next step if this
/// master leads. Returns whether more masters are still expected.
pub(super) async fn advance(raft: &Raft, me: &Introduction, responses: &Responses) -> bool {
    let current = CurrentCluster {
        cluster: raft.applied.read(|state| state.cluster),
        level: raft.applied.feature_level(),
        membership: raft.status.membership(),
        removed: raft.applied.desired().removed_masters.clone(),
    };
    let next = plan(me, &current, responses);
    let previous = raft.joining.plan.lock().replace(next.clone());
    let is_leader = raft.status.confirmed_term().is_some();
    let stepped = match &next {
        AdmissionPlan::Complete => return false,
        AdmissionPlan::Undecided => Ok(()),
        _ if !is_leader => Ok(()),
        AdmissionPlan::Blocked(obstacle) => {
            if previous.as_ref() != Some(&next) {
                tracing::warn!("cannot add the masters that --peers lists: {obstacle}");
            }
            Ok(())
        }
        AdmissionPlan::AddLearners(newcomers) => raft.members.set_learners(newcomers).await,
        AdmissionPlan::Promote => raft.members.promote_learners().await.map(drop),
    };
    if let Err(problem) = stepped {
        tracing::warn!("cannot add the masters that --peers lists, will retry: {problem}");
    }
    true
}

/// Remembers a master that introduced itself, if it is empty and this master's `--peers` omits it.
pub(in crate::raft) fn hear(raft: &Raft, other: &Introduction) {
    if other.state == MasterState::New && !raft.peers.given.contains(&other.address.address) {
        *raft.joining.applicant.lock() = Some((other.clone(), Clock::default().boot()));
    }
}

/// Returns a finding, with the cause, if the cluster has fewer voters than `--peers` asks for.
pub(in crate::raft) fn finding(raft: &Raft) -> Option<Finding> {
    if !raft.applied.has_cluster_id() {
        return None;
    }
    let message = missing_from_list(raft).or_else(|| unlisted_applicant(raft))?;
    let in_progress = matches!(
        *raft.joining.plan.lock(),
        Some(
            AdmissionPlan::AddLearners(_)
                | AdmissionPlan::Promote
                | AdmissionPlan::Blocked(Obstacle::Rejoining(_))
        )
    );
    Some(Finding { in_progress, ..Finding::new(FindingCode::MastersMissing, message) })
}

fn missing_from_list(raft: &Raft) -> Option<String> {
    let listed = raft.peers.listed();
    let voters = settled_voters(raft);
    let missing = missing(&listed, &voters, &raft.applied.desired().removed_masters);
    let cause = match &*raft.joining.plan.lock() {
        Some(AdmissionPlan::Undecided) if voters.len() > 1 => return None,
        // A removed master was started again, although it is not expected to join.
        Some(AdmissionPlan::Blocked(removed @ Obstacle::Removed(_)))
            if voters.len() < listed.len() =>
        {
            removed.to_string()
        }
        _ if missing.is_empty() => return None,
        Some(AdmissionPlan::Blocked(obstacle)) => obstacle.to_string(),
        _ => format!("waiting for {} to join; do not stop a master yet", missing.join(" and ")),
    };
    Some(format!(
        "--peers lists {} masters, but the cluster has {}: {cause}",
        listed.len(),
        voters.len()
    ))
}

/// Returns a message if a new master is waiting to join this single master, which was not restarted
/// with `--peers`.
fn unlisted_applicant(raft: &Raft) -> Option<String> {
    let (applicant, heard) = raft.joining.applicant.lock().clone()?;
    let is_waiting = Clock::default().since(heard) < REMEMBER_APPLICANT;
    (is_waiting && raft.status.is_sole_voter()).then(|| {
        let new = &applicant.address.address;
        let here = &raft.status.address;
        format!(
            "the cluster has a single master, and {new} is waiting to join it: restart {here} with \
             --peers {}, or run `{}`",
            list(&applicant.peers),
            ShellCommand::new("dulse cluster masters add").arg(new.to_string())
        )
    })
}

/// Returns the addresses of the voters that no unfinished membership change affects. Until a change
/// is committed, the loss of an old voter can still stop the cluster.
fn settled_voters(raft: &Raft) -> BTreeSet<String> {
    let memberships = [raft.status.membership(), raft.applied.membership().membership().clone()];
    let addresses = |membership: &Membership| -> Vec<BTreeSet<String>> {
        let address = |node| {
            if node == raft.status.id {
                Some(raft.status.address.to_string())
            } else {
                Some(membership.get_node(&node)?.address.to_string())
            }
        };
        let configs = membership.get_joint_config().iter();
        configs.map(|voters| voters.iter().copied().filter_map(address).collect()).collect()
    };
    memberships.iter().flat_map(addresses).reduce(|all, one| &all & &one).unwrap_or_default()
}
