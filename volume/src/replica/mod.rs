//! One member of a volume's log: the replication protocol, pure.
//!
//! A volume is a log, the same on every copy. [`Replica::step`] takes what happened and says what to
//! do; whoever owns the files does it, in that order. No I/O, no clock, no bytes of needles: a record is
//! known by its epoch and its index. The scheme is that of PacificA (Microsoft, 2008).
//!
//! - **Epochs.** The masters agree on the members of a volume, epoch by epoch. Who accepted an epoch
//!   refuses everything older, for good. A member is one *run* of a server: after a restart an epoch has
//!   to count it in again, because an older state of its disk may have been put back.
//! - **Writes.** While an epoch is writable its first member, the *sequencer*, gives each record an index
//!   and sends it to the others. They append what is next in order, sync, and say so. What all have on
//!   disk is *committed*: visible and answered. What was sent is never taken back: either it is committed
//!   or the epoch ends. A write that was passed on to the sequencer is not passed on again, unless it was
//!   refused: it would take effect twice.
//! - **Reads** give the committed version of a needle, never older or newer bytes. They need a lease,
//!   unless the volume has one copy.
//! - **The end of an epoch.** When a member is lost, each that is left syncs and says how far its log
//!   goes. The masters put the longest log first; the others cut theirs off where it parts from that one
//!   and take over the rest, or the whole file if the log in it begins later. Then an epoch begins in
//!   which all of it is committed. Until then what was under way is neither read nor answered.
//!
//! The masters' part is `dulse_master::plan::replication`. `tests/model` drives both through every order
//! of events within bounds: whoever changes a rule makes it pass again.

mod event;
mod history;
mod state;

pub use event::{Action, Event, Message, MessageBody};
pub use history::{EpochHistory, LogExtent, Segment};
pub use state::{Reads, Replica};

// Released names.
pub use self::{event::MessageBody as Word, history::Segment as Stretch};
