//! The command that marks the catalog as outdated, which stops all deletions that rely on it.

use dulse_shared::wire::{Commit, OUTDATED_KEY};

use crate::cluster_state::Command;

/// Unconditional, so that a salvage keeps it and a rebuild that began earlier cannot remove it.
pub fn mark_outdated() -> Command {
    let rows = vec![(OUTDATED_KEY.to_owned(), Some("{}".into()))];
    Command::ChangeCatalog { commits: vec![Commit { rows, ..Commit::default() }] }
}
