//! Tracks the mirrors and named backups that report to this cluster, and their age.
//!
//! Ages are computed from stored times, so a dead mirror's age keeps growing. Problems are notices,
//! which do not affect the verdict, because a rolling upgrade must not wait for another site.

use std::collections::BTreeMap;

use dulse_master_raft::{cluster_state::Command, finding::Finding};
use dulse_shared::{
    shell::ShellCommand,
    terminal::prose,
    wire::{
        Code, Commit, FindingCode, Problem, bounded_sentence,
        mirror::{MirrorEvent, MirrorStatus},
        status::{DestinationKind, DestinationReport, DestinationStatus},
    },
};
use serde::{Deserialize, Serialize};

use super::file_systems;
use crate::cluster::Cluster;

/// The key of the embedded catalog's row that holds all mirrors and named backups, by name. Like
/// all rows whose keys begin with `#`, it is neither exported nor migrated.
const KEY: &str = "#mirrors";
/// The maximum number of mirrors and named backups, which all share one catalog row.
const MAX_DESTINATIONS: usize = 16;

/// The stored state of one mirror or named backup. The fields that have a serde default are written
/// from feature level 6.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Destination {
    /// When the last complete round began, or the first round if none has completed, by the
    /// leader's clock.
    pub(super) since_ms: u64,
    has_completed: bool,
    pub(super) max_age_secs: u64,
    error: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) kind: DestinationKind,
    /// Whether the last complete round was written to a file system that holds a volume server's
    /// data.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) shares_file_system: bool,
    /// Whether verification has found damage that no complete round has repaired.
    #[serde(default, skip_serializing_if = "is_default")]
    is_damaged: bool,
    /// The last complete run's warning about generations that will expire. Written from feature
    /// level 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expiring: Option<String>,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn load(cluster: &Cluster) -> BTreeMap<String, Destination> {
    let row = cluster.log.catalog_row(KEY);
    row.and_then(|row| serde_json::from_str(&row.value).ok()).unwrap_or_default()
}

/// The destinations that have a complete backup without known damage. Do not call it inside [`Cluster::read`].
pub(super) fn restorable(cluster: &Cluster) -> impl Iterator<Item = Destination> {
    load(cluster).into_values().filter(|it| it.has_completed && !it.is_damaged)
}

/// Records the report of a mirror or a named backup. Fails unless this master is the leader.
pub async fn record(cluster: &Cluster, mut report: DestinationReport) -> Result<(), Problem> {
    cluster.log.require_leadership()?;
    report.expiring = report.expiring.as_deref().map(bounded_sentence);
    let shares_file_system = file_systems::is_shared(cluster, report.file_system.as_ref());
    let _alone = cluster.decisions.lock().await;
    let mut destinations = load(cluster);
    apply(&mut destinations, report, shares_file_system, cluster.wall_ms())?;
    let value = serde_json::to_string(&destinations)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let commit = Commit { rows: vec![(KEY.to_owned(), Some(value.into()))], ..Commit::default() };
    cluster.log.propose(Command::ChangeCatalog { commits: vec![commit] }).await?;
    Ok(())
}

/// The notices about destinations whose changed `--keep` flags will expire generations. Do not call
/// it inside [`Cluster::read`].
pub(super) fn expiry_notices(cluster: &Cluster) -> impl Iterator<Item = Finding> {
    load(cluster).into_iter().filter_map(|(name, Destination { kind, expiring, .. })| {
        let sentence = format!("in the {} {name}, {}", kind.noun(), expiring?);
        Some(Finding::new(FindingCode::MirrorExpiring, sentence))
    })
}

fn apply(
    destinations: &mut BTreeMap<String, Destination>,
    DestinationReport { name, event, kind, is_damaged, expiring, .. }: DestinationReport,
    shares_file_system: bool,
    now_ms: u64,
) -> Result<(), Problem> {
    let refused = |message: String| Problem::new(Code::BadRequest, message);
    DestinationReport::parse_name(&name).map_err(refused)?;
    let is_full = destinations.len() >= MAX_DESTINATIONS;
    match (event, destinations.get_mut(&name)) {
        (MirrorEvent::Started { .. }, None) if is_full => {
            return Err(refused(format!(
                "the status lists at most {MAX_DESTINATIONS} mirrors and named backups: run `dulse \
                 backup retire`"
            )));
        }
        (MirrorEvent::Started { max_age_secs }, None) => {
            let new = Destination { since_ms: now_ms, max_age_secs, kind, ..Default::default() };
            destinations.insert(name, new);
        }
        (MirrorEvent::Started { max_age_secs }, Some(destination)) => {
            destination.max_age_secs = max_age_secs;
            destination.kind = kind;
        }
        (MirrorEvent::Completed { round_ms }, Some(destination)) => {
            *destination = Destination {
                since_ms: now_ms.saturating_sub(round_ms),
                has_completed: true,
                error: None,
                shares_file_system,
                is_damaged: false,
                expiring,
                ..*destination
            };
        }
        (MirrorEvent::Failed { error }, Some(destination)) => {
            destination.error = Some(bounded_sentence(&error));
            destination.is_damaged |= is_damaged;
        }
        (MirrorEvent::Forgotten, Some(_)) => drop(destinations.remove(&name)),
        (MirrorEvent::Forgotten, None) => {
            let message =
                format!("there is no mirror {name}, nor such a backup: see `dulse status`");
            return Err(refused(message));
        }
        (MirrorEvent::Completed { .. } | MirrorEvent::Failed { .. }, None) => {}
    }
    Ok(())
}

