//! Tracks the last complete backup or mirror round, as the backup commands have reported it.
//!
//! The masters cannot see the backup itself, so they do not know whether it still exists.

use dulse_master_raft::{cluster_state::Command, finding::Finding};
use dulse_shared::{
    duration::in_words,
    wire::{
        Code, Commit, FindingCode, Problem, bounded_sentence,
        status::{BackupReport, DestinationKind},
    },
};
use serde::{Deserialize, Serialize};

use super::{
    file_systems,
    mirrors::{self, is_default},
};
use crate::cluster::Cluster;

/// The key of the embedded catalog's row for the last unnamed backup. The row is not exported, so a
/// restored cluster starts with no backup recorded.
const KEY: &str = "#backup";
/// The key of the row for the last unnamed backup that shares a file system with the data. It is
/// separate, so that such a backup does not displace the record of a safe one. Used from feature
/// level 6.
const SHARED_KEY: &str = "#backup-beside-data";
/// The age at which an unnamed backup counts as late: by then a weekly backup has been missed.
const LATE_SECS: u64 = 8 * 24 * 3_600;
/// The most warnings of other directories that a row keeps.
const MAX_OTHER_WARNINGS: usize = 16;
/// The maximum tolerated clock skew between masters.
const MAX_SKEW_MS: u64 = 60_000;

#[derive(Serialize, Deserialize)]
struct Row {
    /// When the backup began, by the leader's clock. If `is_damaged`, when the damage was reported.
    began_at_ms: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    is_damaged: bool,
    /// Whether the backup's file system was compared with the volume servers'. Set from feature
    /// level 6.
    #[serde(default, skip_serializing_if = "is_default")]
    is_checked: bool,
    /// The last complete run's warning about generations that will expire. Written from feature
    /// level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiring: Option<String>,
    /// The checksum of the directory's path. 0 if the command has not reported it.
    #[serde(default, skip_serializing_if = "is_default")]
    directory: u32,
    /// The warnings of the other directories that share this row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<ExpiryWarning>,
}

#[derive(Serialize, Deserialize)]
struct ExpiryWarning {
    directory: u32,
    began_at_ms: u64,
    sentence: String,
}

