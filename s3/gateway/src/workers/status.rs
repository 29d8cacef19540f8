//! Measures the garbage backlog, the quarantine and the clock, and publishes them for the masters to show.

use dulse_s3_store::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        gc::{
            garbage::{self, Garbage},
            holds::Hold,
        },
        keys::{self, Table},
        recovery::{outdated, restore},
        store::Store,
        walk::Walk,
    },
};
use dulse_shared::wire::{EventTargetStatus, FindingCode, S3Status};
use serde::{Deserialize, Serialize};

use super::{events, master_keys};

/// The number of entries at which counting stops, so that a large backlog or quarantine does not
/// overload the catalog.
const MAX_COUNTED: u64 = 100_000;
/// The age of the garbage backlog, in grace periods, beyond which it is a health finding.
const STALLED_GRACE_PERIODS: u64 = 4;
/// The difference between the wall clock and trusted time beyond which it is a health finding.
const MAX_CLOCK_GAP_MS: u64 = 10 * 60_000;

/// The status row that gateways publish in the catalog. Older readers ignore `event_targets`.
#[derive(PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct StatusRow {
    #[serde(flatten)]
    pub(crate) status: S3Status,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) event_targets: Vec<EventTargetStatus>,
}

impl RowValue for StatusRow {}

pub(crate) async fn read(store: &Store) -> Result<StatusRow> {
    Ok(codec::get(store.catalog(), Table::Status.prefix())
        .await?
        .map(|row| row.value)
        .unwrap_or_default())
}

pub(crate) async fn publish(store: &Store) -> Result<()> {
    let mut status = S3Status::default();
    let began = store.clock.boot();
    let unheld = measure_backlog(store, &mut status).await?;
    let mut quarantine = store.walk(Table::Quarantine.prefix()).heads_only().page_size(usize::MAX);
    while status.quarantined_needles < MAX_COUNTED
        && let Some((_, size)) = quarantine.next_row().await?
    {
        status.quarantined_needles += 1;
        status.quarantined_bytes += size.value.parse().unwrap_or(0);
    }
    let mut retained = store.walk(keys::retained_garbage());
    while status.quarantined_needles < MAX_COUNTED
        && let Some((key, _)) = retained.next_row().await?
    {
        let (needles, bytes) = keys::extent_of(&key);
        status.quarantined_needles += needles;
        status.quarantined_bytes += bytes;
    }
    status.findings = findings(store, &status, unheld).await?;
    let status = StatusRow { status, event_targets: events::status::measure_all(store).await? };
    if status != read(store).await? {
        let mut txn = store.begin();
        txn.writes.put(Table::Status.prefix(), &status)?;
        txn.commit().await?;
    }
    *store.progress.status_measured_at.lock() = Some(began);
    Ok(())
}

/// Garbage entries that are due.
#[derive(Clone, Copy, Default)]
struct Backlog {
    entries: u64,
    /// How long the oldest entry has been due.
    age_secs: u64,
}

impl Backlog {
    fn add(&mut self, age_secs: u64) {
        self.entries += 1;
        self.age_secs = self.age_secs.max(age_secs);
    }
}

/// Sets the whole garbage backlog in `status`, and returns the part that no backup or download
/// holds.
async fn measure_backlog(store: &Store, status: &mut S3Status) -> Result<Backlog> {
    let mut all = Backlog::default();
    let mut unheld = Backlog::default();
    let now_ms = store.now().await?.trusted_ms;
    let holds = store.walk(Table::Holds.prefix()).all::<Hold>().await?;
    let due = Walk::over(store.catalog(), garbage::due_range(store, Table::Garbage, now_ms));
    let retries_head = garbage::due_range(store, Table::GarbageRetries, now_ms).start;
    let retries = store.walk(Table::GarbageRetries.prefix()).starting_at(retries_head);
    for mut walk in [due, retries] {
        for _ in 0..MAX_COUNTED {
            let Some((key, row)) = walk.next_row().await? else { break };
            // The collector reports an invalid entry; here it is only counted.
            let entry: Garbage = codec::decode(&key, &row.value).unwrap_or_default();
            let due_ms = entry.retry.map_or(keys::due_ms_of(&key), |retry| retry.first_due_ms);
            let Some(age_ms) = now_ms.checked_sub(due_ms) else { continue };
            all.add(age_ms / 1_000);
            if !holds.iter().any(|hold| hold.value.covers(&entry)) {
                unheld.add(age_ms / 1_000);
            }
        }
    }
    status.gc_backlog = all.entries;
    status.gc_backlog_age_secs = all.age_secs;
    Ok(unheld)
}

/// The S3 health findings, each as a code and a message. They are shown without authentication, so
/// they name no bucket, key or fid.
async fn findings(
    store: &Store,
    status: &S3Status,
    unheld: Backlog,
) -> Result<Vec<(String, String)>> {
    let mut findings = Vec::new();
    let mut add = |code: FindingCode, message: &str| {
        findings.push((code.as_str().to_owned(), message.to_owned()))
    };
    let stalled_secs = STALLED_GRACE_PERIODS * store.gc_grace.as_secs();
    if restore::is_unfinished(&mut store.begin()).await? {
        add(FindingCode::S3RestoreUnfinished, restore::UNFINISHED);
    } else if let Some(marker) = outdated::marker(store.catalog()).await? {
        // After a recovery, operators wait for a healthy cluster before they rebuild its empty catalog.
        if marker.value.is_urgent
            || store.walk(Table::Buckets.prefix()).page_size(1).peek().await?.is_some()
        {
            add(FindingCode::S3CatalogOutdated, outdated::MESSAGE);
        }
    } else if unheld.age_secs > stalled_secs {
        let Backlog { entries, age_secs } = unheld;
        let message = format!(
            "S3 garbage collection has a backlog of {entries} entries, the oldest due for \
             {age_secs} s: look for unavailable or read-only volumes, and at the gateways' logs"
        );
        add(FindingCode::S3GcBacklog, &message);
    } else if status.gc_backlog_age_secs > stalled_secs {
        let message = format!(
            "a backup, mirror or download holds S3 garbage that has been due for {} s, so its space is \
             not freed: wait for it to end, or stop it",
            status.gc_backlog_age_secs
        );
        add(FindingCode::S3GcPaused, &message);
    }
    let now = store.now().await?;
    let gap_ms = now.latest_ms() - now.earliest_ms();
    if gap_ms > MAX_CLOCK_GAP_MS && !store.is_clock_starting() {
        let message = format!(
            "a gateway's clock differs from S3's trusted time by {} minutes, which delays lifecycle rules and \
             the end of retention: correct the clock, or run `dulse s3 confirm-clock` if it is right",
            (gap_ms + 30_000) / 60_000
        );
        add(FindingCode::S3ClockUnconfirmed, &message);
    }
    findings.extend(master_keys::findings(store).await?);
    Ok(findings)
}
