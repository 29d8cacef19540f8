//! Responds to the masters' erasure coding polls, and starts the jobs that they order.

use std::{io, sync::Arc};

use dulse_shared::{
    id::{ClusterId, VolumeId},
    net::tasks::Tasks,
    pacer::Pacer,
    wire::{
        Code, Coding, CodingOrder, CodingPoll, CodingReport, CodingTask, GenerationId, Problem,
        ShardId,
    },
};
use tokio::task::spawn_blocking;

use super::{
    convert::start_conversions,
    encode::encode,
    jobs::{JobId, Jobs},
    rebuild::rebuild,
    remote::RemoteShards,
    shard_store::ShardStore,
    verify::verify,
};
use crate::{
    engine::{
        base::{is_open_member, replica_report},
        volume::Volume,
    },
    erasure::ShardAccess,
    io::blocking::on_blocking_pool,
    maintenance::presence::repeat,
    replication::Replicator,
    store::{Store, connect_stubs},
};

/// A volume server's erasure coding service, which holds its shards and runs its coding jobs. Cheap
/// to clone.
#[derive(Clone, Debug)]
pub(crate) struct CodingService {
    pub(super) store: Store,
    pub(super) shards: Arc<ShardStore>,
    pub(super) remote: Arc<RemoteShards>,
    pub(super) jobs: Jobs,
    /// The rate limiter for rebuilding shards, which is shared with the repair of replicas.
    pub(super) repair_rate: Arc<Pacer>,
}

impl CodingService {
    pub(crate) fn held_shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.reports().into_iter().map(|report| report.id)
    }

    /// Opens the shards of the store's directories, and connects its stubs to their holders.
    pub(crate) async fn start(replicator: &Replicator, tasks: &Tasks) -> io::Result<Self> {
        let store = replicator.store.clone();
        let dirs = store.data_dirs().to_vec();
        let clock = store.shared().clock.clone();
        let jobs = Jobs::new(clock.clone(), tasks.clone());
        let shards = Arc::new(on_blocking_pool(move || Ok(ShardStore::open(&dirs, clock))).await?);
        let remote = Arc::new(RemoteShards::new(&store, shards.clone(), replicator.peers.clone()));
        connect_stubs(&store, remote.clone());
        tasks.spawn("displaced shards", keep_on_disk(shards.clone(), tasks.clone()));
        Ok(Self { store, shards, remote, jobs, repair_rate: replicator.rate.clone() })
    }

    pub(super) fn access(&self) -> Arc<dyn ShardAccess> {
        self.remote.clone()
    }

    pub(super) fn check_cluster(&self, cluster: ClusterId) -> Result<(), Problem> {
        Ok(self.store.check_cluster(cluster)?)
    }

    pub(super) fn poll(&self, poll: CodingPoll) -> CodingReport {
        self.remote.meet(poll.servers);
        let volumes = if poll.with_replicas { self.store.volumes() } else { Vec::new() };
        start_conversions(self, &volumes);
        // Report the jobs before the shards, so that the shards of a finished job are listed.
        let jobs = self.jobs.report(|job| self.is_pending(job.volume, job.generation));
        CodingReport {
            server: self.store.server(),
            run: self.store.shared().run,
            shards: self.shards.reports(),
            replicas: volumes.iter().map(|volume| replica_report(volume)).collect(),
            jobs,
        }
    }

    pub(super) fn order(&self, order: CodingOrder) -> Result<(), Problem> {
        let id = JobId { volume: order.volume, generation: order.generation.id, task: order.task };
        if order.generation.holders.len() != order.generation.code.total_shards() {
            return Err(Problem::new(Code::BadRequest, "every shard needs one holder"));
        }
        let service = self.clone();
        match order.task {
            CodingTask::Encode => {
                let volume = self.volume_to_encode(&order)?;
                self.jobs.start(id, move |progress| encode(&service, &volume, &order, progress));
            }
            CodingTask::Verify => {
                self.jobs.start(id, move |progress| verify(&service, &order, progress))
            }
            CodingTask::Rebuild { number, epoch } => {
                self.jobs
                    .start(id, move |progress| rebuild(&service, &order, number, epoch, progress));
            }
            CodingTask::Switch | CodingTask::Decode => {
                let message = "members convert their replicas without an order";
                return Err(Problem::new(Code::BadRequest, message));
            }
        }
        Ok(())
    }

    /// Returns the replica to encode. Fails unless this process is the order's encoder, and the
    /// replica can no longer commit uploads.
    fn volume_to_encode(&self, order: &CodingOrder) -> Result<Arc<Volume>, Problem> {
        let encoder = order.generation.encoder;
        let id = order.volume;
        let is_encoder =
            (encoder.server, encoder.run) == (self.store.server(), self.store.shared().run);
        let is_due = is_encoder && self.is_pending(id, order.generation.id);
        let volume = self.store.volume(id).filter(|volume| is_due && is_open_member(volume));
        volume.ok_or_else(|| {
            Problem::new(Code::NotReady, format!("volume {id} is not ready to be encoded here"))
        })
    }

    /// Whether this shard generation is still pending in the local replica's configuration.
    pub(super) fn is_pending(&self, volume: VolumeId, generation: GenerationId) -> bool {
        self.store.volume(volume).is_some_and(|volume| {
            let config = volume.config();
            let pending = config.coding.as_deref().and_then(Coding::pending);
            pending.is_some_and(|pending| pending.id == generation)
        })
    }

    /// Fails if the order's shard generation was abandoned, which ends its job.
    pub(super) fn check_pending(&self, order: &CodingOrder) -> io::Result<()> {
        let is_pending = self.is_pending(order.volume, order.generation.id);
        is_pending.then_some(()).ok_or_else(|| io::Error::other("the encoding was cancelled"))
    }
}

/// Periodically checks that the shard files are still in place, and restores those that are not.
/// Does so once more when the process stops.
async fn keep_on_disk(shards: Arc<ShardStore>, tasks: Tasks) {
    let has_shards = |shards: &Arc<ShardStore>| !shards.is_empty();
    tokio::join!(
        repeat(tasks.clone(), shards.clone(), has_shards, |shards| shards.probe_next()),
        repeat(
            tasks,
            shards.clone(),
            |shards| shards.may_have_displaced(),
            ShardStore::restore_due
        ),
    );
    if let Err(error) = spawn_blocking(move || shards.restore_now()).await {
        tracing::error!("cannot check the shard files before stopping: {error}");
    }
}
