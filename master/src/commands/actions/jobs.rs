//! Scrubs and vacuums, which the volume servers run. A job that was skipped or interrupted fails the action.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_client::admin::trash::trash_notice;
use dulse_master_core::{
    cluster::Cluster, health::absences::absent_servers, topology::addresses::no_such_volume,
};
use dulse_master_raft::finding::named;
use dulse_shared::{
    duration::in_words,
    id::VolumeId,
    net::{
        peer::PeerClient,
        route::{Get, Post},
        routes,
    },
    plural::counted,
    size::ByteSize,
    wire::{
        Code, JobPhase, JobReport, Problem, StartScrub, StartVacuum, VolumeJob, VolumeReport,
        VolumeScrub, VolumeVacuum, queries::JobQuery,
    },
};
use futures_util::future::{join_all, try_join_all};
use serde::{Serialize, de::DeserializeOwned};

use super::request::{ActionOutcome, ServerJobs, State, Ticket};

/// The timeout of a request to a volume server, which responds from memory.
const LIMIT: Duration = Duration::from_secs(5);
/// The maximum number of failures listed in one message.
const MAX_LISTED: usize = 100;

/// A server's report on one volume's job.
pub(super) trait Job: DeserializeOwned + Send {
    /// The request that starts such jobs.
    type Start: Serialize + Sync;

    const START: Post<Self::Start, JobReport<Self>>;
    const REPORT: Get<JobReport<Self>, JobQuery>;

    fn job(&self) -> &VolumeJob;
    fn failure(&self) -> Option<String>;
    fn totals(completed: &[Self]) -> String;

    /// Whether the completed job's outcome may still change.
    fn is_settling(&self) -> bool {
        false
    }
}

impl Job for VolumeScrub {
    type Start = StartScrub;

    const START: Post<StartScrub, JobReport<Self>> = routes::START_SCRUB;
    const REPORT: Get<JobReport<Self>, JobQuery> = routes::SCRUB_REPORT;

    fn job(&self) -> &VolumeJob {
        &self.job
    }

    fn failure(&self) -> Option<String> {
        let reason = &self.findings.first()?.reason;
        let left = self.corrupt_records().checked_sub(self.repaired).filter(|left| *left > 0)?;
        let count = counted(left, "corrupt record");
        Some(format!("{count} ({reason}); `dulse volume scrub` lists what was not repaired"))
    }

    fn totals(completed: &[Self]) -> String {
        Self::summary(completed)
    }

    fn is_settling(&self) -> bool {
        self.is_repairing
    }
}

impl Job for VolumeVacuum {
    type Start = StartVacuum;

    const START: Post<StartVacuum, JobReport<Self>> = routes::START_VACUUM;
    const REPORT: Get<JobReport<Self>, JobQuery> = routes::VACUUM_REPORT;

    fn job(&self) -> &VolumeJob {
        &self.job
    }

    fn failure(&self) -> Option<String> {
        self.last.as_ref()?.error.clone()
    }

    fn totals(completed: &[Self]) -> String {
        Self::summary(completed)
    }
}

/// The servers and replicas that a job covers, for one volume or for all volumes.
#[derive(Default)]
struct Targets {
    /// The live servers that hold the volumes, each with the address of its cluster port.
    servers: Vec<(ServerJobs, String)>,
    replicas: Vec<VolumeReport>,
    /// The volumes that have neither a second reachable replica nor parity shards.
    unrepairable: Vec<VolumeId>,
    skipped: Vec<String>,
}

fn targets(cluster: &Cluster, volume: Option<VolumeId>) -> Result<Targets, Problem> {
    cluster.read(|state, topology| {
        if let Some(id) = volume.filter(|id| state.volume(*id).is_none()) {
            return Err(no_such_volume(id));
        }
        let mut targets = Targets::default();
        let mut holders = BTreeSet::new();
        let mut absent = BTreeMap::<_, Vec<VolumeId>>::new();
        for config in state.configs().filter(|config| volume.is_none_or(|id| id == config.id)) {
            for server in absent_servers(state, topology, config) {
                absent.entry(server).or_default().push(config.id);
            }
            if config.coding.is_none() && topology.reports_of(config).count() == 1 {
                targets.unrepairable.push(config.id);
            }
            holders.extend(config.holders().map(|holder| holder.server));
            targets.replicas.extend(topology.reports_of(config).map(|(_, report)| report.clone()));
        }
        for id in holders {
            if let Some(server) = topology.server(id).filter(|server| server.is_alive) {
                let jobs = ServerJobs {
                    server: id,
                    run: server.incarnation.0.to_string(),
                    completed: [].into(),
                };
                targets.servers.push((jobs, server.cluster_url.clone()));
            }
        }
        for (id, volumes) in absent {
            let name = topology.name_of(id);
            targets.skipped.push(if topology.server(id).is_some_and(|server| server.is_alive) {
                format!("{name} does not serve its replica of {}", named(volumes))
            } else {
                format!("{name} is skipped: it is unreachable")
            });
        }
        Ok(targets)
    })
}

