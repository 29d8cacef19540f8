//! One state of the model, as indexes into its tables, and the steps between states.

use std::fmt;

use super::scenario::{Budget, Incident};
use crate::world::bit;

pub(super) const SERVERS: usize = 3;
/// The maximum number of messages in flight.
const NET: usize = 24;

/// One state of the model. Fields of type `u8` are bit sets of servers or of writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct World {
    pub(super) machines: [u32; SERVERS],
    pub(super) masters: u32,
    /// The run and the status that the leader last heard from each server.
    pub(super) runs: [u8; SERVERS],
    pub(super) polls: [u32; SERVERS],
    /// The messages in flight, ordered by connection and then by time. Free slots are 0, and come
    /// last.
    pub(super) net: [u16; NET],
    pub(super) late_report: Option<u32>,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) forgotten: u8,
    /// Whether `forget` has given the volume up.
    pub(super) is_lost: bool,
    /// Servers that were reverted, and have not noticed.
    pub(super) reverted: u8,
    pub(super) budget: Budget,
    pub(super) ledger: Ledger,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Snapshot {
    Disk { at: u8, machine: u32 },
    Memory { at: u8, machine: u32 },
    Masters(u32),
}

/// The facts that only the oracle knows.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Ledger {
    pub(super) acknowledged: u8,
    /// Writes that a replica lost by going back to a point at or after the mark, until an epoch opens with them.
    pub(super) exposed: u8,
    /// Writes that a rolled-back replica had discarded, and now has again.
    pub(super) revived: u8,
    /// Writes that a reset excluded. They need not be served, but must be kept.
    pub(super) abandoned: u8,
    /// Servers that were rolled back, until an epoch opens with their current logs.
    pub(super) rolled_back: u8,
    /// Whether the masters have lost epochs, until a reset.
    pub(super) are_masters_behind: bool,
}

/// A step between two states. A lone `usize` is a server's index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Write(usize),
    Sync(usize),
    Deliver(u16),
    /// The first heartbeat of a run reaches the leader.
    Register(usize),
    LearnMark(usize),
    Poll(usize),
    NoticeRevert(usize),
    TimeOut(usize),
    Plan {
        masters: u32,
        unreachable: u8,
    },
    RaiseMark(usize),
    DelayReport(usize),
    DeliverReport,
    RemoveSurplus(usize),
    Checkpoint(usize),
    Vacuum(usize),
    Crash {
        at: usize,
        lost_records: usize,
    },
    CopyDisk(usize),
    RestoreDisk(usize),
    CopyMemory(usize),
    RestoreMemory(usize),
    CopyMasters,
    RestoreMasters,
    CancelDrain,
    Forget(usize),
    Return(usize),
    Reset {
        at: usize,
        set_aside: Option<usize>,
    },
    /// The cluster does nothing more by itself.
    Rest,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

pub(super) const fn has(set: u8, number: usize) -> bool {
    set & bit(number) != 0
}

pub(super) fn servers_where(is_in: impl Fn(usize) -> bool) -> u8 {
    (0..SERVERS).filter(|at| is_in(*at)).map(bit).sum()
}

impl World {
    /// Spends an incident from the budget. `None` if none is left.
    pub(super) fn spend(&self, incident: Incident) -> Option<Self> {
        Some(Self { budget: self.budget.spend(incident)?, ..*self })
    }

    pub(super) fn messages(&self) -> &[u16] {
        &self.net[..self.net.iter().position(|number| *number == 0).unwrap()]
    }

    pub(super) fn insert_message(&mut self, slot: usize, number: u16) {
        self.net.copy_within(slot..NET - 1, slot + 1);
        self.net[slot] = number;
        assert_eq!(self.net[NET - 1], 0, "too many messages are in flight");
    }

    pub(super) fn remove_message(&mut self, slot: usize) {
        self.net.copy_within(slot + 1.., slot);
    }

    pub(super) fn drop_messages(&mut self, is_dropped: impl Fn(u16) -> bool) {
        for slot in (0..self.messages().len()).rev() {
            if is_dropped(self.net[slot]) {
                self.remove_message(slot);
            }
        }
    }
}
