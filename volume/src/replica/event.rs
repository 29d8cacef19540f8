//! What happens to a member, what it wants done, and what members tell each other.

use dulse_shared::{
    id::{LogIndex, ServerId},
    wire::{Epoch, LogTip, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::history::{LogExtent, Segment};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// Clients write here: so many records passed every check against the newest state.
    Write { count: u64 },
    /// The records of the last [`Action::Append`] did not get into the file, and nothing of them is
    /// left there.
    TakenBack,
    /// Everything that was appended is on the disk.
    Synced,
    /// A write that could not be taken back, or a sync, failed: this copy is at its end.
    DiskFailed,
    /// The masters agreed on a configuration. After a restart the one on the disk is stepped too,
    /// once the masters said that there is none newer.
    Configured(Box<VolumeConfig>),
    /// Another server of the volume says something. A message of an epoch that is newer than this
    /// member's is held back until the configuration is here.
    Received { from: ServerId, message: Message },
    /// The file was compacted: its log now begins here, at a committed record or behind it.
    Compacted { begin: LogIndex },
}

/// What is to be done. The actions of a step are performed in their order; the first that fails ends
/// them, and is told with the next event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Nothing is stored: this member does not order writes now.
    Refuse,
    /// Make the configuration and the epoch history durable.
    Fence,
    /// Append the records that came with the event; the first gets this index.
    Append(LogIndex),
    /// Sync what was appended, then step [`Event::Synced`].
    Sync,
    /// Every record before this index is committed: make it visible and answer its client.
    Commit(LogIndex),
    /// Send this, with the records if it is a batch. One connection to each server keeps the order;
    /// when it breaks, the masters are asked for a new epoch.
    Send { to: ServerId, message: Message },
    /// Cut the log off before this index, durably. Whoever waits for one of those records is told
    /// that its outcome is unknown.
    Cut(LogIndex),
    /// Put a copy of this member's whole file in the place of the own one: see [`super::Replica::recovered`].
    Copy { from: ServerId },
}

/// What one member tells another. Only the epoch that both are in counts.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Message {
    pub epoch: Epoch,
    pub word: MessageBody,
}

/// See [`Message`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MessageBody {
    /// From the first member: its next records, and up to where all is committed. One without
    /// records may wait 2 ms for the next batch, which says the same.
    Batch { run: Segment, committed: LogIndex },
    /// To the first member: everything before this index is on the disk.
    Stored { end: LogIndex },
    /// To the first member: this is my log, give me yours.
    Follow { log: LogExtent },
    /// The answer to who has a log like this: it parts from mine here, and the rest follows. None: copy
    /// the whole file.
    Parted { log: LogTip, at: Option<LogIndex> },
}
