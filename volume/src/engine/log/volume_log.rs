//! The mutable state of a volume's log. Only the thread that holds its lock changes the volume's
//! files.

use std::{collections::BTreeMap, sync::Arc};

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
use crate::{
    disk::{Claim, FileStamp},
    replica::Replica,
};

#[derive(Debug)]
pub(in crate::engine) struct Log {
    /// The replication state machine, which decides what is done and in which order.
    pub(in crate::engine) replica: Replica,
    /// The last accepted configuration. It is written to the sidecar before other servers can rely
    /// on it.
    pub(in crate::engine) config: Arc<VolumeConfig>,
    pub(in crate::engine) cluster: ClusterId,
    /// Where the log begins in the current file.
    pub(in crate::engine) start: LogStart,
    /// The timestamp of the last record.
    pub(in crate::engine) last_ts: Ts,
    /// The file offset after the last record, committed or not.
    pub(in crate::engine) end: u64,
    /// The log index before which all records are in the index file and the map.
    pub(in crate::engine) indexed: LogIndex,
    pub(in crate::engine) pending: Pending,
    /// The responses to clients, which are sent once the log's lock is released.
    pub(in crate::engine) responses: Vec<(Client, Outcome)>,
    /// Whether records were appended since the last sync.
    pub(in crate::engine) is_sync_due: bool,
    pub(in crate::engine) idx: IndexFile,
    /// Whether a write or sync of the index file has failed. The next start rebuilds what is
    /// missing.
    pub(in crate::engine) idx_is_broken: bool,
    /// The preallocated zeros after the last record.
    pub(in crate::engine) fill: FillAhead,
    /// Whether the bytes of a failed append follow the last record, because a full disk has refused
    /// their truncation too.
    pub(in crate::engine) is_truncation_due: bool,
    /// The checkpoint that the sidecar holds.
    pub(in crate::engine) checkpoint: Checkpoint,
    /// Whether the sidecar needs rewriting. After a failed replacement, either version may be on
    /// disk.
    pub(in crate::engine) sidecar_is_unknown: bool,
    /// The sidecar file's inode, length and modification time when it was last written or read.
    pub(in crate::engine) sidecar_stamp: Option<FileStamp>,
    /// When the volume last checked that its files are still in place.
    pub(in crate::engine) probed_at: BootTime,
    pub(in crate::engine) checkpointed_at: BootTime,
    /// When a master last sent the configuration.
    pub(in crate::engine) configured_at: Option<BootTime>,
    /// The start of the replica's [period](super::period), as its sidecar has it.
    pub(in crate::engine) kept_after: Option<Ts>,
    /// Whether the TTL of every needle has passed.
    pub(in crate::engine) has_expired: bool,
    /// The number of records that were repaired in place since the volume was opened.
    pub(in crate::engine) repaired_records: u64,
    /// The parts of verified copies of records that wait for the repair of their bad sectors, by
    /// file offset. Each lies within one sector.
    pub(in crate::engine) sector_copies: BTreeMap<u64, Vec<u8>>,
    /// The sidecar entry for a compaction's output, which applies once the files are swapped.
    pub(in crate::engine) next: Option<FileFacts>,
    /// Disk space reserved for the log that a new replica receives in this epoch.
    pub(in crate::engine) repair_claim: Option<Claim>,
}
