//! A simulated volume server with one disk: its files, their sizes, and what it reports.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    capacity::Work,
    id::{LogIndex, ServerId, VolumeId},
    wire::{
        CodingJob, CodingReport, Condition, Conversion, DirReport, GenerationId, Heartbeat,
        Incarnation, ReplicaReport, ShardId, ShardReport, VolumeConfig, VolumeReport, VolumeState,
    },
};

use crate::{
    placement::MIN_VOLUME_SPACE_BYTES,
    testing::{dir, heartbeat, report_of, server},
};

pub(super) const NEEDLE_BYTES: u64 = 700 << 10;
/// The volume size limit in the simulation, which six needles reach.
pub(super) const VOLUME_BYTES: u64 = 4 << 20;
pub(super) const RESERVE_BYTES: u64 = 9 << 20;
const SUPERBLOCK_BYTES: u64 = 8;
const STUB_BYTES_PER_NEEDLE: u64 = 64;

pub(super) type Needles = BTreeSet<u32>;

#[derive(Clone)]
pub(super) struct Replica {
    /// The last configuration that the replica accepted.
    pub(super) config: VolumeConfig,
    pub(super) log_end: u64,
    pub(super) live: Needles,
    pub(super) garbage_needles: u64,
    /// The shard generation of which this replica is a stub. `None` for a full replica.
    pub(super) base: Option<GenerationId>,
    /// Whether the replica could not store what it was sent in this epoch.
    pub(super) is_stuck: bool,
}

impl Replica {
    pub(super) fn empty(config: VolumeConfig) -> Self {
        Self {
            config,
            log_end: 0,
            live: Needles::new(),
            garbage_needles: 0,
            base: None,
            is_stuck: false,
        }
    }

    /// Whether this is a stub whose shards were retired. It then counts as no replica, however long
    /// its log is.
    pub(super) fn is_stranded(&self) -> bool {
        Conversion::of(self.config.coding.as_deref(), self.base) == Conversion::Stranded
    }

    pub(super) fn live_bytes(&self) -> u64 {
        self.live.len() as u64 * NEEDLE_BYTES
    }

    pub(super) fn file_bytes(&self) -> u64 {
        let each = if self.base.is_some() { STUB_BYTES_PER_NEEDLE } else { NEEDLE_BYTES };
        SUPERBLOCK_BYTES + (self.live.len() as u64 + self.garbage_needles) * each
    }
}

pub(super) struct SimServer {
    pub(super) id: ServerId,
    pub(super) run: Incarnation,
    pub(super) machine: u32,
    /// The value of `--rack`, or empty.
    pub(super) rack: String,
    pub(super) is_up: bool,
    pub(super) total_bytes: u64,
    pub(super) max_volumes: Option<u32>,
    pub(super) trash_bytes: u64,
    /// The bytes that another program has stored on the server's disk.
    pub(super) foreign_bytes: u64,
    pub(super) replicas: BTreeMap<VolumeId, Replica>,
    pub(super) shards: BTreeMap<ShardId, ShardReport>,
    pub(super) jobs: Vec<CodingJob>,
    /// Whether the trash is purged when its space is needed. Only an injected flaw turns this off.
    pub(super) purges_on_demand: bool,
    seq: u64,
}

impl SimServer {
    /// Creates a server whose disk has `data_bytes` beyond its reserve.
    pub(super) fn new(
        number: usize,
        machine: u32,
        data_bytes: u64,
        max_volumes: Option<u32>,
    ) -> Self {
        Self {
            id: server(number as u128 + 1),
            run: Incarnation(1),
            machine,
            rack: String::new(),
            is_up: true,
            total_bytes: RESERVE_BYTES + data_bytes,
            max_volumes,
            trash_bytes: 0,
            foreign_bytes: 0,
            replicas: BTreeMap::new(),
            shards: BTreeMap::new(),
            jobs: Vec::new(),
            purges_on_demand: true,
            seq: 0,
        }
    }

    pub(super) fn url(&self) -> String {
        format!("m{}:{}", self.machine, 8080 + self.id.as_u128())
    }

    pub(super) fn restart(&mut self) {
        (self.is_up, self.run) = (true, Incarnation(self.run.0 + 1));
        self.jobs.clear();
    }

    fn used_bytes(&self) -> u64 {
        let replicas: u64 = self.replicas.values().map(Replica::file_bytes).sum();
        replicas
            + self.shards.values().map(|shard| shard.size_bytes).sum::<u64>()
            + self.foreign_bytes
    }

    pub(super) fn available_bytes(&self) -> u64 {
        let held_bytes = if self.purges_on_demand { 0 } else { self.trash_bytes };
        self.total_bytes.saturating_sub(self.used_bytes() + held_bytes)
    }

    pub(super) fn can_take(&self, work: Work, bytes: u64) -> bool {
        self.is_up && bytes <= work.usable_bytes(self.available_bytes(), RESERVE_BYTES)
    }

