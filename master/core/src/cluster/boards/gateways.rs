//! Tracks the S3 gateways that report to this master, and the signatures that wait for a gateway to
//! verify them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    traffic::Traffic,
    wire::{
        Code, FeatureLevel, GatewayReport, Problem, S3Totals, SignatureCheck, bounded_sentence,
        inventory::{GatewayStatus, ProcessInfo},
    },
};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;

use super::command_lines::CommandLogQueue;

/// The silence after which a gateway is considered down. A gateway reports every second, or every
/// three while another master does not respond.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
/// How long an unreachable gateway stays listed. Gateways hold no data, and need not return.
const RETENTION: Duration = Duration::from_secs(600);
/// The maximum number of gateways that are tracked. Further gateways work, but are not listed.
const MAX_GATEWAYS: usize = 1_000;
/// The maximum number of pending signature checks. Anyone can request one, and it costs every
/// gateway a catalog read.
const MAX_CHECKS: usize = 64;

/// A gateway in the health report. `dulse status` reads only its `status`.
#[derive(Serialize)]
pub struct GatewayView {
    #[serde(flatten)]
    pub status: GatewayStatus,
    #[serde(flatten)]
    pub info: ProcessInfo,
    pub heard_secs_ago: u64,
}

struct PendingCheck {
    check: SignatureCheck,
    /// The gateway runs that have not rejected the signature yet. Each may have a different root
    /// key.
    undecided: BTreeSet<u64>,
    verdict: oneshot::Sender<bool>,
}

/// A gateway's measurement of the status of S3's background work.
#[derive(Clone, Copy)]
struct Measurement {
    run: u64,
    reported_at: BootTime,
    /// The age of the measurement at the time it was reported.
    age: Duration,
    totals: Option<S3Totals>,
}

#[derive(Default)]
pub struct GatewayBoard {
    /// The last report of each gateway run, and when it arrived.
    reports: Mutex<BTreeMap<u64, (GatewayReport, BootTime)>>,
    traffic: Mutex<Traffic>,
    latest: Mutex<Option<Measurement>>,
    checks: Mutex<BTreeMap<u64, PendingCheck>>,
    pub command_lines: CommandLogQueue,
}

impl GatewayBoard {
    /// Records a report, and returns the signatures that its gateway has yet to check.
    pub fn receive(&self, mut report: GatewayReport, now: BootTime) -> Vec<SignatureCheck> {
        let checks = self.apply_verdicts(&report);
        if let Some(age) = report.status_age_secs.map(Duration::from_secs)
            && self.status_age(now).is_none_or(|known| age < known)
        {
            let GatewayReport { run, totals, .. } = report;
            *self.latest.lock() = Some(Measurement { run, reported_at: now, age, totals });
        }
        let mut reports = self.reports.lock();
        // Traffic from before this master first saw the gateway is not new.
        let before = reports.remove(&report.run).map_or(report.traffic, |(last, _)| last.traffic);
        // A report that arrives out of order must not look like a restart.
        if requests(&report.traffic) < requests(&before) {
            report.traffic = before;
        }
        let mut traffic = self.traffic.lock();
        *traffic = traffic.and(&report.traffic.since(&before));
        reports.retain(|_, (other, heard)| {
            let is_replaced = other.address == report.address;
            now.since(*heard) < if is_replaced { SILENCE_LIMIT } else { RETENTION }
        });
        if !report.is_stopping && reports.len() < MAX_GATEWAYS {
            reports.insert(report.run, (report, now));
        }
        checks
    }

    fn apply_verdicts(&self, report: &GatewayReport) -> Vec<SignatureCheck> {
        let mut checks = self.checks.lock();
        checks.retain(|_, pending| !pending.verdict.is_closed());
        for &(id, is_accepted) in &report.verdicts {
            let Some(mut pending) = checks.remove(&id) else { continue };
            pending.undecided.remove(&report.run);
            if is_accepted || pending.undecided.is_empty() {
                // The request that asked for the check may have ended.
                let _ = pending.verdict.send(is_accepted);
            } else {
                checks.insert(id, pending);
            }
        }
        let open = checks.values().filter(|pending| pending.undecided.contains(&report.run));
        open.map(|pending| pending.check.clone()).collect()
    }

