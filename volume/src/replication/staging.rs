//! Fetches a staged copy from a volume's primary, and serves the primary's side of that.
//!
//! One task runs for each copy, from the leader's first order until the copy is installed,
//! cancelled or no longer claimed. A failure affects neither the volume nor its epoch.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use axum::{
    body::Body,
    extract::{Query, State},
};
use dulse_shared::{
    id::{ClusterId, VolumeId},
    net::{
        peer::PeerError,
        route::{Get, Stream},
    },
    wire::{
        Code, Epoch, LogReport, Problem, VolumeConfig,
        replicas::ReplicaStatus,
        staging::{StagingOrder, StagingProgress},
    },
};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{
    catch_up::CatchUp,
    intact_records::fetch_record,
    receive::find,
    send::Replicator,
    transfer::{Download, download, length_prefixed, stream_files},
    unreadable::{FailedRead, watch},
};
use crate::{
    engine::{
        log::{BadRecord, RecordBytes},
        moving::{note_move_target, source_files},
        salvage::Landmarks,
        staged_files::{Offsets, SourceFiles, StagedFiles},
        wear::{verify_index, zero_filled},
    },
    io::blocking::on_blocking_pool,
    store::{
        StoreError,
        copy_states::{note_copy_error, note_received},
        staged_copies::{
            Order, StagedCopy, begin_staged_copy, cancel_staged_copy, remove_staged_copy,
            renew_staged_copy,
        },
    },
};

pub(super) const ROUTE: Get<Stream, CommittedQuery> = Get::new("/replica/committed");

/// The pause after a round that failed, or that left the copy ready.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// How often a waiting task checks its order.
const ORDER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The number of consecutive failed rounds after which a copy has failed. It allows the leader to
/// notice the primary's death first, which is no fault of the target.
const MAX_FAILURES: u32 = 5;

/// Applies a poll's staging orders to the `volumes` that it configured, and adds the results to
/// `statuses`. Blocks.
pub(super) fn apply_orders(
    replicator: &Replicator,
    cluster: ClusterId,
    volumes: &[VolumeConfig],
    orders: &[StagingOrder],
    statuses: &mut Vec<ReplicaStatus>,
) {
    let store = &replicator.store;
    for config in volumes {
        let order = orders.iter().find(|order| order.volume == config.id);
        let status = statuses.iter_mut().find(|status| status.id == config.id);
        match (status, order.filter(|order| order.target == store.server())) {
            (Some(status), _) => {
                let target = order.map(|order| order.target);
                status.move_target =
                    store.volume(config.id).and_then(|volume| note_move_target(&volume, target));
            }
            (None, Some(order)) if !config.names(order.target) => {
                let log = LogReport { run: store.shared().run, epoch: Epoch(0), tip: None };
                let staging = Some(stage(replicator, cluster, config, order.is_paused));
                statuses.push(ReplicaStatus { staging, ..ReplicaStatus::untested(config.id, log) });
            }
            (None, _) => cancel_staged_copy(store, config.id),
        }
    }
}

/// Begins or continues the staged copy of a volume, and returns its progress.
fn stage(
    replicator: &Replicator,
    cluster: ClusterId,
    config: &VolumeConfig,
    is_paused: bool,
) -> StagingProgress {
    let store = &replicator.store;
    let received_at = store.shared().clock.boot();
    let order = Order { config: config.clone(), is_paused, received_at };
    if let Some(progress) = renew_staged_copy(store, &order) {
        return progress;
    }
    match begin_staged_copy(store, cluster, order) {
        Ok(copy) => {
            let task = StagingTask { replicator: replicator.clone(), id: config.id, copy };
            replicator.tasks.spawn_in_background(task.run());
            StagingProgress::Copying
        }
        // The poll has overtaken the response to the first heartbeat.
        Err(StoreError::NoCluster) => StagingProgress::Copying,
        Err(error) => {
            tracing::warn!("cannot move volume {} to this server: {error}", config.id);
            note_copy_error(store, config.id, &error);
            StagingProgress::Failed
        }
    }
}

struct StagingTask {
    replicator: Replicator,
    id: VolumeId,
    copy: Arc<StagedCopy>,
}

impl StagingTask {
    async fn run(self) {
        let id = self.id;
        if let Err(error) = self.fetch_until_ended().await {
            tracing::warn!("cannot move volume {id} to this server: {error}");
            self.report(StagingProgress::Failed);
            // The failure must stay visible until the leader has seen it, but the space is free now.
            drop(self.remove_files().await);
            while !self.has_ended() {
                sleep(ORDER_CHECK_INTERVAL).await;
            }
        }
        let store = self.replicator.store.clone();
        note_received(&store, id, None);
        if let Err(error) = on_blocking_pool(move || remove_staged_copy(&store, id)).await {
            tracing::warn!(
                "cannot remove the staged copy of volume {id} before a restart: {error}"
            );
        }
    }

