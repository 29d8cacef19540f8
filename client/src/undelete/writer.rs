//! Has the servers upload the planned versions, in waves between which the disks are measured.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use dulse_shared::{
    id::{Ts, VolumeId},
    net::routes,
    wire::{Code, undelete::Undelete},
};
use futures_util::{StreamExt, TryStreamExt, future::join_all, stream};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    budget::{Budget, saved_files},
    history::{EndedVersion, Findings, ServerNumber},
    plan::FilePlan,
    search::Searcher,
};
use crate::{error::ClientError, event::Event};

const WAVE_FILES: usize = 4096;
const WAVE_BYTES: u64 = 512 << 20;
const FILES_AT_ONCE: usize = 32;
const CHUNKS_AT_ONCE: usize = 2;
const MEASURE_LIMIT: Duration = Duration::from_secs(30);
/// The timeout of a write, before time is added for its bytes at the lowest rate.
const WRITE_LIMIT: Duration = Duration::from_secs(90);
const MIN_BYTES_PER_SEC: u32 = 128 << 10;
/// How long a volume is awaited that is being encoded, decoded or failed over.
const VOLUME_WAIT: Duration = Duration::from_secs(30 * 60);
const VOLUME_PAUSE: Duration = Duration::from_millis(500);

/// Why a file is not back.
pub(super) struct Failure {
    pub(super) message: String,
    /// Whether a new search may lead further: the version has moved, or the fid was written.
    pub(super) is_transient: bool,
}

pub(super) struct Writer<'a> {
    searcher: &'a Searcher<'a>,
    findings: &'a Findings,
    /// Since when each volume has not been ready.
    awaited: Mutex<HashMap<VolumeId, Instant>>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(searcher: &'a Searcher<'a>, findings: &'a Findings) -> Self {
        Self { searcher, findings, awaited: Mutex::default() }
    }

    /// Writes the files, beginning with those in the oldest saved file, and reports each.
    pub(super) async fn write_all(
        &self,
        mut plans: Vec<FilePlan<'_>>,
        report: &mut (dyn FnMut(&FilePlan<'_>, Result<(), Failure>) + Send),
    ) {
        plans.sort_by_cached_key(|plan| {
            saved_files(plan).map(|(_, at)| at).min().unwrap_or(Ts(u64::MAX))
        });
        let mut budget = Budget::new(&plans);
        let mut plans = plans.iter().peekable();
        while plans.peek().is_some() {
            self.measure(&mut budget).await;
            let mut wave = Vec::new();
            let mut wave_bytes = 0;
            while let Some(plan) =
                plans.peek().filter(|_| wave.len() < WAVE_FILES && wave_bytes < WAVE_BYTES)
            {
                match budget.take(self.findings, plan) {
                    Ok(()) => {
                        wave_bytes +=
                            plan.versions().map(|it| u64::from(it.version.body_bytes)).sum::<u64>();
                        wave.push(*plan);
                    }
                    // This wave may free a saved file.
                    Err(_) if !wave.is_empty() => break,
                    Err(server) => report(plan, Err(self.no_space(server))),
                }
                plans.next();
            }
            let write = |plan| async move { (plan, self.write_file(plan).await) };
            let mut writes = stream::iter(wave).map(write).buffer_unordered(FILES_AT_ONCE).boxed();
            while let Some((plan, result)) = writes.next().await {
                if result.is_ok() {
                    budget.release(plan);
                }
                report(plan, result);
            }
        }
    }

    /// Returns a server that cannot take all the files that no vacuum has saved yet. Writing some of them
    /// would fill its disk, and the next vacuum would then drop the others.
    pub(super) async fn server_without_space(&self, plans: &[FilePlan<'_>]) -> Option<&str> {
        let mut budget = Budget::new(plans);
        self.measure(&mut budget).await;
        let mut unsaved = plans.iter().filter(|plan| saved_files(plan).next().is_none());
        let server = unsaved.find_map(|plan| budget.take(self.findings, plan).err())?;
        Some(&self.searcher.servers[server].url)
    }

    async fn measure(&self, budget: &mut Budget) {
        let servers =
            BTreeSet::from_iter(self.findings.members.values().flat_map(|it| it.keys().copied()));
        let peers = self.searcher.client.peers();
        let measure = |server: ServerNumber| async move {
            let address = &self.searcher.servers[server].cluster_url;
            (server, peers.fetch(address, routes::DISK_SPACE, MEASURE_LIMIT).await)
        };
        // After a failure, what is left of the last measurement holds.
        for (server, disks) in join_all(servers.into_iter().map(measure)).await {
            budget.measure(server, disks.unwrap_or_default());
        }
    }

    fn no_space(&self, server: ServerNumber) -> Failure {
        let message = format!(
            "{} has too little space to take it, and to keep twice its reserve and the saved files: \
             free space or add a disk, and repeat the command",
            self.searcher.servers[server].url
        );
        Failure { message, is_transient: false }
    }

    /// Writes the manifest last, so that the file is never visible without its chunks.
    async fn write_file(&self, plan: &FilePlan<'_>) -> Result<(), Failure> {
        let chunks =
            stream::iter(&plan.chunks).map(|chunk| self.write(chunk, chunk.live_stamp())).boxed();
        chunks.buffer_unordered(CHUNKS_AT_ONCE).try_collect::<()>().await?;
        match plan.file {
            Some(file) => self.write(file, plan.live).await,
            None => Ok(()),
        }
    }

    /// Tries each copy of a version, because one may be corrupt.
    async fn write(&self, ended: &EndedVersion, replaces: Option<Ts>) -> Result<(), Failure> {
        let fid = ended.version.needle.fid;
        let stamp = ended.version.needle.stamp;
        let body_bytes = ended.version.body_bytes;
        let history = self.findings.histories.get(&fid);
        let superseded_until = history.and_then(|history| history.superseded_until(ended));
        let limit = WRITE_LIMIT + Duration::from_secs((body_bytes / MIN_BYTES_PER_SEC).into());
        let mut message = String::new();
        for &(server, place) in &ended.copies {
            let address = &self.searcher.servers[server].cluster_url;
            let request = Undelete { fid, stamp, body_bytes, place, replaces, superseded_until };
            let error = loop {
                match self
                    .searcher
                    .client
                    .peers()
                    .post(address, routes::UNDELETE, &request, limit)
                    .await
                    .map_err(ClientError::from)
                {
                    Ok(()) => {
                        self.awaited.lock().remove(&fid.volume);
                        return Ok(());
                    }
                    Err(error) if error.code() == Some(Code::NotReady) => {
                        if !self.may_wait(fid.volume, &error) {
                            return Err(Failure {
                                message: error.to_string(),
                                is_transient: false,
                            });
                        }
                        tokio::time::sleep(VOLUME_PAUSE).await;
                    }
                    Err(error) => break error,
                }
            };
            message = error.to_string();
            if error.code() == Some(Code::Conflict) {
                break;
            }
        }
        Err(Failure { message, is_transient: true })
    }

    fn may_wait(&self, volume: VolumeId, cause: &ClientError) -> bool {
        let begin = || {
            self.searcher
                .observer
                .notify(Event::Notice(&format!("waiting for volume {volume}: {cause}")));
            Instant::now()
        };
        self.awaited.lock().entry(volume).or_insert_with(begin).elapsed() < VOLUME_WAIT
    }
}
