//! Scrubs and vacuums from the client's side: starts them on every server with the volume, and polls their progress.
//!
//! The requests go to the servers' cluster ports, whose addresses come from a master. A job that
//! has started continues even if the client exits.

use std::{collections::BTreeMap, marker::PhantomData, time::Duration};

use dulse_shared::{
    backoff::Backoff,
    id::VolumeId,
    net::{
        route::{Get, Post},
        routes,
    },
    wire::{
        FindingCode, JobReport, StartScrub, StartVacuum, VolumeJob, VolumeScrub, VolumeVacuum,
        awaited_job::{AwaitedJob, JobStatus},
        queries::JobQuery,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep};

use super::cluster_health::{HealthyServer, fetch_once_started};
use crate::{error::ClientError, files::client::Client};

/// The timeout for starting or polling a server's jobs, whose report is served from memory.
const REPORT_LIMIT: Duration = Duration::from_secs(5);
/// The retry schedule for polling a server, after which the server counts as unreachable.
const BACKOFF: Backoff = Backoff::constant(2, Duration::from_secs(1));

/// The polling interval is the time so far divided by this, so a wait outlasts its jobs by about 4%.
const PAUSE_DIVISOR: u32 = 25;
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The health findings that mean that a running server does not serve a replica that it should
/// have. Scrubs and vacuums skip such replicas. A master that is starting may hide such findings.
const UNSERVED: [FindingCode; 5] = [
    FindingCode::Starting,
    FindingCode::VolumeMissing,
    FindingCode::VolumeNotServed,
    FindingCode::VolumeOtherKind,
    FindingCode::VolumeStale,
];

/// The status of a job on one volume, as its server reports it.
pub trait VolumeWork: DeserializeOwned + Serialize + Clone {
    /// The request that starts such jobs.
    type Start: Serialize + Sync;

    const START: Post<Self::Start, JobReport<Self>>;
    const REPORT: Get<JobReport<Self>, JobQuery>;
    /// The job's name for display.
    const WORD: &'static str;
    /// The name of the field that indicates success in the JSON output.
    const OUTCOME: &'static str;

    /// The job's progress.
    fn job(&self) -> &VolumeJob;
}

impl VolumeWork for VolumeScrub {
    type Start = StartScrub;

    const START: Post<StartScrub, JobReport<Self>> = routes::START_SCRUB;
    const REPORT: Get<JobReport<Self>, JobQuery> = routes::SCRUB_REPORT;
    const WORD: &'static str = "scrub";
    const OUTCOME: &'static str = "sound";

    fn job(&self) -> &VolumeJob {
        &self.job
    }
}

impl VolumeWork for VolumeVacuum {
    type Start = StartVacuum;

    const START: Post<StartVacuum, JobReport<Self>> = routes::START_VACUUM;
    const REPORT: Get<JobReport<Self>, JobQuery> = routes::VACUUM_REPORT;
    const WORD: &'static str = "vacuum";
    const OUTCOME: &'static str = "done";

    fn job(&self) -> &VolumeJob {
        &self.job
    }
}

/// A handle to started jobs, for polling their progress.
#[derive(Debug)]
pub struct Work<W> {
    client: Client,
    volume: Option<VolumeId>,
    servers: Vec<JobServer>,
    missing: Vec<String>,
    /// The messages of the [`UNSERVED`] findings, which name skipped replicas. Empty unless the
    /// jobs cover all volumes.
    unserved: Vec<String>,
    kind: PhantomData<W>,
}

/// A server that accepted the jobs, and the job on each of its volumes.
#[derive(Debug)]
struct JobServer {
    url: String,
    cluster_url: String,
    awaited: BTreeMap<VolumeId, AwaitedJob>,
}

/// The combined progress of the jobs on all servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WorkProgress<W> {
    /// Bytes processed so far.
    pub done_bytes: u64,
    /// Bytes to process in total.
    pub total_bytes: u64,
    /// Whether all jobs have finished.
    pub is_complete: bool,
    /// The report of each server.
    pub servers: Vec<WorkingServer<W>>,
}

/// A server and the status of its jobs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct WorkingServer<W> {
    /// The server's `host:port` for clients.
    pub server: String,
    /// The status of the job on each volume, sorted by volume id.
    pub volumes: Vec<W>,
}

