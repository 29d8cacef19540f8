//! Reports this gateway's state to every master. In return it verifies the S3 signatures of actions
//! on the masters' admin pages, and writes the audit lines of CLI commands to the access log.
//!
//! No S3 request depends on these reports.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use dulse_s3_store::{
    auth::{
        authorize::{Resource, authorize},
        decision::Decision,
        dry_run::DryRunContext,
        policy::action::Action,
        principals::Principal,
    },
    error::{Error, Result},
};
use dulse_shared::{
    clock::BootTime,
    net::{
        admin_key::AdminKey,
        listening::Listening,
        peer::{PeerClient, PeerError},
        public_tls::PublicTls,
        routes,
        tasks::Tasks,
    },
    version,
    wire::{GatewayOrders, GatewayReport, SignatureCheck},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::GatewayPort;
use crate::{api::response::observation::Observer, gateway::Gateway};

const INTERVAL: Duration = Duration::from_secs(1);
/// The report interval just after a CLI command's audit line has arrived. A command waits until a
/// gateway takes its line, so this keeps scripts and imports fast.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// How long the shorter report interval applies after a command's audit line has arrived.
const BUSY_PERIOD: Duration = Duration::from_secs(3);
/// How long the status names a gateway after its access log has dropped a line.
const DROP_NOTICE_PERIOD: Duration = Duration::from_secs(600);
/// The timeout for sending a report, and for looking up an access key.
const LIMIT: Duration = Duration::from_secs(2);
/// The timeout for the final report, which delays shutdown by at most this long.
const LAST_REPORT_LIMIT: Duration = Duration::from_millis(200);

impl GatewayPort {
    pub fn spawn_reports(&self, masters: Vec<String>, at: &Listening, port: u16, tasks: &Tasks) {
        let reporter = Reporter {
            gateway: self.pipeline.gateway.clone(),
            observer: self.observer.clone(),
            peers: PeerClient::new(at.identity.as_ref()),
            tls: at.tls.clone(),
            address: format!("{}:{port}", at.advertise),
            run: rand::random(),
            last_line_at: Mutex::default(),
            last_drop: Mutex::default(),
        };
        tasks.spawn("gateway reports", reporter.run(masters, tasks.clone()));
    }
}

struct Reporter {
    gateway: Gateway,
    observer: Arc<Observer>,
    peers: PeerClient,
    tls: Option<PublicTls>,
    address: String,
    run: u64,
    last_line_at: Mutex<Option<BootTime>>,
    /// The number of lines that the access log has dropped, and when it last rose.
    last_drop: Mutex<(u64, Option<BootTime>)>,
}

impl Reporter {
    async fn run(self, given: Vec<String>, tasks: Tasks) {
        let mut masters: BTreeSet<String> = given.iter().cloned().collect();
        loop {
            let responses = tokio::select! {
                all = join_all(masters.iter().map(|master| self.exchange(master))) => all,
                () = tasks.stopped() => break,
            };
            let learned: Vec<String> = responses.into_iter().flatten().flatten().collect();
            if !learned.is_empty() {
                masters = given.iter().cloned().chain(learned).collect();
            }
            if !tasks.pause(self.next_pause()).await {
                break;
            }
        }
        let mut last = self.report();
        last.is_stopping = true;
        // A master that misses the final report shows this gateway as unreachable for a while.
        join_all(masters.iter().map(|master| self.send(master, &last, LAST_REPORT_LIMIT))).await;
    }

    fn next_pause(&self) -> Duration {
        let clock = &self.gateway.store().clock;
        let is_busy = self.last_line_at.lock().is_some_and(|at| clock.since(at) < BUSY_PERIOD);
        if is_busy { BUSY_INTERVAL } else { clock.until_tick(INTERVAL) }
    }

    /// Sends a report to one master and carries out its orders. Returns all masters that it knows,
    /// including itself, or `None` if the report failed.
    async fn exchange(&self, master: &str) -> Option<Vec<String>> {
        let orders = self.send(master, &self.report(), LIMIT).await?;
        let logged = self.log_lines(orders.log_lines);
        if !orders.checks.is_empty() || !logged.is_empty() {
            let verdicts = join_all(orders.checks.iter().map(|check| self.verdict(check))).await;
            let mut report = self.report();
            report.verdicts = verdicts.into_iter().flatten().collect();
            report.logged = logged;
            self.send(master, &report, LIMIT).await;
        }
        Some(orders.other_masters.into_iter().chain([master.to_owned()]).collect())
    }

    /// Queues commands' audit lines for the access log, and returns the ids of those that fitted.
    /// The master offers the others again.
    fn log_lines(&self, lines: Vec<(u64, String)>) -> Vec<u64> {
        let Some(log) = self.observer.log.as_ref().filter(|_| !lines.is_empty()) else {
            return Vec::new();
        };
        *self.last_line_at.lock() = Some(self.gateway.store().clock.boot());
        lines.into_iter().filter_map(|(id, line)| log.enqueue(&line).then_some(id)).collect()
    }

    async fn send(
        &self,
        master: &str,
        report: &GatewayReport,
        limit: Duration,
    ) -> Option<GatewayOrders> {
        // Log only at debug level: a master that is down has its own health finding, and an older
        // master lacks this route.
        let log = |error: &PeerError| tracing::debug!("cannot report to master {master}: {error}");
        self.peers.post(master, routes::GATEWAY_REPORT, report, limit).await.inspect_err(log).ok()
    }

    fn has_dropped_lines_lately(&self) -> bool {
        let clock = &self.gateway.store().clock;
        let dropped = self.observer.log.as_ref().map_or(0, |log| log.dropped.get());
        let (known, at) = &mut *self.last_drop.lock();
        if dropped > *known {
            *known = dropped;
            *at = Some(clock.boot());
        }
        at.is_some_and(|at| clock.since(at) < DROP_NOTICE_PERIOD)
    }

    fn report(&self) -> GatewayReport {
        let mut report = GatewayReport::default();
        report.run = self.run;
        report.has_access_log = self.observer.log.is_some();
        report.drops_log_lines = self.has_dropped_lines_lately();
        report.address.clone_from(&self.address);
        version::current().clone_into(&mut report.version);
        report.certificate_expires_at_secs = self.tls.as_ref().and_then(PublicTls::expires_at_secs);
        report.traffic = self.observer.traffic.total();
        report.client_errors = self.observer.client_errors.get();
        let store = &self.gateway.storage.store;
        let measured_at = *store.progress.status_measured_at.lock();
        report.status_age_secs = measured_at.map(|at| store.clock.since(at).as_secs());
        report.totals = *store.progress.totals.lock();
        report.serves_doubtful_hosts = store.hosts.has_tolerated_lately(store.clock.boot());
        report
    }

    /// The check's id, and whether its signature is a valid one of a cluster administrator. `None`
    /// if the key could not be looked up.
    async fn verdict(&self, check: &SignatureCheck) -> Option<(u64, bool)> {
        let verdict = timeout(LIMIT, self.is_by_administrator(check)).await;
        match verdict.map_err(Error::internal).flatten() {
            Ok(is_accepted) => Some((check.id, is_accepted)),
            Err(error) => {
                tracing::warn!("cannot verify an access key for the admin pages: {error}");
                None
            }
        }
    }

    async fn is_by_administrator(&self, check: &SignatureCheck) -> Result<bool> {
        let store = self.gateway.store();
        let credential = match &check.session_token {
            Some(token) => self.gateway.identities.find_session(store, token).await?,
            None => self.gateway.identities.find(store, &check.access_key).await?,
        };
        let Some(credential) = credential.filter(|it| it.access_key == check.access_key) else {
            return Ok(false);
        };
        let key = AdminKey::derive(&credential.secret_key);
        let now_ms = store.clock.wall_ns() / 1_000_000;
        if !key.verifies(&check.string_to_sign, &check.signature)
            || credential.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms)
        {
            return Ok(false);
        }
        let principal = Principal::Signed(credential.clone());
        let mut request = DryRunContext::default();
        request.assume_usual_keys(&principal, store.clock.wall_secs())?;
        let decide = |action, resource| authorize(&principal, action, resource, &request);
        // A `Deny` that the caller cannot lift, such as one that suspends it, applies here too.
        let lift = decide(Action::PutUserPolicy, Resource::user(&credential.user.name));
        let is_suspended = matches!(lift, Decision::Denied(..) | Decision::Aborted(_))
            || (credential.user.is_administrator() && !lift.is_allowed());
        Ok(decide(Action::ManageCluster, Resource::cluster()).is_allowed() && !is_suspended)
    }
}
