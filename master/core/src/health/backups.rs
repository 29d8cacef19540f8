//! The last complete backup or mirror round, as those commands have reported it.
//!
//! The masters cannot see the backup itself, so they do not know whether it still exists.

use dulse_master_raft::cluster_state::Command;
use dulse_protocol::status::BackupReport;
use dulse_shared::wire::{Code, Commit, FeatureLevel, Problem};
use serde::{Deserialize, Serialize};

use super::mirrors;
use crate::cluster::Cluster;

/// The row in the embedded catalog. It is not exported, so a restored cluster begins without a backup.
const KEY: &str = "#backup";
/// A weekly backup has been missed by then.
const LATE_SECS: u64 = 8 * 24 * 3_600;
/// The difference between masters' clocks that is tolerated.
const MAX_SKEW_MS: u64 = 60_000;

#[derive(Serialize, Deserialize)]
struct Row {
    /// By the leader's clock.
    began_at_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub(super) enum LastBackup {
    None,
    Complete(Round),
    /// The feature level is too low to record one.
    AwaitsUpgrade,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Round {
    /// Since it began: it may lack later writes.
    pub(super) age_secs: u64,
    pub(super) is_mirror: bool,
    pub(super) is_late: bool,
}

/// Stores a report, on the leader.
pub async fn record(cluster: &Cluster, report: BackupReport) -> Result<(), Problem> {
    cluster.log.require_leadership()?;
    let message = "backups are recorded from feature level 5: run `dulse cluster finalize-upgrade`";
    cluster.require_level(FeatureLevel::MARKS, message)?;
    let row = Row { began_at_ms: cluster.wall_ms().saturating_sub(report.round_ms) };
    let value = serde_json::to_string(&row)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let commit = Commit { rows: vec![(KEY.to_owned(), Some(value.into()))], ..Commit::default() };
    cluster.log.propose(Command::ChangeCatalog { commits: vec![commit] }).await?;
    Ok(())
}

/// Do not call it inside [`Cluster::read`].
pub(super) fn last(cluster: &Cluster) -> LastBackup {
    let (row, now_ms) = (cluster.log.catalog_row(KEY), cluster.wall_ms());
    let round = |began_at_ms: u64, late_secs, is_mirror| {
        let age_secs = now_ms.saturating_sub(began_at_ms) / 1_000;
        // One from the future would look new until the clock has caught up.
        let is_past = began_at_ms <= now_ms.saturating_add(MAX_SKEW_MS);
        is_past.then_some(Round { age_secs, is_mirror, is_late: age_secs > late_secs })
    };
    let backup = row.map(|row| {
        let Row { began_at_ms } = serde_json::from_str(&row.value).ok()?;
        round(began_at_ms, LATE_SECS, false)
    });
    let mirrors = mirrors::completed(cluster).map(|it| round(it.since_ms, it.max_age_secs, true));
    let recorded: Vec<Option<Round>> = mirrors.chain(backup).collect();
    match recorded.iter().flatten().min_by_key(|round| round.age_secs) {
        Some(round) => LastBackup::Complete(*round),
        None if !recorded.is_empty() || cluster.cluster_id().is_err() => LastBackup::Unknown,
        None if cluster.feature_level() < FeatureLevel::MARKS => LastBackup::AwaitsUpgrade,
        None => LastBackup::None,
    }
}
