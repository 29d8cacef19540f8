//! The mirrors that report to this cluster, and their age.
//!
//! Ages follow from stored times, so that of a dead mirror grows. Its troubles are notices, not findings: a
//! rolling upgrade must not wait for another site.

use std::collections::BTreeMap;

use dulse_master_raft::{cluster_state::Command, finding::Finding};
use dulse_shared::wire::{
    Code, Commit, FeatureLevel, FindingCode, Problem, bounded_sentence,
    mirror::{MirrorEvent, MirrorReport, MirrorStatus},
};
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;

/// The row of all mirrors, by name, in the embedded catalog. Like all that begin with `#`, it is neither
/// exported nor migrated.
const KEY: &str = "#mirrors";
/// They share one row.
const MAX_MIRRORS: usize = 16;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Mirror {
    /// When its last complete round began, or else its first one, by the leader's clock.
    pub(super) since_ms: u64,
    has_completed: bool,
    pub(super) max_age_secs: u64,
    error: Option<String>,
}

fn load(cluster: &Cluster) -> BTreeMap<String, Mirror> {
    let row = cluster.log.catalog_row(KEY);
    row.and_then(|row| serde_json::from_str(&row.value).ok()).unwrap_or_default()
}

/// The mirrors that have completed a round. Do not call it inside [`Cluster::read`].
pub(super) fn completed(cluster: &Cluster) -> impl Iterator<Item = Mirror> {
    load(cluster).into_values().filter(|mirror| mirror.has_completed)
}

/// Stores a report, on the leader.
pub async fn record(cluster: &Cluster, report: MirrorReport) -> Result<(), Problem> {
    cluster.log.require_leadership()?;
    let message = "mirrors need feature level 3: run `dulse cluster finalize-upgrade`";
    cluster.require_level(FeatureLevel::CONVERGENCE, message)?;
    let _alone = cluster.decisions.lock().await;
    let mut mirrors = load(cluster);
    apply(&mut mirrors, report, cluster.wall_ms())?;
    let value = serde_json::to_string(&mirrors)
        .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let commit = Commit { rows: vec![(KEY.to_owned(), Some(value.into()))], ..Commit::default() };
    cluster.log.propose(Command::ChangeCatalog { commits: vec![commit] }).await?;
    Ok(())
}

fn apply(
    mirrors: &mut BTreeMap<String, Mirror>,
    MirrorReport { name, event }: MirrorReport,
    now_ms: u64,
) -> Result<(), Problem> {
    let refused = |message: String| Problem::new(Code::BadRequest, message);
    MirrorReport::parse_name(&name).map_err(refused)?;
    let is_full = mirrors.len() >= MAX_MIRRORS;
    match (event, mirrors.get_mut(&name)) {
        (MirrorEvent::Started { .. }, None) if is_full => {
            return Err(refused(format!(
                "the status lists at most {MAX_MIRRORS} mirrors: run `dulse cluster forget-mirror`"
            )));
        }
        (MirrorEvent::Started { max_age_secs }, None) => {
            mirrors.insert(name, Mirror { since_ms: now_ms, max_age_secs, ..Mirror::default() });
        }
        (MirrorEvent::Started { max_age_secs }, Some(mirror)) => mirror.max_age_secs = max_age_secs,
        (MirrorEvent::Completed { round_ms }, Some(mirror)) => {
            mirror.since_ms = now_ms.saturating_sub(round_ms);
            (mirror.has_completed, mirror.error) = (true, None);
        }
        (MirrorEvent::Failed { error }, Some(mirror)) => {
            mirror.error = Some(bounded_sentence(&error))
        }
        (MirrorEvent::Forgotten, Some(_)) => drop(mirrors.remove(&name)),
        (MirrorEvent::Forgotten, None) => {
            return Err(refused(format!("there is no mirror {name}: see `dulse status`")));
        }
        (MirrorEvent::Completed { .. } | MirrorEvent::Failed { .. }, None) => {}
    }
    Ok(())
}

/// Do not call it inside [`Cluster::read`].
pub(super) fn read(cluster: &Cluster) -> Vec<MirrorStatus> {
    let describe = |(name, Mirror { since_ms, has_completed, max_age_secs, error })| {
        let age_secs = cluster.wall_ms().saturating_sub(since_ms) / 1000;
        let state = match error {
            Some(_) => "failing",
            None if !has_completed => "copying",
            None if age_secs > max_age_secs => "late",
            None => "current",
        };
        MirrorStatus { name, state: state.to_owned(), age_secs, max_age_secs, error }
    };
    load(cluster).into_iter().map(describe).collect()
}

pub(super) fn notices(mirror: &MirrorStatus) -> impl Iterator<Item = Finding> {
    let MirrorStatus { name, age_secs, max_age_secs, error, .. } = mirror;
    let late = (age_secs > max_age_secs).then(|| {
        let sentence = format!(
            "the mirror {name} has no complete round from the last {age_secs} seconds: see its log, \
             or run `dulse cluster forget-mirror {name}` if it was retired"
        );
        Finding::new(FindingCode::MirrorLate, sentence)
    });
    let failing = error.as_ref().map(|error| {
        let sentence = format!("the last round of the mirror {name} failed: {error}");
        Finding::new(FindingCode::MirrorFailing, sentence)
    });
    late.into_iter().chain(failing)
}
