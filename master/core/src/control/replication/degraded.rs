//! What the leader has learned about one volume that needs its attention: the replicas' log
//! positions, and the targets that have failed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    wire::{Epoch, VolumeConfig, VolumeState, replicas::ReplicaStatus},
};

/// How long a target that failed is excluded from the volume's repair.
pub(super) const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

/// A volume that is degraded, read-only or being moved.
pub(super) struct Degraded {
    /// When the volume was found to be degraded. The repair delay counts from then.
    pub(super) since: BootTime,
    /// Each server's latest log position.
    pub(super) reports: BTreeMap<ServerId, ReplicaStatus>,
    /// The targets that failed to create or fill a replica, and when.
    pub(super) refused: BTreeMap<ServerId, BootTime>,
    /// Those of `refused` that failed to stage a copy.
    pub(super) staging_failures: BTreeSet<ServerId>,
    /// The repair epochs that got stuck.
    pub(super) stuck: BTreeSet<Epoch>,
}

impl Degraded {
    pub(super) fn new(since: BootTime) -> Self {
        let (reports, refused, staging_failures, stuck) = Default::default();
        Self { since, reports, refused, staging_failures, stuck }
    }

    /// Whether the target of a repair has the whole log. Only the poll shows this, because
    /// heartbeats count committed records.
    pub(super) fn has_caught_up(&self, config: &VolumeConfig) -> bool {
        let VolumeState::Repairing { target } = config.state else { return false };
        let tip =
            |server| self.reports.get(&server).filter(|it| it.log.epoch == config.epoch)?.log.tip;
        tip(target).is_some()
            && tip(target) == config.members.first().and_then(|first| tip(first.server))
    }

    pub(super) fn stale_servers(&self) -> Vec<ServerId> {
        self.reports
            .iter()
            .filter(|(_, status)| status.is_stale)
            .map(|(server, _)| *server)
            .collect()
    }

    /// Excludes a target for a while. Returns `false` if it already was.
    pub(super) fn refuse(&mut self, server: ServerId, now: BootTime) -> bool {
        let is_news = !self.has_refused(server, now);
        self.refused.insert(server, now);
        is_news
    }

    pub(super) fn is_refused(&self, now: BootTime) -> bool {
        self.refused.keys().any(|server| self.has_refused(*server, now))
    }

    pub(super) fn has_refused(&self, server: ServerId, now: BootTime) -> bool {
        self.refused.get(&server).is_some_and(|refused| now.since(*refused) < REFUSAL_PAUSE)
    }
}