/// Returns the status of every mirror and named backup. Do not call it inside [`Cluster::read`].
pub(super) fn read(cluster: &Cluster) -> Vec<DestinationStatus> {
    let now_ms = cluster.wall_ms();
    load(cluster).into_iter().map(|(name, stored)| describe(name, stored, now_ms)).collect()
}

fn describe(name: String, destination: Destination, now_ms: u64) -> DestinationStatus {
    let Destination { since_ms, has_completed, max_age_secs, error, kind, .. } = destination;
    let age_secs = now_ms.saturating_sub(since_ms) / 1000;
    let is_late = age_secs > max_age_secs;
    let state = match error {
        Some(_) => "failing",
        // A mirror's first round may take far longer than its `--max-age`. A backup's overdue first
        // run was probably killed.
        None if is_late && (has_completed || kind == DestinationKind::Backup) => "late",
        None if has_completed => "current",
        None => "copying",
    };
    let status = MirrorStatus { name, state: state.to_owned(), age_secs, max_age_secs, error };
    DestinationStatus { status, kind, shares_file_system: destination.shares_file_system }
}

pub(super) fn notices(destination: &DestinationStatus) -> impl Iterator<Item = Finding> {
    let MirrorStatus { name, age_secs, max_age_secs, error, .. } = &destination.status;
    let noun = destination.kind.noun();
    let round = if destination.kind == DestinationKind::Backup { "run" } else { "round" };
    let late = (age_secs > max_age_secs).then(|| {
        let retire = ShellCommand::new("dulse backup retire").arg(name);
        let sentence = format!(
            "the {noun} {name} has no complete {round} from the last {age_secs} seconds: see its \
             log, or run `{retire}` if it was retired"
        );
        Finding::new(FindingCode::MirrorLate, sentence)
    });
    let failing = error.as_ref().map(prose).map(|error| {
        let sentence = format!(
            "the last {round} of the {noun} {name} failed: {error}; it falls behind \
             until you remove that cause"
        );
        Finding::new(FindingCode::MirrorFailing, sentence)
    });
    late.into_iter().chain(failing)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STARTED: MirrorEvent = MirrorEvent::Started { max_age_secs: 60 };
    const COMPLETED: MirrorEvent = MirrorEvent::Completed { round_ms: 0 };

    fn report(kind: DestinationKind, event: MirrorEvent, is_damaged: bool) -> DestinationReport {
        DestinationReport { is_damaged, ..DestinationReport::new("a".to_owned(), kind, event) }
    }

    #[test]
    fn a_mirror_without_new_facts_is_stored_in_the_released_format() {
        let mut all = BTreeMap::new();
        for event in [STARTED, COMPLETED] {
            apply(&mut all, report(DestinationKind::Mirror, event, false), false, 5).unwrap();
        }
        let expected =
            r#"{"a":{"since_ms":5,"has_completed":true,"max_age_secs":60,"error":null}}"#;
        assert_eq!(serde_json::to_string(&all).unwrap(), expected);
    }

    #[test]
    fn a_stored_row_of_level_6_is_read() {
        let row = include_str!("../../../../tests/fixtures/mirrors-2.json");
        let all: BTreeMap<String, Destination> = serde_json::from_str(row).unwrap();
        let stored = &all["nightly"];
        assert!(stored.kind == DestinationKind::Backup && stored.shares_file_system);
        assert!(stored.is_damaged);
    }

    #[test]
    fn only_a_complete_run_ends_damage() {
        let failed = || MirrorEvent::Failed { error: "why".to_owned() };
        let mut all = BTreeMap::new();
        for (event, reports_damage, is_damaged) in [
            (STARTED, false, false),
            (failed(), false, false),
            (failed(), true, true),
            (STARTED, false, true),
            (failed(), false, true),
            (COMPLETED, false, false),
        ] {
            let report = report(DestinationKind::Backup, event, reports_damage);
            apply(&mut all, report, false, 0).unwrap();
            assert_eq!(all["a"].is_damaged, is_damaged);
        }
    }

    #[test]
    fn a_first_backup_that_never_ends_becomes_late() {
        let state = |kind, now_ms| {
            let first = Destination { max_age_secs: 60, kind, ..Destination::default() };
            describe(String::new(), first, now_ms).status.state
        };
        assert_eq!(state(DestinationKind::Backup, 60_000), "copying");
        assert_eq!(state(DestinationKind::Backup, 61_000), "late");
        assert_eq!(state(DestinationKind::Mirror, 61_000), "copying");
    }
}