/// The warnings in a row whose backups are not late, the oldest first.
fn expiry_warnings(cluster: &Cluster, key: &str) -> Vec<ExpiryWarning> {
    let row = cluster.log.catalog_row(key).and_then(|row| serde_json::from_str(&row.value).ok());
    let Some(Row { began_at_ms, expiring, directory, mut others, .. }) = row else {
        return Vec::new();
    };
    others.extend(expiring.map(|sentence| ExpiryWarning { directory, began_at_ms, sentence }));
    others.retain(|it| cluster.wall_ms().saturating_sub(it.began_at_ms) / 1_000 <= LATE_SECS);
    others
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub(super) enum LastBackup {
    None,
    Complete(BackupAge),
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct BackupAge {
    /// The time since the backup began. It may lack any writes made since then.
    pub(super) age_secs: u64,
    pub(super) is_mirror: bool,
    pub(super) is_late: bool,
    /// Whether the backup has no name, and so no `--max-age` of its own.
    #[serde(default)]
    pub(super) is_unnamed: bool,
}

/// The recent backups that cannot be relied on, because they are damaged or share a file system
/// with the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct UnreliableBackups {
    /// The newest backup that shares a file system with a volume server's data.
    pub(super) on_shared_file_system: Option<BackupAge>,
    /// Whether a recent unnamed backup found its directory damaged, and none has completed since.
    pub(super) is_unnamed_damaged: bool,
}

/// Records the report of an unnamed backup. Fails unless this master is the leader.
pub async fn record(cluster: &Cluster, report: BackupReport) -> Result<(), Problem> {
    let BackupReport { round_ms, file_system, is_damaged, expiring, directory } = report;
    cluster.log.require_leadership()?;
    let key = if file_systems::is_shared(cluster, file_system.as_ref()) { SHARED_KEY } else { KEY };
    let is_checked = file_system.is_some();
    let began_at_ms = cluster.wall_ms().saturating_sub(round_ms);
    let expiring = expiring.as_deref().map(bounded_sentence);
    let mut others = expiry_warnings(cluster, key);
    // A warning of an unknown directory may be this one's.
    others.retain(|other| ![directory, 0].contains(&other.directory));
    others.drain(..others.len().saturating_sub(MAX_OTHER_WARNINGS));
    let row = Row { began_at_ms, is_damaged, is_checked, expiring, directory, others };
    let value = serde_json::to_string(&row)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let commit = Commit { rows: vec![(key.to_owned(), Some(value.into()))], ..Commit::default() };
    cluster.log.propose(Command::ChangeCatalog { commits: vec![commit] }).await?;
    Ok(())
}

/// Returns the newest reliable backup, and the backups that cannot be relied on. Do not call it
/// inside [`Cluster::read`].
pub(super) fn last(cluster: &Cluster) -> (LastBackup, UnreliableBackups) {
    let now_ms = cluster.wall_ms();
    let round = |began_at_ms: u64, late_secs, is_mirror| {
        let age_secs = now_ms.saturating_sub(began_at_ms) / 1_000;
        // Ignore a backup dated in the future, which would look new until the clock caught up.
        let is_past = began_at_ms <= now_ms.saturating_add(MAX_SKEW_MS);
        let is_late = age_secs > late_secs;
        is_past.then_some(BackupAge { age_secs, is_mirror, is_late, is_unnamed: false })
    };
    let mut protecting = Vec::new();
    let mut shared = Vec::new();
    let mut is_unnamed_damaged = false;
    for named in mirrors::restorable(cluster) {
        let rounds = if named.shares_file_system { &mut shared } else { &mut protecting };
        rounds.push(round(
            named.since_ms,
            named.max_age_secs,
            named.kind == DestinationKind::Mirror,
        ));
    }
    for key in [SHARED_KEY, KEY] {
        let Some(stored) = cluster.log.catalog_row(key) else { continue };
        let row = serde_json::from_str::<Row>(&stored.value).ok();
        let unnamed = row.as_ref().and_then(|row| round(row.began_at_ms, LATE_SECS, false));
        let unnamed = unnamed.map(|round| BackupAge { is_unnamed: true, ..round });
        // A backup from before the upgrade probably used the directory that is now known to share
        // the data's file system.
        let is_doubtful = row.as_ref().is_some_and(|row| !row.is_checked)
            && unnamed.zip(newest(&shared)).is_some_and(|(own, it)| it.age_secs <= own.age_secs);
        if row.is_some_and(|row| row.is_damaged) {
            // No command removes this record, so its warning ends once the directory seems retired.
            is_unnamed_damaged |= unnamed.is_none_or(|report| !report.is_late);
        } else if key == SHARED_KEY || is_doubtful {
            shared.push(unnamed);
        } else {
            protecting.push(unnamed);
        }
    }
    let last = match newest(&protecting) {
        Some(round) => LastBackup::Complete(round),
        None if !protecting.is_empty() || cluster.cluster_id().is_err() => LastBackup::Unknown,
        None => LastBackup::None,
    };
    (last, UnreliableBackups { on_shared_file_system: newest(&shared), is_unnamed_damaged })
}

/// The notices about backups without a name. No command retires such a backup, so it is late only
/// while there is no newer one.
pub(super) fn notices(
    last: LastBackup,
    unsound: UnreliableBackups,
) -> impl Iterator<Item = Finding> {
    let newest = match last {
        LastBackup::Complete(round) => Some(round),
        _ => unsound.on_shared_file_system,
    };
    let late = newest.filter(|round| round.is_unnamed && round.is_late).map(|round| {
        let sentence = format!(
            "the last backup is {} old: run `dulse backup create DIR`",
            in_words(round.age_secs)
        );
        Finding::new(FindingCode::MirrorLate, sentence)
    });
    let damaged = unsound.is_unnamed_damaged.then(|| {
        let sentence = "a backup without a name is damaged: see the output of its last run";
        Finding::new(FindingCode::MirrorFailing, sentence)
    });
    late.into_iter().chain(damaged)
}

/// The notices about backups without a name whose changed `--keep` flags will expire generations. No
/// command retires such a backup, so its notice ends once it is late. Do not call it inside
/// [`Cluster::read`].
pub(super) fn expiry_notices(cluster: &Cluster) -> impl Iterator<Item = Finding> {
    let warnings = [KEY, SHARED_KEY].into_iter().flat_map(|key| expiry_warnings(cluster, key));
    warnings.map(|warning| {
        let sentence = format!("in a backup without a name, {}", warning.sentence);
        Finding::new(FindingCode::MirrorExpiring, sentence)
    })
}

fn newest(rounds: &[Option<BackupAge>]) -> Option<BackupAge> {
    rounds.iter().flatten().min_by_key(|round| round.age_secs).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_or_damaged_backup_without_a_name_needs_an_operator() {
        let urgent = |is_late, is_unnamed, is_unnamed_damaged| -> Vec<String> {
            let round = BackupAge { age_secs: 1, is_mirror: false, is_late, is_unnamed };
            let unsound = UnreliableBackups { is_unnamed_damaged, ..UnreliableBackups::default() };
            let notices = notices(LastBackup::Complete(round), unsound);
            notices.filter(|it| it.summary().needs_operator()).map(|it| it.code.into()).collect()
        };
        assert!(urgent(false, true, false).is_empty());
        assert!(urgent(true, false, false).is_empty(), "a named one has its own notice");
        assert_eq!(urgent(true, true, true), ["MIRROR_LATE", "MIRROR_FAILING"]);
    }

    #[test]
    fn the_stored_rows_are_read_and_written_unchanged() {
        let released = include_str!("../../../../tests/fixtures/last-backup-1.json");
        let damaged = include_str!("../../../../tests/fixtures/last-backup-2.json");
        for (text, is_damaged) in [(released, false), (damaged, true)] {
            let row: Row = serde_json::from_str(text).unwrap();
            assert_eq!(row.is_damaged, is_damaged);
            assert_eq!(serde_json::to_string(&row).unwrap(), text.trim());
        }
    }
}
