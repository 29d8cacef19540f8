//! The command that marks the catalog as outdated, which stops all deletions that rely on it.

use dulse_shared::wire::{Commit, OUTDATED_KEY};

use crate::cluster_state::Command;

/// Builds the command that marks the catalog as outdated. The commit is unconditional, so a salvage
/// keeps it, and a rebuild that began earlier cannot remove the mark.
pub fn mark_outdated() -> Command {
    let rows = vec![(OUTDATED_KEY.to_owned(), Some("{}".into()))];
    Command::ChangeCatalog { commits: vec![Commit { rows, ..Commit::default() }] }
}
