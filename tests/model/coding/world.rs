//! One state of the model, and the steps between states.

use super::scenario::Faults;

pub(super) const SERVERS: u8 = 4;
pub(super) const GENERATIONS: usize = 2;
pub(super) const SHARDS: usize = 4;

/// The number of a `VolumeConfig` in the tables.
pub(super) type ConfigId = u32;
/// The version of the needle that is written, or `None` if it is not live.
pub(super) type Version = Option<u8>;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Replica {
    /// The configuration that the replica has accepted.
    pub(super) config: ConfigId,
    /// The number of writes in the replica's log.
    pub(super) log: u8,
    pub(super) version: Version,
    /// The generation of a stub.
    pub(super) base: Option<u8>,
    pub(super) output: Option<Output>,
}

/// The result of a switch or decoding, before the swap.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Output {
    pub(super) base: Option<u8>,
    /// The needle's version in the shards.
    pub(super) version: Version,
    pub(super) evidence: Evidence,
}

/// Whether a server was lost between a check and the step that it allows. No protocol can react to
/// such a loss.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Evidence {
    Current,
    PredatesLoss,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Shard {
    pub(super) assigned_in: u8,
    pub(super) version: Version,
    pub(super) health: Health,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Health {
    Intact,
    Corrupt,
    /// Wrong parity with valid page checksums, so the holder considers the shard intact.
    Miscoded,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Job {
    /// An encoding, which stores the first shard in one step and the others in the next.
    Running {
        config: ConfigId,
        version: Version,
        has_stored_first: bool,
    },
    Done,
    Failed,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) enum Status {
    #[default]
    Up,
    Absent,
    Lost,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Server {
    pub(super) status: Status,
    pub(super) run: u8,
    pub(super) replica: Option<Replica>,
    pub(super) shards: [[Option<Shard>; SHARDS]; GENERATIONS],
    pub(super) encodings: [Option<Job>; GENERATIONS],
    pub(super) verifications: [Option<Job>; GENERATIONS],
}

/// The location of a shard file.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct ShardAt {
    pub(super) server: u8,
    pub(super) generation: u8,
    pub(super) number: u8,
}

/// A message from a leader, with the configuration on which it was decided.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Message {
    /// The number of a `Recoding` in the tables.
    Propose(u32),
    Encode {
        server: u8,
        config: ConfigId,
    },
    Verify {
        server: u8,
        config: ConfigId,
    },
    Rebuild {
        shard: ShardAt,
        config: ConfigId,
    },
    Discard {
        shard: ShardAt,
        config: ConfigId,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct World {
    pub(super) servers: [Server; SERVERS as usize],
    /// The configuration that the masters have committed.
    pub(super) config: ConfigId,
    /// The configuration of a deposed leader, or of a backup of the masters.
    pub(super) old_config: Option<ConfigId>,
    pub(super) is_restored: bool,
    /// The number of a poll in the tables, and the servers whose reports are taken from it.
    pub(super) old_poll: Option<(u32, u8, Evidence)>,
    pub(super) delayed: [Option<(Message, Evidence)>; 2],
    /// How many of the scenario's operations and writes are done.
    pub(super) operations: u8,
    pub(super) writes: u8,
    pub(super) has_uncommitted_write: bool,
    /// The remaining fault budget.
    pub(super) faults: Faults,
    pub(super) losses: u8,
    pub(super) is_beyond_tolerance: bool,
    /// The content with which each shard id was first stored.
    pub(super) first_contents: [[Option<Version>; SHARDS]; GENERATIONS],
}

impl World {
    pub(super) fn server(&self, server: u8) -> &Server {
        &self.servers[usize::from(server)]
    }

    pub(super) fn server_mut(&mut self, server: u8) -> &mut Server {
        &mut self.servers[usize::from(server)]
    }

    pub(super) fn is_up(&self, server: u8) -> bool {
        self.server(server).status == Status::Up
    }

    /// The replica of a reachable server.
    pub(super) fn replica(&self, server: u8) -> Option<Replica> {
        self.server(server).replica.filter(|_| self.is_up(server))
    }

    pub(super) fn set_replica(&mut self, server: u8, replica: Replica) {
        self.server_mut(server).replica = Some(replica);
    }

    pub(super) fn shard(&self, at: ShardAt) -> Option<Shard> {
        self.server(at.server).shards[usize::from(at.generation)][usize::from(at.number)]
    }

    pub(super) fn set_shard(&mut self, at: ShardAt, shard: Option<Shard>) {
        self.server_mut(at.server).shards[usize::from(at.generation)][usize::from(at.number)] =
            shard;
    }

    /// One bit for each reachable server.
    pub(super) fn reachable(&self) -> u8 {
        (0..SERVERS).filter(|server| self.is_up(*server)).map(|server| 1 << server).sum()
    }

    /// Spends one fault from the budget. `None` if none is left.
    pub(super) fn spend(&self, budget: fn(&mut Faults) -> &mut u8) -> Option<Self> {
        let mut next = *self;
        let left = budget(&mut next.faults);
        *left = left.checked_sub(1)?;
        Some(next)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Operate { recoding: u32 },
    Send(Message),
    Delay(Message),
    Deliver(Message),
    DiscardSurplus { server: u8 },
    Store { encoder: u8 },
    StoreWrongParity { encoder: u8 },
    Convert { server: u8 },
    Swap { server: u8 },
    Accept { server: u8 },
    Write,
    WriteUncommitted,
    Seal,
    Drain { server: u8 },
    Open,
    Admit { server: u8 },
    Copy { from: u8, to: u8 },
    Lose { server: u8 },
    Corrupt(ShardAt),
    Disconnect { server: u8 },
    Reconnect { server: u8 },
    Restart { server: u8 },
    KeepReports { servers: u8 },
    KeepConfig,
    RestoreMasters,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}
