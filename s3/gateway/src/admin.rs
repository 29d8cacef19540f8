//! The operator's interface to the workers: check, quarantine, rebuild, purge and the trusted clock.

use std::fmt;

use dulse_catalog::{Catalog, Problem};
use dulse_s3_store::{
    data::{needles::Needle, record::Record},
    error::{Error, Result},
    metadata::{background::lease, keys::Table, recovery::restore},
};
use dulse_shared::id::Fid;

use crate::{
    gateway::Gateway,
    rebuild::{OnConflict, RebuildReport, RebuildRun},
    workers::{
        check,
        quarantine::{self, InProgress, PurgeReport},
        recount,
        references::Suspects,
        retained,
    },
};

/// A needle as volume servers list it: its fid, its size, and its name-value pairs as JSON.
pub type ListedNeedle = (Fid, u64, String);

/// An unreferenced needle.
#[derive(Clone, Debug)]
pub struct NeedleInfo {
    /// The needle's file id.
    pub fid: Fid,
    /// The needle's size in bytes.
    pub size: u64,
    /// The `bucket/key` that the needle was uploaded for, with control characters escaped.
    pub object: String,
    /// Whether the needle's object is known to be deleted, overwritten or rejected, so that a
    /// rebuild does not restore it.
    pub is_garbage: bool,
}

impl NeedleInfo {
    fn of(needle: &Needle) -> Self {
        Self {
            fid: needle.fid,
            size: needle.size,
            object: needle.record.path().to_string(),
            is_garbage: false,
        }
    }
}

impl fmt::Display for NeedleInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} bytes of {}", self.fid, self.size, self.object)
    }
}

/// What a scan does with the needles that the catalog does not know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OrphanAction {
    /// Only reports them.
    Report,
    /// Quarantines them.
    Quarantine,
    /// Quarantines them without waiting for uploads in progress.
    QuarantineForRebuild,
}

/// A search for orphans: needles that the catalog does not know. It defers its decisions, so that
/// many pages of needles share one read of the garbage queue.
pub struct OrphanScan<'a, F> {
    gateway: &'a Gateway,
    action: OrphanAction,
    visit: F,
    suspects: Suspects,
    found: u64,
}

impl<F: FnMut(NeedleInfo)> OrphanScan<'_, F> {
    /// Adds the next page of needles to the scan. Needles that were not written through S3 are
    /// ignored.
    pub async fn add(&mut self, needles: Vec<ListedNeedle>) -> Result<(), Problem> {
        let storage = &self.gateway.storage;
        if self.action != OrphanAction::Report {
            restore::require_finished(&mut storage.store.begin()).await?;
        }
        let in_progress = match self.action {
            OrphanAction::Report | OrphanAction::Quarantine => InProgress::Skip,
            OrphanAction::QuarantineForRebuild => InProgress::Fence,
        };
        quarantine::add_suspects(storage, &mut self.suspects, parse(needles), in_progress).await?;
        if self.suspects.is_full() {
            self.decide().await?;
        }
        Ok(())
    }

    /// Classifies the remaining needles, and returns the total number of orphans.
    pub async fn finish(mut self) -> Result<u64, Problem> {
        self.decide().await?;
        Ok(self.found)
    }

    async fn decide(&mut self) -> Result<()> {
        while let Some(orphans) = self.suspects.next_page(&self.gateway.storage).await? {
            self.found += orphans.len() as u64;
            orphans.iter().map(NeedleInfo::of).for_each(&mut self.visit);
            if self.action != OrphanAction::Report {
                quarantine::add(self.gateway.store(), orphans).await?;
            }
        }
        Ok(())
    }
}

/// Administers a cluster's S3 data. Every method is safe while gateways run, and can be repeated.
pub struct Admin(Gateway);

impl Admin {
    /// Creates an `Admin` that uses the gateway's storage. The gateway's background workers need
    /// not be running.
    pub fn new(gateway: Gateway) -> Self {
        Self(gateway)
    }

    /// Begins a search for orphans that calls `visit` for each one. Needles that were not
    /// written through S3 are ignored.
    pub fn scan<F: FnMut(NeedleInfo)>(&self, action: OrphanAction, visit: F) -> OrphanScan<'_, F> {
        OrphanScan { gateway: &self.0, action, visit, suspects: Suspects::default(), found: 0 }
    }

    /// Calls `visit` for each needle in quarantine.
    pub async fn list_quarantine(&self, mut visit: impl FnMut(NeedleInfo)) -> Result<(), Problem> {
        let mut walk = self.0.store().walk(Table::Quarantine.prefix());
        while let Some(row) = walk.next().await? {
            visit(NeedleInfo::of(&row.value));
        }
        let visit =
            |needle: &Needle| visit(NeedleInfo { is_garbage: true, ..NeedleInfo::of(needle) });
        Ok(retained::list(&self.0.storage, visit).await?)
    }

    /// Begins a rebuild. Scan all needles with [`OrphanAction::QuarantineForRebuild`] next.
    pub async fn begin_rebuild(&self, on_conflict: OnConflict) -> Result<RebuildRun, Problem> {
        Ok(RebuildRun::begin(self.0.store(), on_conflict).await?)
    }

    /// Turns quarantined needles back into objects, and resumes the workers of an outdated catalog.
    pub async fn finish_rebuild(&self, run: &RebuildRun) -> Result<RebuildReport, Problem> {
        let mut report = run.finish(&self.0.storage).await?;
        if let Err(error) = recount::finish(self.0.store()).await {
            report.failures.push(format!("the usage of buckets: {error}"));
        }
        Ok(report)
    }

    /// Schedules the quarantined needles for permanent deletion, except those under object lock.
    pub async fn purge(&self) -> Result<PurgeReport, Problem> {
        let mut has_faults = false;
        check::check_rows(&self.0.storage, |_| has_faults = true).await?;
        if has_faults {
            let text = "objects lack their data, and the quarantine may hold the only copy: run \
                        `dulse s3 rebuild --replace`, then replace or delete what `dulse s3 check` names";
            return Err(Error::InvalidRequest(text).into());
        }
        Ok(quarantine::purge(&self.0.storage).await?)
    }

    /// How many rows checks, rebuilds and purges have examined through this gateway so far.
    pub fn examined_rows(&self) -> u64 {
        self.0.store().progress.maintenance_rows.get()
    }

    /// The persisted trusted time and this machine's wall clock, in milliseconds since 1970.
    pub async fn clocks(&self) -> Result<(u64, u64), Problem> {
        let now = self.0.store().now().await?;
        Ok((now.trusted_ms, now.wall_ms()))
    }

    /// Sets trusted time to this machine's wall clock.
    pub async fn confirm_clock(&self) -> Result<(), Problem> {
        Ok(self.0.store().confirm_clock().await?)
    }
}

fn parse(needles: Vec<ListedNeedle>) -> Vec<Needle> {
    let parse = |(fid, size, pairs): ListedNeedle| {
        Some(Needle { fid, size, record: Record::from_pairs(&pairs)? })
    };
    needles.into_iter().filter_map(parse).collect()
}

/// Reports each object, version or part whose needles are missing or wrong. Returns the number of rows checked.
pub async fn check_rows(gateway: &Gateway, report: impl FnMut(String)) -> Result<u64, String> {
    check::check_rows(&gateway.storage, report).await.map_err(|error| error.to_string())
}

/// The `host:port` of the gateway that last held the GC lease.
pub async fn gc_lease_holder(catalog: &dyn Catalog) -> Result<Option<String>, Problem> {
    Ok(lease::holder(catalog).await?)
}