pub(super) fn check_threshold(threshold: f64) -> Result<(), Problem> {
    if (0.0..=1.0).contains(&threshold) {
        return Ok(());
    }
    let message = format!("invalid garbage_threshold {threshold}: expected a fraction from 0 to 1");
    Err(Problem::new(Code::BadRequest, message))
}

/// The preview is done if there is nothing to confirm.
#[expect(clippy::cast_precision_loss, reason = "a ratio")]
pub(super) fn preview_vacuum(
    cluster: &Cluster,
    volume: Option<VolumeId>,
    threshold: f64,
) -> Result<ActionOutcome, Problem> {
    check_threshold(threshold)?;
    let Targets { mut replicas, skipped, .. } = targets(cluster, volume)?;
    replicas.retain(|report| {
        report.condition.takes_deletes()
            && report.garbage_bytes as f64 > threshold * report.logical_bytes() as f64
    });
    if replicas.is_empty() {
        let summary = "No volume that can be compacted has more garbage than this threshold.";
        return Ok(ActionOutcome::new(State::Done, with_lines(summary.to_owned(), &skipped)));
    }
    let ids: BTreeSet<VolumeId> = replicas.iter().map(|report| report.id).collect();
    let mut summary = format!(
        "Compacting {} will reclaim about {}. Reads and writes continue.",
        named(ids.into_iter().collect()),
        ByteSize(replicas.iter().map(|report| report.garbage_bytes).sum())
    );
    let kept_secs = cluster.access.keep_deleted().as_secs();
    if kept_secs > 0 {
        summary += &format!(
            " The trash keeps deleted files for up to {}, and until then they count as used.",
            in_words(kept_secs)
        );
    }
    Ok(ActionOutcome::new(State::Preview, with_lines(summary, &skipped)))
}

/// The preview is done if there is nothing to confirm.
pub(super) fn preview_scrub(
    cluster: &Cluster,
    volume: Option<VolumeId>,
) -> Result<ActionOutcome, Problem> {
    let Targets { servers, replicas, unrepairable, skipped } = targets(cluster, volume)?;
    if replicas.is_empty() {
        let summary = "No replica can be read.".to_owned();
        return Ok(ActionOutcome::new(State::Done, with_lines(summary, &skipped)));
    }
    let repairs = match unrepairable.len() {
        0 => "Corrupt needles are repaired from other replicas, or from parity shards.".to_owned(),
        count if count == replicas.len() => {
            "Corrupt needles are only reported, because no other replica can repair them."
                .to_owned()
        }
        _ => format!(
            "Corrupt needles are repaired, except in {}, where no other replica can repair them.",
            named(unrepairable)
        ),
    };
    let summary = format!(
        "{} on {} will be read and verified, about {}. {repairs}",
        counted(replicas.len(), "replica"),
        counted(servers.len(), "server"),
        ByteSize(replicas.iter().map(VolumeReport::logical_bytes).sum())
    );
    Ok(ActionOutcome::new(State::Preview, with_lines(summary, &skipped)))
}

pub(super) async fn start<J: Job>(
    cluster: &Cluster,
    peers: &PeerClient,
    volume: Option<VolumeId>,
    request: &J::Start,
) -> Result<ActionOutcome, Problem> {
    let Targets { servers, skipped, .. } = targets(cluster, volume)?;
    let calls = servers.iter().map(|(_, at)| peers.post(at, J::START, request, LIMIT));
    let responses = join_all(calls).await;
    let mut ticket = Ticket { skipped, ..Ticket::default() };
    let mut left = 0;
    for ((mut jobs, _), response) in servers.into_iter().zip(responses) {
        match response {
            Ok(report) if report.volumes.is_empty() => {}
            Ok(report) => {
                for job in report.volumes.iter().map(J::job) {
                    jobs.completed.insert(job.volume, job.completed);
                    left += job.total_bytes;
                }
                ticket.jobs.push(jobs);
            }
            Err(error) => ticket.skipped.push(format!("a server is skipped: {error}")),
        }
    }
    let message = format!("started on {}", counted(ticket.jobs.len(), "server"));
    Ok(ActionOutcome { ticket: Some(ticket), ..ActionOutcome::running(message, left) })
}

