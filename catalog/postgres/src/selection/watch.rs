//! A gateway's periodic verification of its catalog. Faults are logged, and sent to the masters for
//! their health report.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{
    Commit, Problem, Scan,
    changes::Trimmer,
    lineage::ReceiptSweeper,
    placement::{FAULT_KEY, Fault, PAUSED},
};
use dulse_shared::{net::tasks::Tasks, wire::Code};

use super::{
    catalog::SelectedCatalog,
    readiness::Responder,
    refusal::{self, REFUSED},
};

/// The time between verifications of a database. A rollback goes undetected if it loses only the
/// unanchored commits of the last interval.
const DATABASE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of verifications after which even an idle cluster anchors its database, so that a
/// clone of its masters is refused, and not the original.
const CHECKS_PER_ANCHOR: u64 = 5;
/// The time between verifications of the embedded catalog, which serve only for health reporting.
const EMBEDDED_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for the final verification, which covers the commits made just before shutdown.
const STOP_LIMIT: Duration = Duration::from_secs(1);
/// The time between sweeps for abandoned commit receipts. It is far longer than any request needs
/// its receipt.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum time between trims of the change log, which can exceed its limits by the writes of
/// one interval. Gateways randomize the interval, so that they take turns.
const TRIM_INTERVAL: Duration = Duration::from_secs(30);

struct Watcher {
    catalog: Arc<SelectedCatalog>,
    gateway: String,
    /// The most recently logged fault.
    fault: Option<Problem>,
    /// Whether the masters may hold a fault report under this gateway's name, even from an earlier
    /// run.
    may_be_reported: bool,
    /// Whether the database was the selected back end at the last check, so that only a change is
    /// logged.
    uses_database: bool,
    responder: Responder,
}

impl SelectedCatalog {
    /// Starts the background tasks that verify and tidy a gateway's catalog until `tasks` stop.
    /// `gateway` is the `host:port` under which faults are reported.
    pub fn spawn_watcher(self: Arc<Self>, gateway: String, tasks: &Tasks) {
        self.clone().spawn_sweeper(tasks);
        self.clone().spawn_trimmer(tasks);
        let has_database = self.selector.database.is_some();
        let interval = if has_database { DATABASE_INTERVAL } else { EMBEDDED_INTERVAL };
        let mut watcher = Watcher {
            catalog: self,
            responder: Responder::new(gateway.clone()),
            gateway,
            fault: None,
            may_be_reported: true,
            uses_database: has_database,
        };
        let inner = tasks.clone();
        tasks.spawn("catalog verification", async move {
            for check in (1_u64..).take_while(|_| !inner.is_stopping()) {
                if check.is_multiple_of(CHECKS_PER_ANCHOR) {
                    watcher.catalog.request_anchor();
                }
                tokio::select! {
                    () = inner.stopped() => {}
                    () = watcher.check() => drop(inner.pause(interval).await),
                }
            }
            if has_database {
                drop(tokio::time::timeout(STOP_LIMIT, watcher.catalog.verify()).await);
            }
        });
    }

    fn spawn_trimmer(self: Arc<Self>, tasks: &Tasks) {
        let inner = tasks.clone();
        tasks.spawn("catalog change log", async move {
            let mut trimmer = Trimmer::default();
            let mut last_error = None;
            while inner.pause(rand::random_range(TRIM_INTERVAL / 2..TRIM_INTERVAL)).await {
                // The watcher reports a back end that cannot be used.
                let Ok(backend) = self.backend().await else { continue };
                let error = tokio::select! {
                    () = inner.stopped() => break,
                    trimmed = trimmer.trim(backend) => trimmed.err(),
                };
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    tracing::warn!(
                        "S3: cannot trim the catalog's change log, and will retry: {error}"
                    );
                }
                last_error = error;
            }
        });
    }

    fn spawn_sweeper(self: Arc<Self>, tasks: &Tasks) {
        let inner = tasks.clone();
        tasks.spawn("catalog receipts", async move {
            let mut sweeper = ReceiptSweeper::default();
            while inner.pause(SWEEP_INTERVAL).await {
                let sweep = async { sweeper.sweep(self.backend().await?).await };
                if let Err(error) = sweep.await {
                    tracing::debug!(
                        "S3: cannot delete the receipts of interrupted requests: {error}"
                    );
                }
            }
        });
    }
}

impl Watcher {
    async fn check(&mut self) {
        let reported = match self.catalog.verify_showing_pause().await {
            Ok(()) => self.clear().await,
            Err(problem) if problem.code == PAUSED => self.report(refusal::is_switching()).await,
            Err(problem) => self.report(problem).await,
        };
        if let Err(error) = reported {
            tracing::debug!("S3: cannot report the catalog's state to the masters: {error}");
        }
        self.log_selection();
        let selector = &self.catalog.selector;
        if let Some(database) = selector.database.as_deref()
            && selector.known().is_some_and(|selection| selection.binding.is_none())
        {
            self.responder.respond(&*selector.masters, database).await;
        }
    }

    fn log_selection(&mut self) {
        let Some(selection) = self.catalog.selector.known() else { return };
        let used_database = std::mem::replace(&mut self.uses_database, selection.binding.is_some());
        match (used_database, self.uses_database) {
            (true, false) => tracing::warn!(
                "S3: the cluster uses the embedded catalog, not the database: run `dulse s3 catalog migrate \
                 --to postgres`, or remove --catalog-url and DULSE_CATALOG_URL"
            ),
            (false, true) => tracing::info!("S3: the catalog is now in the database"),
            _ => {}
        }
    }

    async fn report(&mut self, problem: Problem) -> Result<(), Problem> {
        let is_refusal = problem.code == REFUSED;
        if !is_refusal && self.catalog.selector.database.is_none() {
            return Ok(());
        }
        if !is_refusal && self.fault.is_none() {
            // A leader election also fails a verification, and the masters report their own faults.
            // So check them, and retry once.
            self.catalog.selector.masters.scan(&Scan::default()).await?;
            if self.catalog.verify().await.is_ok() {
                return Ok(());
            }
        }
        let at_ms = self.catalog.selector.masters.scan(&Scan::default()).await?.now_ms;
        if self.fault.as_ref() != Some(&problem) {
            tracing::error!("S3 requests fail: {problem}");
        }
        let refusal = is_refusal.then(|| problem.message.clone());
        self.fault = Some(problem);
        self.may_be_reported = true;
        let fault = serde_json::to_string(&Fault { gateway: self.gateway.clone(), refusal, at_ms })
            .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
        let rows = vec![(FAULT_KEY.to_owned(), Some(fault.into()))];
        self.catalog.selector.masters.commit(&Commit { rows, ..Commit::default() }).await.map(drop)
    }

    async fn clear(&mut self) -> Result<(), Problem> {
        if self.fault.take().is_some() {
            tracing::info!("S3: the catalog is available again");
        }
        if !self.may_be_reported {
            return Ok(());
        }
        let masters = &self.catalog.selector.masters;
        let row = masters.get(&[FAULT_KEY.to_owned()]).await?.pop().flatten();
        let is_own = |value: &str| {
            serde_json::from_str(value).is_ok_and(|it: Fault| it.gateway == self.gateway)
        };
        let Some(row) = row.filter(|row| is_own(&row.value)) else {
            self.may_be_reported = false;
            return Ok(());
        };
        let expect = vec![(FAULT_KEY.to_owned(), row.revision)];
        let rows = vec![(FAULT_KEY.to_owned(), None)];
        masters.commit(&Commit { expect, rows, ..Commit::default() }).await.map(drop)
    }
}
