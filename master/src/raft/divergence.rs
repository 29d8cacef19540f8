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

use super::{
    error::RaftStartError,
    node::Raft,
    type_config::{LogId, Vote},
};
use crate::finding::move_aside;

/// An empty file in the master's directory.
const MARKER_FILE: &str = "diverged";

/// Checks a request of the `leader`, which names these entries of its log.
pub(super) fn check(
    raft: &Raft,
    leader: &Vote,
    entries: impl Iterator<Item = LogId>,
) -> Result<(), Problem> {
    if raft.divergence.get().is_none() && !has_diverged(raft, leader, entries) {
        return Ok(());
    }
    let reason = raft.divergence.get_or_init(|| write_marker(parent(&raft.path)));
    raft.sole_voter.stop(reason.clone());
    Err(Problem::new(Code::Conflict, reason.clone()))
}

/// Refuses the directory of a master that has diverged.
pub(super) fn require_no_marker(dir: &Path) -> Result<(), RaftStartError> {
    let path = dir.to_owned();
    match dir.join(MARKER_FILE).try_exists() {
        Ok(false) => Ok(()),
        Ok(true) => Err(RaftStartError::Failed { path, reason: explanation(dir) }),
        Err(source) => Err(RaftStartError::Unwritable { path, source }),
    }
}

/// Returns why the master stops. Blocks on the disk, so that the process cannot exit first.
fn write_marker(dir: &Path) -> String {
    let marker = dir.join(MARKER_FILE);
    if let Err(error) = replace_file(&marker, b"") {
        tracing::error!("cannot create {}: {error}; keep this master stopped", marker.display());
    }
    explanation(dir)
}

fn explanation(dir: &Path) -> String {
    format!(
        "this master has diverged from the leader, which lacks changes that were committed here: some \
         master was started on an older copy of its directory, and has voted. If the others have a \
         leader without this master, run `{}` and start it with --peers listing all masters. If a \
         majority has stopped with this message, keep their directories: stop the other masters and \
         move theirs aside, then delete {} and the same file on each of the majority, and start all \
         (see docs/masters.md)",
        move_aside(&dir.to_string_lossy()),
        dir.join(MARKER_FILE).display()
    )
}

fn has_diverged(raft: &Raft, leader: &Vote, mut entries: impl Iterator<Item = LogId>) -> bool {
    let (Some(own), committed) = raft.log.vote_and_committed() else { return false };
    if is_rival(&own, leader) {
        // Both sides see a rival. The one that has a quorum continues.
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

/// Whether no log can have both entries. In one log, terms never fall as the index rises.
fn excludes(one: LogId, other: LogId) -> bool {
    one.cmp(&other) != one.index.cmp(&other.index)
}