pub(super) async fn progress<J: Job>(
    cluster: &Cluster,
    peers: &PeerClient,
    ticket: &Ticket,
) -> Result<ActionOutcome, Problem> {
    let reports =
        try_join_all(ticket.jobs.iter().map(|jobs| fetch::<J>(cluster, peers, jobs))).await?;
    let mut completed = Vec::new();
    let mut failures = ticket.skipped.clone();
    let mut running = 0;
    let mut left = 0;
    for (jobs, reports) in ticket.jobs.iter().zip(reports) {
        let server = cluster.read(|_, topology| topology.name_of(jobs.server));
        let mut interrupted = jobs.completed.clone();
        for report in reports {
            let &VolumeJob { volume, phase, done_bytes, total_bytes, .. } = report.job();
            match jobs.completed.get(&volume) {
                Some(before) if report.job().completed > *before && report.is_settling() => {
                    running += 1
                }
                Some(before) if report.job().completed > *before => {
                    let failure = report.failure();
                    failures
                        .extend(failure.map(|why| format!("volume {volume} on {server}: {why}")));
                    completed.push(report);
                }
                Some(_) if phase != JobPhase::Idle => {
                    running += 1;
                    left += total_bytes.saturating_sub(done_bytes);
                }
                _ => continue,
            }
            interrupted.remove(&volume);
        }
        if !interrupted.is_empty() {
            let volumes = named(interrupted.into_keys().collect());
            failures.push(format!("interrupted on {server}, try again: {volumes}"));
        }
    }
    let summary = J::totals(&completed);
    if running > 0 {
        let summary = format!("{summary}; {running} remaining ({})", ByteSize(left));
        return Ok(ActionOutcome::running(with_lines(summary, &failures), left));
    }
    let state = if failures.is_empty() { State::Done } else { State::Failed };
    Ok(ActionOutcome::new(state, with_lines(summary, &failures)))
}

/// Like [`progress`]. The result also says what the trash keeps, as the command does.
pub(super) async fn vacuum_progress(
    cluster: &Cluster,
    peers: &PeerClient,
    ticket: &Ticket,
) -> Result<ActionOutcome, Problem> {
    let mut outcome = progress::<VolumeVacuum>(cluster, peers, ticket).await?;
    if matches!(outcome.state, State::Running) {
        return Ok(outcome);
    }
    let servers: Vec<String> = cluster
        .read(|_, topology| topology.alive().map(|server| server.cluster_url.clone()).collect());
    if let Some(notice) = trash_notice(peers, &servers).await {
        outcome.message = with_lines(outcome.message, &[notice]);
    }
    Ok(outcome)
}

/// Fetches a server's job reports. Returns none if the server has stopped or restarted since the
/// action began, because that ends its jobs.
async fn fetch<J: Job>(
    cluster: &Cluster,
    peers: &PeerClient,
    jobs: &ServerJobs,
) -> Result<Vec<J>, Problem> {
    let address = cluster.read(|_, topology| {
        let server = topology.server(jobs.server)?;
        (server.is_alive && server.incarnation.0.to_string() == jobs.run)
            .then(|| server.cluster_url.clone())
    });
    let Some(address) = address else { return Ok(Vec::new()) };
    match peers.fetch(&address, J::REPORT.with(&JobQuery { volume: None }), LIMIT).await {
        Ok(report) => Ok(report.volumes),
        Err(error) => Err(Problem::new(Code::VolumeUnavailable, error.to_string())),
    }
}

fn with_lines(summary: String, details: &[String]) -> String {
    let mut lines = vec![summary];
    lines.extend(details.iter().take(MAX_LISTED).cloned());
    if details.len() > MAX_LISTED {
        lines.push(format!("and {} more", details.len() - MAX_LISTED));
    }
    lines.join("\n")
}
