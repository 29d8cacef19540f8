//! A master's flags for Raft and for the catalog file.

use std::num::NonZeroU32;

use clap::Args;
use dulse_master::MasterOptions;

#[derive(Debug, Args)]
pub(crate) struct RaftArgs {
    /// Raft log entries between two snapshots; a fifth as many are kept for lagging followers.
    #[arg(long, value_name = "N", env = "DULSE_RAFT_SNAPSHOT_ENTRIES",
        default_value_t = MasterOptions::default().snapshot_entries)]
    raft_snapshot_entries: NonZeroU32,
}

impl RaftArgs {
    pub(super) fn options(&self) -> MasterOptions {
        let mut options = MasterOptions::default();
        options.snapshot_entries = self.raft_snapshot_entries;
        options
    }
}
