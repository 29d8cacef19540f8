//! Rules that a simulated cluster can be made to break, each to show that an invariant notices.
//!
//! They are broken around the product's code, never in it.

/// A rule that is broken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    /// A volume's last replica goes to the server of its first.
    TwoReplicasOnOneServer,
    /// Replicas go to any servers with capacity, whatever the replica placement.
    AnyServerWillDo,
    /// A placement that exists is given up as impossible.
    GivesUpPlacing,
    /// A master restored from an old directory reuses volume ids.
    VolumeIdsAgain,
    /// The same for needle keys.
    KeysAgain,
    /// Deltas are applied whatever their base.
    GapsAreIgnored,
    /// A report that comes twice counts twice: it makes the first master forget the server's other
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
    /// A server's report is believed although it is no member.
    ContradictionsBelieved,
    /// What a plan asks for is never done.
    NothingIsDone,
    /// What is left is counted once for every volume server.
    CapacityCountedTwice,
}
