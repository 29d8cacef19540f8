//! The bounds of a search, and the safety conditions that it may remove.

use dulse_shared::wire::ErasureCode;

/// The number of data shards in every code of the model.
pub(super) const DATA_SHARDS: usize = 2;

/// The holders of a generation, by shard number. Servers 0 and 1 are the first members.
pub(super) type Holders = &'static [u8];

/// 2+1 on both members and a third server.
pub(super) const SHARED: Holders = &[0, 1, 2];
/// 2+1 without the first member.
pub(super) const SHIFTED: Holders = &[1, 2, 3];
/// 2+2, whose log needs a third member.
pub(super) const WIDE: Holders = &[0, 1, 2, 3];

pub(super) fn code_of(holders: Holders) -> ErasureCode {
    let parity = holders.len() - DATA_SHARDS;
    ErasureCode::new(DATA_SHARDS as u8, parity as u8).unwrap()
}

/// An operation that the policy or an operator requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    Encode(Holders),
    Decode,
    /// Turns `Decoding` back into `Switching`.
    Resume,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Write {
    Overwrite,
    Delete,
}

/// How often each event may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Faults {
    /// A server and its disk are lost permanently.
    pub(super) losses: u8,
    /// A shard becomes corrupt, and its holder detects that.
    pub(super) corruptions: u8,
    /// A server is unreachable, and may return with its files.
    pub(super) absences: u8,
    pub(super) restarts: u8,
    /// An encoder computes wrong parity.
    pub(super) miscodings: u8,
    /// A write is on all members' disks, but commits only with the next writable epoch.
    pub(super) late_commits: u8,
    /// A member is drained, except by restored masters. The server keeps its replica until it is
    /// surplus.
    pub(super) moves: u8,
    /// A member's replica is replaced by a whole-file copy.
    pub(super) copies: u8,
    /// A shard is repaired, or the last shard is moved.
    pub(super) rebuilds: u8,
    /// An order, discard or proposal is delayed without bound. At most two.
    pub(super) delays: u8,
    /// The leader keeps deciding on an old report of one server, or of all.
    pub(super) old_polls: u8,
    /// A deposed leader keeps deciding on an old configuration.
    pub(super) depositions: u8,
    /// The masters go back to any earlier configuration.
    pub(super) restores: u8,
}

/// A safety condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rule {
    /// A member refuses uploads while its configuration has a coding state.
    RefuseUploads,
    /// The encoder accepts its order only in a writable epoch.
    EncodeWhenWritable,
    /// Only the process that the generation names encodes it.
    EncodeInNamedRun,
    EncodeOnce,
    /// A holder never replaces a shard by one with another descriptor.
    KeepStoredShard,
    Verify,
    /// A generation is committed only if every holder reports its shard.
    CommitWhenComplete,
    /// Members do not use a pending generation.
    SwitchWhenCommitted,
    /// Members begin a conversion only in a writable epoch.
    ConvertWhenWritable,
    /// A switch first confirms all shards.
    ConfirmBeforeSwitch,
    /// A stub has tombstones for rows that are no longer live.
    AddTombstones,
    /// A stub must have the live set of the replica that it replaces.
    CompareDigests,
    /// A stub's needles must also have the same versions, which a digest of keys and sizes does not
    /// show.
    CompareVersions,
    /// A swap requires that the accepted configuration still asks for it.
    RecheckAtSwap,
    /// A copied stub replaces another kind of replica only after confirming all shards.
    ConfirmBeforeCopy,
    /// A stranded stub is not admitted as an equal replica.
    StrandedReportsNoTip,
    /// A stranded member is not dropped as damaged, because its log may be the longest. No epoch
    /// opens meanwhile.
    StrandedMemberStays,
    /// The leader counts a replica's report only for the epoch that it names.
    ReportsOfThisEpoch,
    /// The leader trusts the members' reports only in a writable epoch.
    DecideWhenWritable,
    /// A stage ends only when every member has converted.
    AwaitConversions,
    /// A proposal applies only to the epoch that it was planned for.
    ProposeForEpoch,
    DismissWhenWritable,
    /// A moved shard is discarded only in a writable epoch that all members have accepted.
    DiscardWhenCurrent,
    /// A shard is discarded only if the shards that replace it are intact.
    DiscardWhenComplete,
    /// A generation is not retired while a replica outside the members uses it or is ahead.
    HeedOtherReplicas,
    /// The leader spares shards that were assigned in its epoch or later.
    LeaderSparesNewShards,
    /// The holder also spares shards that were assigned in the epoch of the decision or later.
    HolderSparesNewShards,
    /// A shard is adopted only in the epoch in which it was ordered.
    AdoptInSameEpoch,
    /// A rebuilt shard inherits a later assignment from the file that it replaces.
    KeepLaterAssignment,
    SurplusWhenSettled,
}

/// A volume with two replicas on four servers, and what happens to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Scenario {
    /// The holders of the first generation, if the volume starts coded.
    pub(super) coded: Option<Holders>,
    /// The operations in order. Each can happen whenever the product accepts it, as can each write.
    pub(super) operations: Vec<Operation>,
    pub(super) writes: Vec<Write>,
    pub(super) faults: Faults,
    pub(super) removed: Vec<Rule>,
    /// Whether a stub of a retired generation counts as unreadable although it can still switch.
    pub(super) needs_immediate_reads: bool,
}

impl Scenario {
    pub(super) fn replicated(operations: &[Operation]) -> Self {
        Self { operations: operations.to_vec(), ..Self::default() }
    }

    pub(super) fn coded(holders: Holders, operations: &[Operation]) -> Self {
        Self { coded: Some(holders), ..Self::replicated(operations) }
    }

    pub(super) fn writing(self, writes: &[Write]) -> Self {
        Self { writes: writes.to_vec(), ..self }
    }

    pub(super) fn with(mut self, change: impl FnOnce(&mut Faults)) -> Self {
        change(&mut self.faults);
        self
    }

    pub(super) fn without(mut self, rules: &[Rule]) -> Self {
        self.removed.extend(rules);
        self
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        !self.removed.contains(&rule)
    }

    /// The needle's version after `writes` writes, or `None` if it is deleted.
    pub(super) fn version_after(&self, writes: u8) -> Option<u8> {
        let last = self.writes[..usize::from(writes)].last();
        (last != Some(&Write::Delete)).then_some(writes)
    }
}
