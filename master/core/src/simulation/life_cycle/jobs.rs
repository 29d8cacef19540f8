//! The work of simulated volume servers, on orders and by themselves: transfers, erasure coding and
//! vacuums.

use std::{
    collections::BTreeMap,
    ops::{Index, IndexMut},
};

use dulse_shared::{
    capacity::Work,
    id::{LogIndex, ServerId, VolumeId},
    wire::{
        CodingJob, CodingJobState, CodingOrder, CodingTask, Conversion, CopyReport, Epoch,
        Generation, GenerationId, LogReport, LogTip, ShardId, ShardReport, VolumeConfig,
        VolumeState, replicas::ReplicaStatus, staging::StagingProgress,
    },
};

use super::server::{NEEDLE_BYTES, Needles, Replica, SimServer};

/// All volume servers that ever ran.
#[derive(Default)]
pub(super) struct Fleet {
    pub(super) servers: Vec<SimServer>,
    /// The needles that each shard generation encodes.
    pub(super) generations: BTreeMap<GenerationId, Needles>,
    /// A counter that rises with every change on any server.
    pub(super) changes: u64,
    /// The bytes of all replicas and shards that were ever transferred.
    pub(super) transferred_bytes: u64,
}

impl Index<ServerId> for Fleet {
    type Output = SimServer;

    fn index(&self, id: ServerId) -> &SimServer {
        &self.servers[id.as_u128() as usize - 1]
    }
}

impl IndexMut<ServerId> for Fleet {
    fn index_mut(&mut self, id: ServerId) -> &mut SimServer {
        &mut self.servers[id.as_u128() as usize - 1]
    }
}

pub(super) fn shard_bytes(needles: usize, generation: &Generation) -> u64 {
    (needles as u64 * (NEEDLE_BYTES + 24)).div_ceil(generation.code.data_shards() as u64) + 4_096
}

impl Fleet {
    pub(super) fn running(&self) -> Vec<ServerId> {
        self.servers.iter().filter(|server| server.is_up).map(|server| server.id).collect()
    }

    /// The number of a shard generation's assigned shards that are on servers for which `is_up`
    /// holds.
    pub(super) fn count_shards(
        &self,
        volume: VolumeId,
        generation: &Generation,
        is_up: impl Fn(&SimServer) -> bool,
    ) -> usize {
        let holders = (0..).zip(&generation.holders);
        let held = holders.filter(|(number, holder)| {
            let server = &self[**holder];
            let id = ShardId { volume, generation: generation.id, number: *number };
            is_up(server) && server.shards.contains_key(&id)
        });
        held.count()
    }

    pub(super) fn accept(&mut self, at: ServerId, config: &VolumeConfig) {
        let replica = self[at].replicas.get_mut(&config.id);
        if let Some(replica) = replica.filter(|replica| replica.config.epoch < config.epoch) {
            (replica.config, replica.is_stuck) = (config.clone(), false);
            self.changes += 1;
        }
    }

    /// Applies a volume's configuration on the server `at`, creates the replica if that server is a
    /// repair target, and returns its log position.
    pub(super) fn configure(&mut self, at: ServerId, config: &VolumeConfig) -> Option<CopyReport> {
        let server = &mut self[at];
        let may_create = if config.has_stubs() {
            server.can_take(Work::Reclaim, 1)
        } else {
            server.can_create(Work::Repair)
        };
        if config.state == (VolumeState::Repairing { target: at })
            && may_create
            && !server.replicas.contains_key(&config.id)
        {
            server.replicas.insert(config.id, Replica::empty(config.clone()));
            self.changes += 1;
        }
        self.accept(at, config);
        let replica = self[at].replicas.get(&config.id)?;
        let tip = (!replica.is_stranded())
            .then_some(LogTip { epoch: Epoch(1), end: LogIndex(replica.log_end) });
        Some(CopyReport {
            id: config.id,
            log: LogReport { run: self[at].run, epoch: replica.config.epoch, tip },
        })
    }

