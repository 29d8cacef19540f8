//! The replication protocol for one member of a volume, as a pure state machine.
//!
//! A volume is a log that is identical on every replica. [`Replica::step`] takes an event and
//! returns actions, which `engine::log` executes in order. There is no I/O, no clock and no needle
//! data here: a record is just an epoch and an index.
//!
//! The scheme is that of PacificA (Microsoft, 2008). Unlike in Raft, members hold no elections and
//! a write needs all of them, not a majority. The masters choose the members and the primary.
//!
//! - **Epochs.** The masters commit a volume's members, epoch by epoch. A member that has accepted
//!   an epoch refuses all older ones for good; storing it durably is the *fence*. A member is one
//!   *run* of a server: after a restart a new epoch must include it again, because its disk may
//!   have been restored to an older state.
//! - **Writes.** In a writable epoch the first member is the *primary*. It gives each record an
//!   index and sends it to the followers, which append in order, sync and acknowledge. A record is
//!   *committed* once all members have it on disk, and is then published and acknowledged to the
//!   client. A record that was sent is never rolled back: either it commits or the epoch ends. A
//!   write that was forwarded to the primary is not retried, because it could take effect twice.
//! - **Reads** return the committed version of a needle, never an older or a newer one. They need
//!   a lease, unless the volume has one replica.
//! - **Failover.** When a member fails, each remaining one syncs and reports its log position. The
//!   masters put the most recent log first: by its last epoch, then by length. The others truncate
//!   theirs where it diverges from that one and fetch the rest, or the whole file if those records
//!   were compacted away. Then an epoch *opens* in which the entire log is committed. Until then,
//!   a member serves no needle that has a record beyond the commit index that it last received.
//! - **Marks.** A replica that lacks a position which the masters know to be committed is stale, and
//!   counts as absent. Records that may be committed are set aside instead of truncated: see `standing`.
//!
//! The masters' part is `dulse_master_core::plan::replication`. `tests/model` drives both through every
//! order of events within bounds, and every change to a rule must pass it.

mod event;
mod history;
mod role;
mod standing;
mod state;

pub use event::{Action, Event, Message, MessageBody};
pub use history::{EpochHistory, LogExtent, Segment};
pub use standing::{Disposal, StoredStanding};
pub use state::{Reads, Replica};