impl<W: VolumeWork> Work<W> {
    /// Starts the job on the servers that hold `volume`, or on all servers.
    pub(crate) async fn start(
        client: &Client,
        volume: Option<VolumeId>,
        request: &W::Start,
    ) -> Result<Self, ClientError> {
        let health = fetch_once_started(client).await?;
        let (holders, missing) = match volume {
            Some(id) => (Some(client.lookup(id).await?), absent_servers(client, id).await?),
            None => (None, Vec::new()),
        };
        let holds = |server: &HealthyServer| {
            let Some(holders) = &holders else { return true };
            holders.iter().any(|holder| server.is_at(holder))
        };
        let unserved = health.findings.iter().filter(|finding| {
            volume.is_none() && UNSERVED.iter().any(|code| finding.code == code.as_str())
        });
        let unserved = unserved.map(|finding| finding.sentence.clone()).collect();
        let servers = Vec::new();
        let kind = PhantomData;
        let mut this = Self { client: client.clone(), volume, servers, missing, unserved, kind };
        let sharing = |url: &str| health.servers.iter().filter(|s| s.public_url == url).count();
        for mut server in health.servers.iter().filter(|server| holds(server)).cloned() {
            // The disks of a machine share a public URL, which would not distinguish them in the report.
            if sharing(&server.public_url) > 1 {
                server.public_url.clone_from(&server.url);
            }
            if server.is_alive() {
                this.ask(server, request).await?;
            } else if !this.missing.contains(&server.url) {
                this.missing.push(server.public_url);
            }
        }
        Ok(this)
    }

    async fn ask(&mut self, server: HealthyServer, request: &W::Start) -> Result<(), ClientError> {
        let peers = self.client.peers();
        let address = &server.cluster_url;
        let report: JobReport<W> = peers.post(address, W::START, request, REPORT_LIMIT).await?;
        let jobs = report.volumes.iter().map(VolumeWork::job);
        let awaited = jobs.map(|job| (job.volume, AwaitedJob::of(job)));
        self.servers.push(JobServer {
            url: server.public_url,
            cluster_url: server.cluster_url,
            awaited: awaited.collect(),
        });
        Ok(())
    }

    /// The servers that were skipped because they are not alive, or do not serve their replica.
    pub fn missing(&self) -> &[String] {
        &self.missing
    }

    /// Returns a message for each server or group of replicas that the jobs skipped.
    pub fn omissions(&self) -> Vec<String> {
        let of_server = |server| match self.volume {
            Some(id) => format!(
                "volume {id} was skipped on {server}, which is unreachable or does not serve it: \
                 see `dulse status`"
            ),
            None => format!(
                "volume server {server} is unreachable from the master: its volumes were skipped"
            ),
        };
        let unserved = self.unserved.iter().map(|why| format!("replicas were skipped: {why}"));
        self.missing.iter().map(of_server).chain(unserved).collect()
    }

