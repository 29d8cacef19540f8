//! The inputs and outputs of the state machine, and the messages between members.

use dulse_shared::{
    id::{LogIndex, ServerId},
    wire::{Epoch, LogTip, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::history::{LogExtent, Segment};

/// An input of a replica's state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// Clients have submitted `count` records, which passed validation.
    Write { count: u64 },
    /// The last [`Action::Append`] failed and was rolled back completely.
    TakenBack,
    /// All appended records are durable.
    Synced,
    /// A sync failed, or a failed write could not be rolled back. This replica takes no further
    /// part.
    DiskFailed,
    /// The masters committed a configuration. After a restart the stored one is delivered as this
    /// event too, once the masters have confirmed that there is no newer one.
    Configured(Box<VolumeConfig>),
    /// A message from another member. The caller holds back a message of a newer epoch until its
    /// configuration has arrived.
    Received { from: ServerId, message: Message },
    /// The file was compacted. Its log now begins at `begin`, at or just after a committed record.
    Compacted { begin: LogIndex },
}

/// An output of the state machine. The caller executes a step's actions in order, stops at the
/// first failure, and reports that as the next event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Reject the write: this member is not the primary.
    Refuse,
    /// Make the configuration and the epoch history durable.
    Fence,
    /// Append the event's records, starting at this log index.
    Append(LogIndex),
    /// Sync what was appended, then step [`Event::Synced`].
    Sync,
    /// Every record before this index is committed: publish it and acknowledge it to its client.
    Commit(LogIndex),
    /// Send a message, with its records if it is a batch. One connection per server preserves the
    /// order. If it breaks, the masters are asked for a new epoch.
    Send { to: ServerId, message: Message },
    /// Durably truncate the log at this index. Clients that wait for a truncated record get an
    /// unknown outcome.
    Cut(LogIndex),
    /// Replace the local files by a transfer from this member, and restart from
    /// [`super::Replica::recovered`].
    Copy { from: ServerId },
}

/// A message between members. The receiver ignores it unless both are in the same epoch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Message {
    pub epoch: Epoch,
    /// The message's body.
    pub word: MessageBody,
}

/// The body of a [`Message`].
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MessageBody {
    /// The first member sends its next records and its commit index, like Raft's `AppendEntries`.
    /// An empty batch only announces the commit index.
    Batch { run: Segment, committed: LogIndex },
    /// A follower tells the first member that all records before `end` are durable on its disk.
    Stored { end: LogIndex },
    /// A replica that has to catch up sends its log's extent to the first member, to request the
    /// records that it lacks.
    Follow { log: LogExtent },
    /// The response to `Follow` from a replica whose log ends at `log`: the logs diverge at `at`,
    /// and batches with the rest follow. If `at` is `None`, the replica needs a file transfer.
    Parted { log: LogTip, at: Option<LogIndex> },
}
