//! Stops a master whose history has diverged from its leader's.
//!
//! A voter that starts on an older copy of its directory can elect a leader that lacks committed entries. Raft
//! assumes that this never happens, so openraft would accept that leader's log on top of what this master has
//! applied, and the two states would differ for good. After the next election the two logs may look alike, so a
//! marker file keeps the master stopped until an operator has chosen one history.

use std::path::Path;

use dulse_shared::{
    disk::{parent, replace_file},
    wire::{Code, Problem},
};

use crate::raft::{
    error::RaftStartError,
    node::Raft,
    type_config::{LogId, Vote},
};

/// The name of the empty file in the master's directory that marks the master as diverged.
const MARKER_FILE: &str = "diverged";
/// The message with which a diverged master stops. It names no command, because one master cannot
/// tell which history to keep, and it must be short enough for a finding.
const REASON: &str = "this master has diverged from the leader, because a master on an older copy of \
    its directory has voted: keep all masters' directories, and choose one history as \
    docs/reference/masters.md says under \"Diverged masters\"";

/// Checks a request from `leader`, which names these `entries` of its log. If this master has
/// diverged from that leader, stops this master and fails.
pub(in crate::raft) fn check(
    raft: &Raft,
    leader: &Vote,
    entries: impl Iterator<Item = LogId>,
) -> Result<(), Problem> {
    if !raft.divergence.is_completed() && !has_diverged(raft, leader, entries) {
        return Ok(());
    }
    raft.divergence.call_once(|| write_marker(parent(&raft.path)));
    raft.sole_voter.stop(REASON.to_owned());
    Err(Problem::new(Code::Conflict, REASON))
}

/// Fails if `dir` has the marker file of a master that has diverged.
pub(in crate::raft) fn require_no_marker(dir: &Path) -> Result<(), RaftStartError> {
    let path = dir.to_owned();
    match dir.join(MARKER_FILE).try_exists() {
        Ok(false) => Ok(()),
        Ok(true) => Err(RaftStartError::Failed { path, reason: REASON.to_owned() }),
        Err(source) => Err(RaftStartError::Unwritable { path, source }),
    }
}

/// Writes the divergence marker. This blocks on the disk deliberately, so that the process cannot
/// exit first.
fn write_marker(dir: &Path) {
    let marker = dir.join(MARKER_FILE);
    if let Err(error) = replace_file(&marker, b"") {
        tracing::error!("cannot create {}: {error}; keep this master stopped", marker.display());
    }
}

fn has_diverged(raft: &Raft, leader: &Vote, mut entries: impl Iterator<Item = LogId>) -> bool {
    let (Some(own), committed) = raft.log.vote_and_committed() else { return false };
    if is_rival(&own, leader) {
        // Each of two leaders of one term sees the other as a rival. The one that has a quorum
        // continues.
        return raft.status.leader().is_none();
    }
    // A deposed leader may lack committed entries, and the core refuses it.
    let is_current = leader.leader_id.term >= own.leader_id.term;
    is_current && committed.is_some_and(|ours| entries.any(|it| excludes(it, ours)))
}

/// Whether two masters were elected in one term.
fn is_rival(one: &Vote, other: &Vote) -> bool {
    one.committed
        && other.committed
        && one.leader_id.term == other.leader_id.term
        && one.leader_id != other.leader_id
}

/// Whether two entries cannot belong to the same log, in which terms never fall as the index rises.
fn excludes(one: LogId, other: LogId) -> bool {
    one.cmp(&other) != one.index.cmp(&other.index)
}