    /// Polls until the jobs finish, and passes each report before the last to `observe`.
    pub async fn wait(
        &self,
        mut observe: impl FnMut(&WorkProgress<W>),
    ) -> Result<WorkProgress<W>, ClientError> {
        let started = Instant::now();
        loop {
            let progress = self.progress().await?;
            if progress.is_complete {
                return Ok(progress);
            }
            observe(&progress);
            sleep((started.elapsed() / PAUSE_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    /// Polls all servers. Fails if one is unreachable, or if a job was lost to a restart or a removed volume.
    pub async fn progress(&self) -> Result<WorkProgress<W>, ClientError> {
        let mut progress = WorkProgress {
            done_bytes: 0,
            total_bytes: 0,
            is_complete: true,
            servers: Vec::with_capacity(self.servers.len()),
        };
        for server in &self.servers {
            let volumes = self.report_of(server).await?;
            let is_gone = |volume: &VolumeId| !volumes.iter().any(|w| w.job().volume == *volume);
            if let Some(volume) = server.awaited.keys().find(|volume| is_gone(volume)) {
                return Err(server.interrupted::<W>(*volume));
            }
            for job in volumes.iter().map(VolumeWork::job) {
                let is_complete = server.has_completed::<W>(job)?;
                progress.is_complete &= is_complete;
                progress.total_bytes += job.total_bytes;
                progress.done_bytes += if is_complete { job.total_bytes } else { job.done_bytes };
            }
            progress.servers.push(WorkingServer { server: server.url.clone(), volumes });
        }
        Ok(progress)
    }

    /// Fetches a server's job reports. Returns only the volumes on which jobs were started, not
    /// volumes created since.
    async fn report_of(&self, server: &JobServer) -> Result<Vec<W>, ClientError> {
        let route = W::REPORT.with(&JobQuery { volume: self.volume });
        let mut backoff = BACKOFF;
        loop {
            let report =
                self.client.peers().fetch(&server.cluster_url, route.clone(), REPORT_LIMIT).await;
            match report.map_err(ClientError::from) {
                Err(error) if error.is_passing() && backoff.pause().await => {}
                report => {
                    let JobReport { volumes } = report?;
                    let is_awaited = |work: &W| server.awaited.contains_key(&work.job().volume);
                    return Ok(volumes.into_iter().filter(is_awaited).collect());
                }
            }
        }
    }
}

/// Returns the servers that a lookup of the volume omits, because their replica or shard cannot be
/// read.
async fn absent_servers(client: &Client, id: VolumeId) -> Result<Vec<String>, ClientError> {
    #[derive(Deserialize)]
    struct Volume {
        #[serde(default)]
        absent_servers: Vec<String>,
    }
    Ok(client.fetch_from_master::<Volume>(&format!("/cluster/volumes/{id}")).await?.absent_servers)
}

impl JobServer {
    /// Whether the awaited job on a volume has completed. Fails if the volume is idle without
    /// having completed it, which means that the job was lost.
    fn has_completed<W: VolumeWork>(&self, job: &VolumeJob) -> Result<bool, ClientError> {
        match self.awaited.get(&job.volume).map(|awaited| awaited.status(job)) {
            Some(JobStatus::Lost) => Err(self.interrupted::<W>(job.volume)),
            Some(JobStatus::Pending) => Ok(false),
            Some(JobStatus::Completed) | None => Ok(true),
        }
    }

    fn interrupted<W: VolumeWork>(&self, volume: VolumeId) -> ClientError {
        let what = format!("the {} of volume {volume} on {}", W::WORD, self.url);
        ClientError::Interrupted { what }
    }
}

impl Client {
    /// Starts a scrub of one volume, or of all, on every server that has a replica.
    pub async fn start_scrub(
        &self,
        volume: Option<VolumeId>,
    ) -> Result<Work<VolumeScrub>, ClientError> {
        Work::start(self, volume, &StartScrub { volume }).await
    }

    /// Starts a vacuum of one volume, or of all with enough garbage, on every server that has a replica. The
    /// threshold is a garbage ratio from 0 to 1, and defaults to each server's setting.
    pub async fn start_vacuum(
        &self,
        volume: Option<VolumeId>,
        garbage_threshold: Option<f64>,
    ) -> Result<Work<VolumeVacuum>, ClientError> {
        Work::start(self, volume, &StartVacuum { volume, garbage_threshold }).await
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{id::Collection, wire::JobPhase};

    use super::*;

    #[test]
    fn a_job_is_done_at_the_awaited_count_and_lost_if_idle_below_it() {
        let volume = VolumeId::new(3).unwrap();
        let server = JobServer {
            url: "a:8080".to_owned(),
            cluster_url: "a:18080".to_owned(),
            awaited: BTreeMap::from([(volume, AwaitedJob { completed_before: 1 })]),
        };
        let is_done = |phase, completed| {
            let collection = Collection::default();
            let done_bytes = 0;
            let total_bytes = 8;
            let job = VolumeJob { volume, collection, phase, completed, done_bytes, total_bytes };
            server.has_completed::<VolumeScrub>(&job).ok()
        };
        assert_eq!(is_done(JobPhase::Waiting, 1), Some(false));
        assert_eq!(is_done(JobPhase::Running, 1), Some(false));
        assert_eq!(is_done(JobPhase::Idle, 2), Some(true));
        assert_eq!(is_done(JobPhase::Running, 2), Some(true), "the next one has begun");
        assert_eq!(is_done(JobPhase::Idle, 0), None, "the server was restarted");
    }
}