    /// The kind of work that storing a shard counts as. One that replaces a replica or an older
    /// shard may borrow from the reserve.
    pub(super) fn work_for_shard(&self, volume: VolumeId, otherwise: Work) -> Work {
        let replaces = self.shards.keys().any(|shard| shard.volume == volume)
            || self.replicas.get(&volume).is_some_and(|replica| replica.base.is_none());
        if replaces { Work::Reclaim } else { otherwise }
    }

    /// Whether a shard of `bytes` fits. It counts as a repair, because a server cannot tell whether
    /// a shard replaces a lost one.
    pub(super) fn can_take_shard(&self, volume: VolumeId, bytes: u64) -> bool {
        self.can_take(self.work_for_shard(volume, Work::Repair), bytes)
    }

    /// Purges the trash whose space later writes have taken.
    pub(super) fn purge_trash(&mut self) {
        let kept_bytes = if self.purges_on_demand { 0 } else { RESERVE_BYTES };
        self.trash_bytes =
            self.trash_bytes.min(self.total_bytes.saturating_sub(self.used_bytes() + kept_bytes));
    }

    pub(super) fn discard_replica(&mut self, volume: VolumeId) {
        self.trash_bytes += self.replicas.remove(&volume).map_or(0, |replica| replica.file_bytes());
    }

    /// The number of volume slots in use. Stubs take none.
    fn used_slots(&self) -> u32 {
        self.replicas.values().filter(|replica| replica.base.is_none()).count() as u32
    }

    fn slots(&self) -> u32 {
        let usable = |work: Work| work.usable_bytes(self.available_bytes(), RESERVE_BYTES);
        let new_volumes = usable(Work::Placement) / MIN_VOLUME_SPACE_BYTES;
        self.max_volumes
            .unwrap_or(self.used_slots() + new_volumes.max(usable(Work::Repair).min(1)) as u32)
    }

    pub(super) fn can_create(&self, work: Work) -> bool {
        self.used_slots() < self.slots() && self.available_bytes() >= work.must_leave(RESERVE_BYTES)
    }

    pub(super) fn is_short(&self) -> bool {
        !self.can_take(Work::Placement, VOLUME_BYTES) || self.used_slots() >= self.slots()
    }

    pub(super) fn is_due_for_vacuum(&self, replica: &Replica) -> bool {
        let needles = replica.live.len() as u64 + replica.garbage_needles;
        replica.garbage_needles > 0
            && (self.is_short() || replica.garbage_needles * 10 > needles * 3)
    }

    pub(super) fn condition(&self, replica: &Replica) -> Condition {
        let config = &replica.config;
        if replica.is_stranded() {
            if config.has_member(self.id) { Condition::Sealed } else { Condition::Damaged }
        } else if config.state != VolumeState::Writable {
            if replica.is_stuck { Condition::Stuck } else { Condition::Sealed }
        } else if config
            .members
            .iter()
            .any(|member| member.server == self.id && member.run != self.run)
        {
            Condition::Starting
        } else if config.coding.is_some() || replica.file_bytes() >= VOLUME_BYTES {
            Condition::Full
        } else if !self.can_take(Work::Upload, 1) {
            Condition::NoRoom
        } else if self.available_bytes() < RESERVE_BYTES {
            Condition::LowSpace
        } else {
            Condition::Writable
        }
    }

    pub(super) fn heartbeat(&mut self) -> Heartbeat {
        self.seq += 1;
        let report = |replica: &Replica| VolumeReport {
            size_bytes: replica.file_bytes(),
            live_needles: replica.live.len() as u64,
            live_bytes: replica.live_bytes(),
            garbage_needles: replica.garbage_needles,
            garbage_bytes: replica.garbage_needles * NEEDLE_BYTES,
            log_end: LogIndex(replica.log_end),
            condition: self.condition(replica),
            ..report_of(&replica.config)
        };
        let free_bytes = self.available_bytes();
        let dir = DirReport {
            total_bytes: self.total_bytes,
            free_bytes,
            min_free_bytes: RESERVE_BYTES,
            is_low: free_bytes < RESERVE_BYTES,
            ..dir(self.slots(), self.used_slots())
        };
        let volumes = self.replicas.values().map(report).collect();
        Heartbeat {
            incarnation: self.run,
            url: self.url(),
            rack: self.rack.clone(),
            seq: self.seq,
            dirs: vec![dir],
            ..heartbeat(self.id.as_u128(), volumes)
        }
    }

    pub(super) fn coding_report(&self) -> CodingReport {
        let replica = |replica: &Replica| ReplicaReport {
            volume: replica.config.id,
            epoch: replica.config.epoch,
            base: replica.base,
            is_sound: true,
            wants_vacuum: replica.base.is_some() && self.is_due_for_vacuum(replica),
        };
        CodingReport {
            server: self.id,
            run: self.run,
            shards: self.shards.values().copied().collect(),
            replicas: self.replicas.values().map(replica).collect(),
            jobs: self.jobs.clone(),
        }
    }
}
