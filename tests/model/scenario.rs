//! The bounds of one search: its servers, its writes, and the number of faults of each kind.

/// A write that a client sends once.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Write {
    /// A put of the needle with this number.
    Put(usize),
    Delete(usize),
}

impl Write {
    pub(crate) const fn needle(self) -> usize {
        match self {
            Self::Put(needle) | Self::Delete(needle) => needle,
        }
    }
}

/// The number of needles in the model.
pub(crate) const NEEDLES: usize = 2;

/// The bounds of a search. Everything that is not bounded here may happen at any time.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    /// The number of initial members, which is also the replica count.
    pub(crate) members: usize,
    pub(crate) elsewhere: Elsewhere,
    /// Whether the first server's replica is to be moved.
    pub(crate) moves: bool,
    /// Whether the move's target first fetches a staged copy, as from feature level 7.
    pub(crate) stages: bool,
    /// The writes, each of which is sent once. Equal writes are sent in this order.
    pub(crate) writes: Vec<Write>,
    pub(crate) faults: Faults,
    /// The server whose directory can be rolled back.
    pub(crate) put_back: usize,
    pub(crate) weakened: Option<Weakening>,
}

/// Where a missing replica can be replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Elsewhere {
    /// Nowhere yet: the leader waits for the missing server.
    Later,
    /// Nowhere: no other server has capacity.
    Nowhere,
    /// On another server, at once.
    Spare,
}

/// The maximum number of faults of each kind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Faults {
    /// A server crashes and restarts, and may lose unsynced records.
    pub(crate) crashes: u8,
    /// A server restarts from an older copy of its directory.
    pub(crate) put_backs: u8,
    /// The leader considers a server failed, rightly or not, or ends a stuck epoch.
    pub(crate) seals: u8,
    pub(crate) compactions: u8,
    /// Changes of the masters' leader.
    pub(crate) leaders: u8,
    /// A connection breaks and loses a message. The masters are asked for a new epoch.
    pub(crate) losses: u8,
    /// The operator cancels the move.
    pub(crate) cancellations: u8,
}

/// A rule of the protocol that a scenario breaks on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Weakening {
    EpochIsIgnored,
    GapIsTaken,
    StoredBeforeSync,
    MajorityIsEnough,
    OldBytesBesideNewer,
    UncommittedIsRead,
    LeasesAreNotWaitedFor,
    LeaseWithoutNewestEpoch,
    ShorterLogWins,
    LengthWithoutEpoch,
    FenceWithoutSync,
    RestartedReads,
    RestartedStores,
    ReturnedKeepsItsEnd,
    CopyBeforeFence,
    AcknowledgedWhenSealed,
    /// A member forwards a write again when it does not know whether it arrived.
    WriteIsPassedOnAgain,
    /// A new leader assumes that only the leases it has granted exist.
    OldLeasesAreForgotten,
    /// The target of a move treats its staged copy as the complete log.
    StagedCopyIsComplete,
    /// The source of a move takes writes in the epoch that it shares with its target.
    WritesDuringHandover,
    LeavingMemberIsNotAwaited,
}

impl Scenario {
    pub(crate) fn new(members: usize, writes: &[Write], faults: Faults) -> Self {
        Self {
            members,
            elsewhere: Elsewhere::Later,
            moves: false,
            stages: false,
            writes: writes.to_vec(),
            faults,
            put_back: 0,
            weakened: None,
        }
    }

    pub(crate) fn with<T>(mut self, change: impl FnOnce(&mut Self) -> T) -> Self {
        change(&mut self);
        self
    }

    pub(crate) fn servers(&self) -> usize {
        self.members + usize::from(self.elsewhere == Elsewhere::Spare)
    }

    pub(crate) fn is(&self, weakening: Weakening) -> bool {
        self.weakened == Some(weakening)
    }
}