    async fn fetch_until_ended(&self) -> io::Result<()> {
        let mut catch_up = CatchUp::default();
        let mut failures = 0;
        while !self.has_ended() {
            if self.is_paused() {
                self.report(StagingProgress::Copying);
                failures = 0;
                sleep(ORDER_CHECK_INTERVAL).await;
                continue;
            }
            let round = self.round(&mut catch_up).await;
            let is_ready = round.is_ok() && catch_up.is_ready();
            self.report(if is_ready { StagingProgress::Ready } else { StagingProgress::Copying });
            match round {
                Ok(()) if !is_ready => {
                    failures = 0;
                    continue;
                }
                Ok(()) => failures = 0,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock || self.has_ended() => {}
                Err(error) => {
                    note_copy_error(&self.replicator.store, self.id, &error);
                    failures += 1;
                    if failures == MAX_FAILURES {
                        return Err(error);
                    }
                }
            }
            drop(self.unless_interrupted(sleep(ROUND_PAUSE)).await);
        }
        Ok(())
    }

    /// Fetches and verifies what the primary has committed since the last round. An error of the
    /// kind `WouldBlock` means that the round has to wait.
    async fn round(&self, catch_up: &mut CatchUp) -> io::Result<()> {
        let from = self.with_files(|files| Ok(files.offsets())).await?;
        let request = self.request(from, catch_up.is_paced());
        let (source, mut frames) = self.unless_interrupted(request).await??;
        let begin = move |files: &mut StagedFiles| {
            files.is_prefix_of(&source).then(|| files.begin_round(source)).transpose()
        };
        let Some(bytes) = self.with_files(begin).await? else {
            tracing::info!("copying volume {} again, because its source has changed", self.id);
            *catch_up = CatchUp::default();
            return self.remove_files().await;
        };
        catch_up.begin_round(bytes);
        if !catch_up.is_ready() {
            self.report(StagingProgress::Copying);
        }
        let mut missing = bytes;
        while missing > 0 {
            let chunk = self.unless_interrupted(frames.some(&mut missing)).await??;
            let appended = self.with_files(move |files| files.append(&chunk)).await;
            self.remove_files_after(appended, catch_up).await?;
        }
        let cluster = self.copy.cluster;
        let config = self.copy.order.lock().config.clone();
        let now_ns = self.replicator.store.shared().clock.wall_ns();
        let verified = self.with_files(move |files| files.verify(cluster, &config, now_ns)).await;
        self.remove_files_after(verified, catch_up).await?;
        self.copy.is_verified.store(true, Ordering::SeqCst);
        self.repair_corrupt_records().await?;
        catch_up.end_round();
        Ok(())
    }

    /// Fetches the copy's corrupt live records from the members, because the one that leaves may
    /// have the only intact copies. A record stays corrupt only if every member has responded that
    /// it has none. The request also makes a member repair its own corrupt copy.
    async fn repair_corrupt_records(&self) -> io::Result<()> {
        let config = self.copy.order.lock().config.clone();
        let epoch = config.epoch;
        for bad in self.with_files(move |files| Ok(files.corrupt_records(epoch))).await? {
            self.report(StagingProgress::Copying);
            let record = self.unless_interrupted(self.fetch_from_members(&config, &bad)).await??;
            if record.is_none() {
                tracing::error!(
                    volume = %self.id, key = %bad.key,
                    "no replica has an intact copy of the needle, so it moves as a corrupt one"
                );
            }
            self.with_files(move |files| files.settle_record(bad.key, record.as_ref())).await?;
        }
        Ok(())
    }

