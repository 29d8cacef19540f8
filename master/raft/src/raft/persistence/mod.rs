//! A node's vote, log and snapshot on disk, the state that they build, and their upkeep.

pub(super) mod database;
mod database_file;
pub(super) mod format;
pub(super) mod log_store;
pub(super) mod maintenance;
pub(super) mod resync;
pub(super) mod retention;
pub(super) mod scrubbing;
pub(super) mod state_machine;
pub(super) mod storage_thread;
