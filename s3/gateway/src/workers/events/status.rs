//! Measures each target's queue, for the published status and the command line.

use dulse_s3_store::{
    error::Result,
    metadata::{
        codec::Stored,
        events::{
            queue::{self, Counts},
            targets::{self, Target},
        },
        keys,
        replication::configuration,
        store::Store,
    },
};
use dulse_shared::wire::EventTargetStatus;

pub(super) const PAUSED: &str = "paused";

pub async fn measure(store: &Store, target: &Stored<Target>) -> Result<EventTargetStatus> {
    let name = keys::name_of(&target.key);
    let target = &target.value;
    let counts = Counts::read(store, name).await?;
    let oldest_ms = queue::oldest_ms(store, name).await?;
    let now_ms = store.now().await?.latest_ms();
    let is_full = counts.backlog() >= target.settings.max_backlog;
    let is_unused = match target.settings.endpoint.s3() {
        Some(endpoint) => configuration::find(store, &endpoint.source_bucket, name)
            .await?
            .is_none_or(|replication| replication.rules.iter().all(|rule| !rule.is_enabled)),
        None => false,
    };
    let state = match (target.paused_by, &target.last_error) {
        (Some(_), _) => PAUSED,
        _ if target.settings.refuses_when_full && is_full => "refusing",
        _ if is_unused => "unused",
        (None, Some(_)) => "failing",
        (None, None) if target.is_scanning() => "scanning",
        (None, None) => "active",
    };
    let mut status = EventTargetStatus::default();
    status.name = name.to_owned();
    status.state = state.to_owned();
    status.backlog = counts.backlog();
    status.is_replication = target.link.is_some();
    status.max_backlog = if status.is_replication { 0 } else { target.settings.max_backlog };
    status.lag_secs = oldest_ms.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms) / 1_000);
    if let Some(scans) = target.scans().filter(|_| !is_unused) {
        status.last_scan_age_secs =
            scans.ended_ms.map(|ended_ms| now_ms.saturating_sub(ended_ms) / 1_000);
        status.unreadable = scans.unreadable;
    }
    [status.delivered, status.failures, status.dropped] =
        [counts.delivered, counts.failures, counts.dropped]
            .map(|count| count.max(0).unsigned_abs());
    // Resuming a target resets its drop counter, but the versions that are still missing must stay
    // counted.
    status.dropped = status.dropped.max(target.scans().map_or(0, |scans| scans.incomplete));
    Ok(status)
}

pub async fn measure_all(store: &Store) -> Result<Vec<EventTargetStatus>> {
    let mut measured = Vec::new();
    for target in targets::all(store).await? {
        let name = keys::name_of(&target.key);
        if let Err(error) = queue::correct_count(store, name).await {
            tracing::debug!("S3: cannot check the counter of target {name}: {error}");
        }
        measured.push(measure(store, &target).await?);
    }
    Ok(measured)
}
