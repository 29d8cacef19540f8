//! The operator's interface to the workers: check, quarantine, rebuild, purge and the trusted clock.

use std::fmt;

use dulse_catalog::{Catalog, Problem};
use dulse_shared::id::Fid;

use crate::{
    data::{needles::Needle, record::Record},
    error::{Error, Result},
    gateway::Gateway,
    metadata::{keys::Table, lease, restore},
    workers::{
        check,
        quarantine::{self, InProgress, PurgeReport},
        rebuild::{OnConflict, RebuildReport, RebuildRun},
        recount,
    },
};

/// A needle as volume servers list it: its fid, its size, and its name-value pairs as JSON.
pub(crate) type ListedNeedle = (Fid, u64, String);

/// An unreferenced needle.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NeedleInfo {
    /// Its id.
    pub fid: Fid,
    /// In bytes.
    pub size: u64,
    /// The `bucket/key` that it was uploaded for, with control characters escaped.
    pub object: String,
}

impl NeedleInfo {
    fn of(needle: &Needle) -> Self {
        Self { fid: needle.fid, size: needle.size, object: needle.record.path().to_string() }
    }
}

impl fmt::Display for NeedleInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} bytes of {}", self.fid, self.size, self.object)
    }
}

/// Administers a cluster's S3 data. Every method is safe while gateways run, and can be repeated.
pub struct Admin(Gateway);

impl Admin {
    /// Works through a gateway, which needs no workers.
    pub fn new(gateway: Gateway) -> Self {
        Self(gateway)
    }

    /// Those of the needles that the catalog does not know at all. Plain files are ignored.
    pub async fn orphans(&self, needles: Vec<ListedNeedle>) -> Result<Vec<NeedleInfo>, Problem> {
        let orphans =
            quarantine::orphans(&self.0.storage, parse(needles), InProgress::Skip).await?;
        Ok(orphans.iter().map(NeedleInfo::of).collect())
    }

    /// Quarantines the orphans among the needles, and returns their number.
    pub async fn quarantine(&self, needles: Vec<ListedNeedle>) -> Result<u64, Problem> {
        Ok(self.quarantine_with(needles, InProgress::Skip).await?)
    }

    /// Like [`Self::quarantine`], but does not wait for uploads that seem to be in progress: they fail with 503.
    pub async fn quarantine_for_rebuild(&self, needles: Vec<ListedNeedle>) -> Result<u64, Problem> {
        Ok(self.quarantine_with(needles, InProgress::Fence).await?)
    }

    async fn quarantine_with(
        &self,
        needles: Vec<ListedNeedle>,
        in_progress: InProgress,
    ) -> Result<u64> {
        restore::require_finished(&mut self.0.store().begin()).await?;
        let orphans = quarantine::orphans(&self.0.storage, parse(needles), in_progress).await?;
        let count = orphans.len() as u64;
        quarantine::add(self.0.store(), orphans).await?;
        Ok(count)
    }

    /// Calls `visit` for each needle in quarantine.
    pub async fn list_quarantine(&self, mut visit: impl FnMut(NeedleInfo)) -> Result<(), Problem> {
        let mut walk = self.0.store().walk(Table::Quarantine.prefix());
        while let Some(row) = walk.next().await? {
            visit(NeedleInfo::of(&row.value));
        }
        Ok(())
    }

    /// Turns quarantined needles back into objects, once all needles were passed to
    /// [`Self::quarantine_for_rebuild`].
    pub async fn rebuild(&self, on_conflict: OnConflict) -> Result<RebuildReport, Problem> {
        self.finish_rebuild(&self.begin_rebuild(on_conflict).await?).await
    }

    /// Begins a rebuild with more options. Pass all needles to [`Self::quarantine_for_rebuild`] next.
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

    /// Has the quarantined needles deleted permanently, except those under object lock.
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