    /// Reports on the staged copy of a volume on the server `at`. The copy takes no time, and its
    /// bytes count once a repair installs it. `None` if the server already has a replica.
    pub(super) fn stage(&self, at: ServerId, config: &VolumeConfig) -> Option<ReplicaStatus> {
        let server = Some(&self[at]).filter(|it| !it.replicas.contains_key(&config.id))?;
        let source = self[config.members[0].server].replicas.get(&config.id)?;
        let fits = server.can_create(Work::Placement)
            && server.can_take(Work::Repair, source.file_bytes());
        let progress = if fits { StagingProgress::Ready } else { StagingProgress::Failed };
        let log = LogReport { run: server.run, epoch: Epoch(0), tip: None };
        Some(ReplicaStatus { staging: Some(progress), ..ReplicaStatus::untested(config.id, log) })
    }

    /// Runs one step of all the background work on every running server.
    pub(super) fn work(&mut self) {
        for at in self.running() {
            for volume in self[at].replicas.keys().copied().collect::<Vec<_>>() {
                let done = self
                    .transfer(at, volume)
                    .or_else(|| self.convert(at, volume))
                    .or_else(|| self.vacuum(at, volume));
                self.changes += u64::from(done.is_some());
            }
            self[at].purge_trash();
        }
    }

    /// Copies the first member's log to the server `at`, if that is the target of a repair. `None`
    /// if nothing changed.
    fn transfer(&mut self, at: ServerId, volume: VolumeId) -> Option<()> {
        let own = &self[at].replicas[&volume];
        // A stranded stub asks again whenever it is configured.
        let has_given_up = own.is_stuck && !own.is_stranded();
        if own.config.state != (VolumeState::Repairing { target: at }) || has_given_up {
            return None;
        }
        let first = Some(&self[own.config.members[0].server]).filter(|first| first.is_up)?;
        let source =
            first.replicas.get(&volume).filter(|source| source.config.epoch == own.config.epoch)?;
        let source = Some(source)
            .filter(|source| source.log_end != own.log_end || own.is_stranded())?
            .clone();
        let work = if source.base.is_some() { Work::Reclaim } else { Work::Repair };
        if self[at].can_take(work, source.file_bytes()) {
            self.transferred_bytes += source.file_bytes();
            self[at].discard_replica(volume);
            self[at].replicas.insert(volume, source);
        } else {
            let own = self[at].replicas.get_mut(&volume).filter(|own| !own.is_stuck)?;
            own.is_stuck = true;
        }
        Some(())
    }

    /// Converts the member `at` to a stub or a full replica, as its coding state requires. `None`
    /// if nothing changed.
    fn convert(&mut self, at: ServerId, volume: VolumeId) -> Option<()> {
        let own = &self[at].replicas[&volume];
        let coding = own.config.coding.as_deref().filter(|_| own.config.has_member(at))?;
        let count = |generation| self.count_shards(volume, generation, |server| server.is_up);
        let (base, garbage_needles) = match Conversion::of(Some(coding), own.base) {
            Conversion::Switch(id) => {
                let generation = coding.generation(id)?;
                let is_complete = count(generation) == generation.code.total_shards();
                (is_complete && self[at].can_take(Work::Reclaim, 1)).then_some(())?;
                (Some(id), (self.generations[&id].len() - own.live.len()) as u64)
            }
            Conversion::Decode => {
                let generation = coding.generation(own.base?)?;
                let is_readable = count(generation) >= generation.code.data_shards();
                (is_readable && self[at].can_take(Work::Placement, own.live_bytes()))
                    .then_some((None, 0))?
            }
            Conversion::None | Conversion::Stranded => return None,
        };
        let own = self[at].replicas.get_mut(&volume)?;
        (own.base, own.garbage_needles) = (base, garbage_needles);
        Some(())
    }

