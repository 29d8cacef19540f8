//! What changes a volume's files, one thread at a time, and what it has to remember for that.

use std::sync::Arc;

use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, LogIndex, Ts},
    wire::VolumeConfig,
};

use super::{
    fill::FillAhead,
    index_file::IndexFile,
    pending::Pending,
    queue::{Client, Outcome},
    sidecar::{Checkpoint, FileFacts, LogStart},
};
use crate::{disk::Claim, replica::Replica};

#[derive(Debug)]
pub(in crate::engine) struct Log {
    /// This copy's part in the protocol: it says what is to be done, and in which order.
    pub(in crate::engine) replica: Replica,
    /// The configuration that was accepted last: the sidecar gets it before anybody is told.
    pub(in crate::engine) config: Arc<VolumeConfig>,
    pub(in crate::engine) cluster: ClusterId,
    /// Where the log begins in this file.
    pub(in crate::engine) start: LogStart,
    /// The stamp of the last record.
    pub(in crate::engine) last_ts: Ts,
    /// Where the last record ends.
    pub(in crate::engine) end: u64,
    /// The records before this one are in index and map.
    pub(in crate::engine) indexed: LogIndex,
    pub(in crate::engine) pending: Pending,
    /// Who is to be told what, once the log is let go.
    pub(in crate::engine) responses: Vec<(Client, Outcome)>,
    /// Something was appended since the last sync.
    pub(in crate::engine) is_sync_due: bool,
    pub(in crate::engine) idx: IndexFile,
    /// Set once the index could not be written: the next start makes it anew.
    pub(in crate::engine) idx_is_broken: bool,
    /// Zeros behind the last record.
    pub(in crate::engine) fill: FillAhead,
    /// What the sidecar says.
    pub(in crate::engine) checkpoint: Checkpoint,
    /// The last attempt to replace the sidecar failed: it may be the old or the new one.
    pub(in crate::engine) sidecar_is_unknown: bool,
    pub(in crate::engine) checkpointed_at: BootTime,
    /// When a master told the configuration last.
    pub(in crate::engine) configured_at: Option<BootTime>,
    /// The time of all needles is over.
    pub(in crate::engine) has_expired: bool,
    /// Records that were written anew in their places since the start.
    pub(in crate::engine) repaired_records: u64,
    /// What will hold once a compaction's files have taken the place of these.
    pub(in crate::engine) next: Option<FileFacts>,
    /// The space for the log that a new replica is sent in this epoch.
    pub(in crate::engine) repair_claim: Option<Claim>,
}