    /// An intact copy of `bad`. `None` if every member has responded that it has none.
    async fn fetch_from_members(
        &self,
        config: &VolumeConfig,
        bad: &BadRecord,
    ) -> io::Result<Option<RecordBytes>> {
        let mut result = Ok(None);
        for member in &config.members {
            let fetched = match self.replicator.store.neighbours().find(member.server) {
                Some(from) => {
                    let dir = &self.copy.dir;
                    let landmarks = Landmarks::default();
                    fetch_record(&self.replicator, &from, self.id, dir, bad, landmarks).await
                }
                None => Err(io::Error::other("a member's address is unknown")),
            };
            match fetched {
                Ok(record) => return Ok(Some(record)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn request(
        &self,
        Offsets { dat, idx }: Offsets,
        is_paced: bool,
    ) -> io::Result<(SourceFiles, Download)> {
        let primary = self.copy.order.lock().config.members.first().map(|member| member.server);
        let primary = primary.and_then(|server| self.replicator.store.neighbours().find(server));
        let primary =
            primary.ok_or_else(|| io::Error::other("its primary's address is unknown"))?;
        let query = CommittedQuery { volume: self.id, dat, idx, is_paced, zero_fill: true };
        download(&self.replicator, &primary.cluster_url, ROUTE.with(&query)).await.map_err(
            |error| match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(PeerError::Refused { code: Some(Code::NotReady), .. }) => {
                    io::ErrorKind::WouldBlock.into()
                }
                _ => error,
            },
        )
    }

    /// Starts again from nothing if a write or a verification has failed, because what the disk has
    /// is then unknown.
    async fn remove_files_after(
        &self,
        result: io::Result<()>,
        catch_up: &mut CatchUp,
    ) -> io::Result<()> {
        if result.is_err() {
            *catch_up = CatchUp::default();
            self.remove_files().await?;
        }
        result
    }

    async fn remove_files(&self) -> io::Result<()> {
        self.report(StagingProgress::Copying);
        self.copy.is_verified.store(false, Ordering::SeqCst);
        self.with_files(StagedFiles::remove).await
    }

    /// Runs `work` on the blocking pool, and reports the size that the copy then has.
    async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut StagedFiles) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let copy = self.copy.clone();
        let store = self.replicator.store.clone();
        let id = self.id;
        on_blocking_pool(move || {
            let mut files = copy.files.lock();
            let result = work(&mut files);
            note_received(&store, id, Some(files.offsets().dat));
            result
        })
        .await
    }

    /// Awaits `work`, or fails with `WouldBlock` once the copy is paused or has ended.
    async fn unless_interrupted<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        let interruption = async {
            while !self.has_ended() && !self.is_paused() {
                sleep(ORDER_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = interruption => Err(io::ErrorKind::WouldBlock.into()),
            done = work => Ok(done),
        }
    }

    /// Sets the copy's progress, unless it has failed.
    fn report(&self, progress: StagingProgress) {
        let mut reported = self.copy.progress.lock();
        if *reported != StagingProgress::Failed {
            *reported = progress;
        }
    }

    fn is_paused(&self) -> bool {
        self.copy.order.lock().is_paused
    }

    fn has_ended(&self) -> bool {
        let Replicator { store, tasks, .. } = &self.replicator;
        tasks.is_stopping() || self.copy.has_ended(&store.shared().clock)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct CommittedQuery {
    volume: VolumeId,
    /// The offset from which `.dat` is sent. `idx` is that of `.idx`.
    dat: u64,
    idx: u64,
    /// Whether the repair rate applies.
    is_paced: bool,
    /// Whether bad sectors are to be sent as zeros. Otherwise they end the stream with an error.
    #[serde(default)]
    zero_fill: bool,
}

/// Streams a [`SourceFiles`] header, and then the committed bytes from the requested offsets on.
pub(super) async fn send_committed(
    State(replicator): State<Replicator>,
    Query(query): Query<CommittedQuery>,
) -> Result<Body, Problem> {
    let volume = find(&replicator.store, query.volume)?;
    let id = query.volume;
    let stream = move || {
        if replicator.failed_reads.is_awaited(id) {
            return Err(io::Error::new(io::ErrorKind::WouldBlock, "a read of it has failed"));
        }
        if query.idx == 0 {
            // The first call fails while the copy has to wait, without a read of the whole index.
            source_files(&volume)?;
            verify_index(&volume).inspect_err(|_| watch(&replicator, id, FailedRead::Index))?;
        }
        let (source, [mut dat, idx]) = source_files(&volume)?;
        if query.zero_fill {
            dat = zero_filled(&volume, dat, source.snapshot.file.revision);
        }
        let files = vec![
            (idx, query.idx..source.snapshot.idx_len),
            (dat, query.dat..source.snapshot.dat_len),
        ];
        let rate = query.is_paced.then(|| replicator.rate.clone());
        let on_failure = move |read| watch(&replicator, id, read);
        Ok(stream_files(Some(length_prefixed(&source)?), files, rate, None, on_failure))
    };
    on_blocking_pool(stream).await.map_err(|error| {
        let must_wait = error.kind() == io::ErrorKind::WouldBlock;
        let code = if must_wait { Code::NotReady } else { Code::Internal };
        Problem::new(code, format!("cannot send volume {}: {error}", query.volume))
    })
}
