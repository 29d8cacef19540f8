//! Faults that can be injected into a simulated cluster, each to show that an oracle detects it.
//!
//! They are injected around the product's code, never in it.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flaw {
    /// No replica moves to an added server, so a full cluster stays full.
    NothingMovesForUploads,
    /// The vacuum of a coded volume may not borrow from the reserve.
    VacuumLeavesTheReserve,
    /// Trash counts as used space, and is purged only while a disk is low.
    TrashHoldsItsSpace,
    /// A cluster counts as writable if any layout has a writable volume, or any server a slot.
    AnyWritableVolumeWillDo,
    /// Servers on one machine count as separate machines.
    ServersCountAsMachines,
    /// Finalizing an upgrade balances the servers.
    UpgradeBalances,
}
