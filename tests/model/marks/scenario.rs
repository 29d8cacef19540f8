//! The bounds of one search, and the rules that it may break.

/// An event that can happen a limited number of times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Incident {
    /// A client uploads a new needle.
    Write,
    Crash,
    /// The leader cannot reach a member or a repair target when it plans. Other servers may be unreachable at any time.
    Outage,
    /// A server restarts on an earlier copy of its disk.
    Rollback,
    /// A server returns to a snapshot with its memory.
    Revert,
    /// The masters restart on an earlier copy of their state.
    MastersRollback,
    /// A server is cut off, perhaps for good, and is forgotten.
    Forget,
    /// An operator chooses any replica, even the worst.
    Reset,
    Checkpoint,
    Vacuum,
    /// A commit report is delayed for any time.
    LateReport,
    /// The drain is cancelled, like a move whose target is unreachable. The next such incident
    /// restarts the drain.
    CancelDrain,
}

/// How often each [`Incident`] can still happen, in four bits each.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Budget(u64);

impl Budget {
    fn unit(incident: Incident) -> u64 {
        1 << (4 * incident as u64)
    }

    pub(super) fn left(self, incident: Incident) -> u64 {
        self.0 / Self::unit(incident) % 16
    }

    pub(super) fn spend(self, incident: Incident) -> Option<Self> {
        (self.left(incident) > 0).then(|| Self(self.0 - Self::unit(incident)))
    }
}

/// A rule that a scenario can leave out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rule {
    /// Without this rule, replicas run as at feature level 4. The masters still compute the mark,
    /// for the oracle alone.
    Marks,
    PlannerSkipsStale,
    StaleUntilMember,
    OpenRaisesMark,
    OnlyCommitsAreReported,
    ReportNeedsCurrentEpoch,
    ResetIsRecorded,
    TransferCompares,
    SurplusCompares,
    UncommittedTailIsTrashed,
    /// The surplus replica of an unreplicated volume is discarded only if the member has every record.
    SingleReplicaIsContained,
    /// The source of a move is exempt from `SingleReplicaIsContained`.
    SourceMayHaveTail,
    LostVolumeIsKept,
    RevertEndsRun,
}

/// A case that marks do not protect against. The oracle excuses each, unless a scenario is strict
/// about it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Window {
    /// A replica goes back to a point at or after the mark, or the mark goes back with the masters.
    AfterMark,
    /// A reverted primary writes before it notices.
    RevertedWrites,
    /// A replica serves reads before a master answers.
    EarlyReads,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Scenario {
    /// The replica count. The first servers are the initial members.
    pub(super) members: usize,
    pub(super) servers: usize,
    /// Whether the first server is being drained at the start.
    pub(super) drains: bool,
    /// Whether a sync is a step of its own, so that a crash can lose records.
    pub(super) has_slow_syncs: bool,
    pub(super) budget: Budget,
    pub(super) broken: Option<Rule>,
    pub(super) strict: Option<Window>,
}

impl Scenario {
    /// The `incidents` happen in any order, each at most once.
    pub(super) fn new(members: usize, incidents: &[Incident]) -> Self {
        let budget = Budget(incidents.iter().copied().map(Budget::unit).sum());
        Self {
            members,
            servers: members,
            drains: false,
            has_slow_syncs: false,
            budget,
            broken: None,
            strict: None,
        }
    }

    pub(super) fn with_spare(self) -> Self {
        Self { servers: self.members + 1, ..self }
    }

    pub(super) fn with_drain(self) -> Self {
        Self { drains: true, ..self.with_spare() }
    }

    pub(super) fn with_slow_syncs(self) -> Self {
        Self { has_slow_syncs: true, ..self }
    }

    pub(super) fn without(self, rule: Rule) -> Self {
        Self { broken: Some(rule), ..self }
    }

    pub(super) fn strict_about(self, window: Window) -> Self {
        Self { strict: Some(window), ..self }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    pub(super) fn excuses(&self, window: Window) -> bool {
        self.strict != Some(window)
    }
}