    fn vacuum(&mut self, at: ServerId, volume: VolumeId) -> Option<()> {
        let server = &self[at];
        let own = &self[at].replicas[&volume];
        let is_due = own.config.coding.is_none()
            && own.base.is_none()
            && server.is_due_for_vacuum(own)
            && server.condition(own).takes_deletes()
            && server.can_take(Work::Reclaim, own.live_bytes());
        self[at].replicas.get_mut(&volume).filter(|_| is_due)?.garbage_needles = 0;
        Some(())
    }

    pub(super) fn order(&mut self, at: ServerId, order: &CodingOrder) {
        let CodingOrder { volume, generation, task, .. } = order;
        let result = match *task {
            _ if !self[at].is_up => return,
            CodingTask::Encode => self.encode(at, *volume, generation),
            CodingTask::Verify => {
                let count = self.count_shards(*volume, generation, |server| server.is_up);
                (count == generation.code.total_shards()).then_some(())
            }
            CodingTask::Rebuild { number, epoch } => {
                self.rebuild(at, *volume, generation, number, epoch)
            }
            CodingTask::Switch | CodingTask::Decode => {
                unreachable!("members begin these by themselves")
            }
        };
        let state = result
            .map_or(CodingJobState::Failed { error: format!("{task} failed") }, |()| {
                CodingJobState::Done
            });
        let jobs = &mut self[at].jobs;
        jobs.retain(|job| {
            job.volume != *volume || (job.generation == generation.id && job.task != *task)
        });
        jobs.push(CodingJob { volume: *volume, generation: generation.id, task: *task, state });
        self.changes += 1;
    }

    fn encode(&mut self, at: ServerId, volume: VolumeId, generation: &Generation) -> Option<()> {
        let own = self[at].replicas.get(&volume)?;
        let needles = own.live.clone();
        let epoch = own.config.epoch;
        let bytes = shard_bytes(needles.len(), generation);
        let old = own.base.and_then(|base| own.config.coding.as_deref()?.generation(base));
        let is_readable = old.is_none_or(|old| {
            self.count_shards(volume, old, |server| server.is_up) >= old.code.data_shards()
        });
        let fits =
            generation.holders.iter().all(|holder| self[*holder].can_take_shard(volume, bytes));
        (is_readable && fits).then_some(())?;
        self.generations.insert(generation.id, needles);
        for (number, holder) in (0..).zip(&generation.holders) {
            self.install(
                *holder,
                ShardId { volume, generation: generation.id, number },
                epoch,
                bytes,
            );
        }
        Some(())
    }

    fn rebuild(
        &mut self,
        at: ServerId,
        volume: VolumeId,
        generation: &Generation,
        number: u8,
        epoch: Epoch,
    ) -> Option<()> {
        let bytes = shard_bytes(self.generations[&generation.id].len(), generation);
        let is_readable = self.count_shards(volume, generation, |server| server.is_up)
            >= generation.code.data_shards();
        (is_readable && self[at].can_take_shard(volume, bytes)).then_some(())?;
        self.install(at, ShardId { volume, generation: generation.id, number }, epoch, bytes);
        Some(())
    }

    fn install(&mut self, at: ServerId, id: ShardId, assigned_in: Epoch, size_bytes: u64) {
        self.transferred_bytes += size_bytes;
        self[at].shards.insert(
            id,
            ShardReport { id, assigned_in, size_bytes, is_corrupt: false, lost_pages: 0 },
        );
    }

    pub(super) fn discard_shard(&mut self, at: ServerId, id: ShardId, decided_in: Epoch) {
        let server = &mut self[at];
        if server.is_up
            && server.shards.get(&id).is_some_and(|shard| shard.assigned_in < decided_in)
        {
            server.trash_bytes += server.shards.remove(&id).map_or(0, |shard| shard.size_bytes);
            self.changes += 1;
        }
    }
}