    /// Asks the gateways to verify a signature. The receiver gets `true` once one gateway accepts
    /// it, or `false` once all have rejected it.
    pub fn submit(
        &self,
        check: SignatureCheck,
        now: BootTime,
    ) -> Result<oneshot::Receiver<bool>, Problem> {
        let undecided = self.live_runs(now);
        if undecided.is_empty() {
            let message = "cannot verify an access key, because no S3 gateway reports to this master: \
                           start one, or use the admin token";
            return Err(Problem::new(Code::NotReady, message));
        }
        let mut checks = self.checks.lock();
        checks.retain(|_, pending| !pending.verdict.is_closed());
        if checks.len() >= MAX_CHECKS {
            let message =
                "too many access keys are being verified: try again, or use the admin token";
            return Err(Problem::new(Code::NotReady, message));
        }
        let (verdict, receiver) = oneshot::channel();
        checks.insert(check.id, PendingCheck { check, undecided, verdict });
        Ok(receiver)
    }

    fn live_runs(&self, now: BootTime) -> BTreeSet<u64> {
        let reports = self.reports.lock();
        let live = reports.values().filter(|(_, heard)| now.since(*heard) < SILENCE_LIMIT);
        live.map(|(report, _)| report.run).collect()
    }

    /// The addresses of the running gateways that do not support `level`.
    pub(crate) fn below(&self, level: FeatureLevel, now: BootTime) -> Vec<String> {
        let reports = self.reports.lock();
        let old = reports.values().filter(|(report, heard)| {
            report.supported_level < level && now.since(*heard) < SILENCE_LIMIT
        });
        old.map(|(report, _)| bounded_sentence(&report.address)).collect()
    }

    /// The addresses of the running gateways whose latest report meets `condition`.
    pub(crate) fn reporting(
        &self,
        condition: impl Fn(&GatewayReport) -> bool,
        now: BootTime,
    ) -> BTreeSet<String> {
        let reports = self.reports.lock();
        let matching = reports
            .values()
            .filter(|(report, heard)| condition(report) && now.since(*heard) < SILENCE_LIMIT);
        matching.map(|(report, _)| bounded_sentence(&report.address)).collect()
    }

    /// How long ago any gateway measured the status of S3's background work.
    pub(crate) fn status_age(&self, now: BootTime) -> Option<Duration> {
        self.latest.lock().map(|latest| now.since(latest.reported_at).saturating_add(latest.age))
    }

    /// Whether the gateway that last measured the status of S3's background work is still running.
    pub(crate) fn is_measuring(&self, now: BootTime) -> bool {
        let latest = *self.latest.lock();
        latest.is_some_and(|latest| self.live_runs(now).contains(&latest.run))
    }

    /// The totals of buckets and objects from the latest measurement by any gateway.
    pub(crate) fn totals(&self) -> Option<S3Totals> {
        self.latest.lock().and_then(|latest| latest.totals)
    }

    /// The S3 requests of all gateways since this master started.
    pub(crate) fn traffic(&self) -> Traffic {
        *self.traffic.lock()
    }

    /// Returns the gateways that have reported recently, sorted by address.
    pub(crate) fn views(&self, now: BootTime) -> Vec<GatewayView> {
        let view = |(report, heard): &(GatewayReport, BootTime)| GatewayView {
            status: GatewayStatus {
                address: bounded_sentence(&report.address),
                is_alive: now.since(*heard) < SILENCE_LIMIT,
                requests: requests(&report.traffic),
                client_errors: report.client_errors,
                server_errors: report
                    .traffic
                    .reads
                    .errors
                    .saturating_add(report.traffic.writes.errors),
            },
            info: ProcessInfo {
                version: Some(bounded_sentence(&report.version)),
                certificate_expires_at_secs: report.certificate_expires_at_secs,
            },
            heard_secs_ago: now.since(*heard).as_secs(),
        };
        let reports = self.reports.lock();
        let recent = reports.values().filter(|(_, heard)| now.since(*heard) < RETENTION);
        let mut views: Vec<GatewayView> = recent.map(view).collect();
        views.sort_by(|a, b| a.status.address.cmp(&b.status.address));
        views
    }
}

fn requests(traffic: &Traffic) -> u64 {
    traffic.reads.count.saturating_add(traffic.writes.count)
}
