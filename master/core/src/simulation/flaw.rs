//! Faults that can be injected into a simulated cluster, each to show that an invariant detects it.
//!
//! They are injected around the product's code, never in it.

/// A fault that the simulation injects on purpose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    /// A volume's last replica goes to the server of its first.
    TwoReplicasOnOneServer,
    /// Replicas go to any servers with capacity, whatever the replica placement.
    AnyServerWillDo,
    /// A placement that exists is reported as impossible.
    GivesUpPlacing,
    /// A master restored from an old directory reuses volume ids.
    VolumeIdsAgain,
    /// A master restored from an old directory reuses needle keys.
    KeysAgain,
    /// Incremental heartbeats are applied even if an earlier one was missed.
    GapsAreIgnored,
    /// A duplicated report is not ignored: it makes the first master forget the server's other
    /// volumes.
    RepeatsCount,
    /// One of the state machines misses a command.
    MissedCommand,
    /// A snapshot leaves out which ids were deleted.
    SnapshotForgetsDeleted,
    /// The layouts are not rebuilt when servers are lost.
    StaleLayouts,
    /// Contradictions are not shown.
    ContradictionsHidden,
    /// A server's report is trusted although the server is not a member.
    ContradictionsBelieved,
    /// Planned actions are never executed.
    NothingIsDone,
    /// The remaining capacity is counted once for every volume server.
    CapacityCountedTwice,
}
