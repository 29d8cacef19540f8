//! Adds the masters that `--peers` lists to a running cluster, and reports those that are missing.
//!
//! [`super::admission`] decides. Each round of discovery takes one short step, so a new leader continues
//! where its predecessor stopped. The finding follows from the flags and the membership alone, and only its
//! cause from the last round: it is therefore present from the start of the process.

use std::{collections::BTreeSet, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    wire::FindingCode,
};
use parking_lot::Mutex;

use super::{
    admission::{Current, Obstacle, Plan, missing, plan},
    founding::{Responses, list},
    hello::{Introduction, MasterState},
    node::Raft,
    type_config::Membership,
};
use crate::finding::Finding;

/// An empty master introduces itself several times a second, or every two if a peer is silent.
const REMEMBER_APPLICANT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Joining {
    /// What the last round decided.
    plan: Mutex<Option<Plan>>,
    /// The last empty master that lists this one but is not in its list, and when it said so.
    applicant: Mutex<Option<(Introduction, BootTime)>>,
}

/// Decides on one round of responses, and takes the step if this master leads. Returns whether
/// masters are still expected.
pub(super) async fn advance(raft: &Raft, me: &Introduction, responses: &Responses) -> bool {
    let current = Current {
        cluster: raft.applied.read(|state| state.cluster),
        level: raft.applied.feature_level(),
        membership: raft.status.membership(),
        removed: raft.applied.desired().removed_masters.clone(),
    };
    let next = plan(me, &current, responses);
    let previous = raft.joining.plan.lock().replace(next.clone());
    let is_leader = raft.status.confirmed_term().is_some();
    let stepped = match &next {
        Plan::Complete => return false,
        Plan::Undecided => Ok(()),
        _ if !is_leader => Ok(()),
        Plan::Blocked(obstacle) => {
            if previous.as_ref() != Some(&next) {
                tracing::warn!("cannot add the masters that --peers lists: {obstacle}");
            }
            Ok(())
        }
        Plan::AddLearners(newcomers) => raft.members.set_learners(newcomers).await,
        Plan::Promote => raft.members.promote_learners().await.map(drop),
    };
    if let Err(problem) = stepped {
        tracing::warn!("cannot add the masters that --peers lists, will retry: {problem}");
    }
    true
}

/// Notes a master that introduced itself, if it waits for a cluster that does not expect it.
pub(super) fn hear(raft: &Raft, other: &Introduction) {
    if other.state == MasterState::New && !raft.peers.given.contains(&other.address.address) {
        *raft.joining.applicant.lock() = Some((other.clone(), Clock::default().boot()));
    }
}

/// That the cluster has fewer voters than its flags ask for, and why.
pub(super) fn finding(raft: &Raft) -> Option<Finding> {
    if !raft.applied.is_named() {
        return None;
    }
    let message = missing_from_list(raft).or_else(|| unlisted_applicant(raft))?;
    let in_progress =
        matches!(*raft.joining.plan.lock(), Some(Plan::AddLearners(_) | Plan::Promote));
    Some(Finding { in_progress, ..Finding::new(FindingCode::MastersMissing, message) })
}

fn missing_from_list(raft: &Raft) -> Option<String> {
    let listed = raft.peers.listed();
    let voters = settled_voters(raft);
    let missing = missing(&listed, &voters, &raft.applied.desired().removed_masters);
    let cause = match &*raft.joining.plan.lock() {
        Some(Plan::Undecided) if voters.len() > 1 => return None,
        // It was started again, although it is not expected.
        Some(Plan::Blocked(removed @ Obstacle::Removed(_))) if voters.len() < listed.len() => {
            removed.to_string()
        }
        _ if missing.is_empty() => return None,
        Some(Plan::Blocked(obstacle)) => obstacle.to_string(),
        _ => format!("waiting for {} to join; do not stop a master yet", missing.join(" and ")),
    };
    Some(format!(
        "--peers lists {} masters, but the cluster has {}: {cause}",
        listed.len(),
        voters.len()
    ))
}

/// New servers were started with `--peers`, but the first was not restarted with it.
fn unlisted_applicant(raft: &Raft) -> Option<String> {
    let (applicant, heard) = raft.joining.applicant.lock().clone()?;
    let is_waiting = Clock::default().since(heard) < REMEMBER_APPLICANT;
    (is_waiting && raft.status.is_sole_voter()).then(|| {
        let new = &applicant.address.address;
        let here = &raft.status.address;
        format!(
            "the cluster has a single master, and {new} is waiting to join it: restart {here} with \
             --peers {}, or run `dulse cluster masters add {new}`",
            list(&applicant.peers)
        )
    })
}

/// The addresses of the voters that no unfinished change concerns. Until a change is committed, the loss of
/// an old voter can still stop the cluster.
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
