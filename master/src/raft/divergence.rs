//! Stops a master whose history has diverged from its leader's.
//!
//! A voter that starts on an older copy of its directory can elect a leader that lacks committed entries. Raft
//! assumes that this never happens, so openraft would accept that leader's log on top of what this master has
//! applied, and the two states would differ for good.

use dulse_shared::wire::{Code, Problem};

use super::{
    node::Raft,
    type_config::{LogId, Vote},
};

/// Checks a request of the `leader`, which names these entries of its log.
pub(super) fn check(
    raft: &Raft,
    leader: &Vote,
    mut entries: impl Iterator<Item = LogId>,
) -> Result<(), Problem> {
    let (Some(own), committed) = raft.log.vote_and_committed() else { return Ok(()) };
    // A deposed leader may lack committed entries, and the core refuses it.
    let is_current = leader.leader_id.term >= own.leader_id.term;
    let has_diverged = match is_rival(&own, leader) {
        // Both sides see a rival. The one that has a quorum continues.
        true => raft.status.leader().is_none(),
        false => is_current && committed.is_some_and(|ours| entries.any(|it| excludes(it, ours))),
    };
    if !has_diverged {
        return Ok(());
    }
    let reason = format!(
        "{} has diverged from the leader, which lacks changes that were committed here: some master was \
         started on an older copy of its directory, and has voted. {}",
        raft.path.display(),
        raft.how_to_rejoin()
    );
    raft.sole_voter.stop(reason.clone());
    Err(Problem::new(Code::Conflict, reason))
}

/// Whether two masters were elected in one term.
fn is_rival(one: &Vote, other: &Vote) -> bool {
    one.committed
        && other.committed
        && one.leader_id.term == other.leader_id.term
        && one.leader_id != other.leader_id
}

/// Whether no log can have both entries. In one log, terms never fall as the index rises.
fn excludes(one: LogId, other: LogId) -> bool {
    one.cmp(&other) != one.index.cmp(&other.index)
}
