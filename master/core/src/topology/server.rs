//! One volume server, as its heartbeats describe it.
//!
//! Reports are numbered and carry absolute values, so applying one twice changes nothing. A new
//! volume is recorded as soon as the server confirms its creation, and stays recorded if a
//! heartbeat from before the creation arrives later.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_master_raft::cluster_state::roster::{RosterEntry, TokenClaim};
use dulse_shared::{
    capacity::Work,
    clock::BootTime,
    id::{ServerId, VolumeId},
    net::{
        address::ServerAddress,
        heartbeat::DiskState,
        public_url::{HOST_PLACEHOLDER, host_of},
    },
    traffic::Traffic,
    wire::{
        Condition, DirReport, DiskType, Epoch, ForeignVolume, Heartbeat, Incarnation, MAX_UNSERVED,
        Neighbour, UnservedVolume, VolumeConfig, VolumeReport, Warning, bounded_sentence,
        corruption::CorruptReplica,
        replicas::SetAsideReplica,
        server_state::{DEFAULT_DATA_CENTER, DEFAULT_RACK},
    },
};

use super::{
    change::TopologyChange,
    details::{ServerDetails, VerificationFacts},
};

/// The heartbeat timeout: four heartbeat intervals.
pub(crate) const SILENCE_LIMIT: Duration = Duration::from_secs(2);

/// The size of an index entry, in the larger of the two index formats.
const INDEX_ENTRY_BYTES: u64 = 17;

/// Why a server was declared dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DeathCause {
    /// A probe found that the server's process is gone.
    Died,
    /// The server's heartbeats timed out.
    Silent,
}

/// Why this master cannot call a server whose heartbeats arrive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unreachable {
    pub(crate) reason: String,
    /// Whether the cluster port is unreachable. If not, only the public port is.
    pub(crate) is_cluster_port: bool,
}

/// A volume server that has reported, or is in the roster.
#[derive(Clone, PartialEq, Debug)]
pub struct VolumeServer {
    /// The server's id, which does not change with its address.
    pub id: ServerId,
    pub incarnation: Incarnation,
    pub version: String,
    /// The server's public `host:port`, as the rest of the cluster reaches it.
    pub url: String,
    /// The server's address for clients, with any `{host}` placeholder replaced by the advertised
    /// host.
    pub public_url: String,
    /// Whether `public_url` had the `{host}` placeholder, so that each client gets the host of its
    /// own request.
    pub follows_request_host: bool,
    /// The `host:port` of the server's cluster port.
    pub cluster_url: String,
    /// The server's data center, or a default name. Never empty.
    pub(crate) data_center: String,
    /// The server's rack, or a default name. Never empty.
    pub(crate) rack: String,
    /// The sequence number of the last applied report. 0 until this run's first full report.
    pub seq: u64,
    pub dirs: Vec<DirReport>,
    /// The device number of each directory's file system. Empty if the server does not report them.
    pub file_systems: Vec<u64>,
    /// Whether each working directory's disk makes progress or is stalled.
    pub(crate) disks: Vec<DiskState>,
    pub(crate) details: ServerDetails,
    pub volumes: BTreeMap<VolumeId, VolumeReport>,
    /// The volumes whose replica here lacks acknowledged writes, each with the epoch in which that
    /// was found.
    pub(super) stale: BTreeMap<VolumeId, Epoch>,
    pub set_aside: Vec<SetAsideReplica>,
    /// The corrupt needles of the server's replicas.
    pub(crate) corrupt: BTreeMap<VolumeId, CorruptReplica>,
    /// The number of corrupt needles that this run has repaired.
    pub(crate) repaired_needles: u64,
    /// The volumes whose replica here has a lasting read error, and so cannot be copied.
    pub unreadable: Vec<VolumeId>,
    /// The volumes whose replica here is being vacuumed.
    pub(crate) vacuumed: Vec<VolumeId>,
    /// The volumes that the uploads in progress here will fill.
    pub(crate) filling: Vec<VolumeId>,
    pub(crate) verification: VerificationFacts,
    /// Volume files that belong to no cluster.
    pub foreign: Vec<ForeignVolume>,
    /// The volumes whose files the server has but cannot serve.
    pub(crate) unserved: Vec<UnservedVolume>,
    /// The server's warnings about its clock and its disks.
    pub(crate) warnings: Vec<Warning>,
    /// The server's request counters.
    pub(crate) traffic: Traffic,
    /// Whether the server is shutting down.
    pub stopping: bool,
    /// When the server's last heartbeat arrived.
    pub last_seen: BootTime,
    /// Whether the server's full report was applied, and it has not been declared dead since its
    /// last heartbeat.
    pub is_alive: bool,
    /// Why the server was declared dead, if it was.
    pub(crate) loss: Option<DeathCause>,
    pub(crate) unreachable: Option<Unreachable>,
    /// Whether the server gets no uploads, because its cluster port is unreachable while those of
    /// other servers are not.
    pub(crate) is_avoided: bool,
    /// The volumes whose creation the server has confirmed, but that no heartbeat has listed yet,
    /// and since when.
    unmentioned: BTreeMap<VolumeId, BootTime>,
    /// Volumes that this run once reported, and no longer has.
    withdrawn: BTreeSet<VolumeId>,
    pub(super) unsettled: Option<UnsettledReplicas>,
}

/// A server's replicas that were not settled in the state with the index `applied`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct UnsettledReplicas {
    pub(super) applied: u64,
    pub(super) ids: Vec<VolumeId>,
}

impl VolumeServer {
    /// Creates an empty entry for a server, to which its first report is then applied.
    pub(super) fn new(id: ServerId, incarnation: Incarnation, now: BootTime) -> Self {
        Self {
            id,
            incarnation,
            version: String::new(),
            url: String::new(),
            public_url: String::new(),
            follows_request_host: false,
            cluster_url: String::new(),
            data_center: String::new(),
            rack: String::new(),
            seq: 0,
            dirs: Vec::new(),
            file_systems: Vec::new(),
            disks: Vec::new(),
            details: ServerDetails::default(),
            volumes: BTreeMap::new(),
            stale: BTreeMap::new(),
            set_aside: Vec::new(),
            corrupt: BTreeMap::new(),
            repaired_needles: 0,
            unreadable: Vec::new(),
            vacuumed: Vec::new(),
            filling: Vec::new(),
            verification: VerificationFacts::default(),
            foreign: Vec::new(),
            unserved: Vec::new(),
            warnings: Vec::new(),
            traffic: Traffic::default(),
            stopping: false,
            last_seen: now,
            is_alive: false,
            loss: None,
            unreachable: None,
            is_avoided: false,
            unmentioned: BTreeMap::new(),
            withdrawn: BTreeSet::new(),
            unsettled: None,
        }
    }

    /// Creates the entry for a server that is in the roster, but has not reported to this master.
    pub(super) fn absent(id: ServerId, entry: &RosterEntry, now: BootTime) -> Self {
        Self {
            url: entry.url.clone(),
            public_url: entry.url.clone(),
            cluster_url: entry.cluster_url.clone(),
            data_center: entry.data_center.clone(),
            rack: entry.rack.clone(),
            ..Self::new(id, entry.run, now)
        }
    }

    /// Applies a heartbeat. The caller has checked its sequence number, and the base of a delta.
    pub(super) fn apply(&mut self, heartbeat: Heartbeat, now: BootTime) -> TopologyChange {
        let about_server = self.describe(&heartbeat);
        let Heartbeat {
            seq, since, dirs, volumes, gone, foreign, unserved, warnings, traffic, ..
        } = heartbeat;
        let about_foreign =
            if self.foreign == foreign { TopologyChange::None } else { TopologyChange::Layout };
        let about_space = TopologyChange::of_dirs(&self.dirs, &dirs);
        self.dirs = dirs;
        self.foreign = foreign;
        self.unserved = bounded(unserved);
        self.warnings = warnings;
        self.traffic = traffic;
        self.seq = seq;
        let about_volumes = if since == 0 {
            self.replace_volumes(volumes, now)
        } else {
            self.update_volumes(volumes, &gone).max(self.forget_unmentioned(now))
        };
        self.unsettled.take_if(|_| about_volumes == TopologyChange::Layout);
        about_server.max(about_foreign).max(about_space).max(about_volumes)
    }

    /// Updates the version, addresses and location.
    fn describe(&mut self, heartbeat: &Heartbeat) -> TopologyChange {
        let before = self.clone_identity();
        self.version.clone_from(&heartbeat.version);
        self.url.clone_from(&heartbeat.url);
        self.follows_request_host = host_of(&heartbeat.public_url) == HOST_PLACEHOLDER;
        self.public_url = heartbeat.public_url.replace(HOST_PLACEHOLDER, host_of(&heartbeat.url));
        if self.public_url.is_empty() {
            self.public_url.clone_from(&heartbeat.url);
        }
        self.cluster_url.clone_from(&heartbeat.cluster_url);
        self.data_center = or_default(&heartbeat.data_center, DEFAULT_DATA_CENTER);
        self.rack = or_default(&heartbeat.rack, DEFAULT_RACK);
        self.stopping = heartbeat.stopping;
        if before == self.clone_identity() { TopologyChange::None } else { TopologyChange::Layout }
    }

    fn clone_identity(&self) -> ([String; 5], bool) {
        let texts = [
            self.url.clone(),
            self.public_url.clone(),
            self.cluster_url.clone(),
            self.data_center.clone(),
            self.rack.clone(),
        ];
        (texts, self.stopping)
    }

    /// Applies the volume list of a full report. Volumes that were created while the report was in
    /// transit are kept.
    fn replace_volumes(&mut self, volumes: Vec<VolumeReport>, now: BootTime) -> TopologyChange {
        if self.volumes.is_empty() && !volumes.is_empty() {
            // A map that is collected at once is packed. Single inserts would leave its nodes half
            // empty.
            self.volumes = volumes.into_iter().map(|report| (report.id, report)).collect();
            return TopologyChange::Layout;
        }
        let listed: BTreeSet<VolumeId> = volumes.iter().map(|v| v.id).collect();
        let vanished: Vec<VolumeId> = self
            .volumes
            .keys()
            .filter(|id| !listed.contains(id) && !self.is_trusted_unmentioned(**id, now))
            .copied()
            .collect();
        self.update_volumes(volumes, &vanished)
    }

    /// Drops new volumes that no heartbeat has listed in time. They were lost before their first
    /// report, so no delta will ever remove them.
    fn forget_unmentioned(&mut self, now: BootTime) -> TopologyChange {
        let ids: Vec<VolumeId> = self.unmentioned.keys().copied().collect();
        let lost: Vec<VolumeId> =
            ids.into_iter().filter(|id| !self.is_trusted_unmentioned(*id, now)).collect();
        self.update_volumes(Vec::new(), &lost)
    }

    fn update_volumes(&mut self, volumes: Vec<VolumeReport>, gone: &[VolumeId]) -> TopologyChange {
        let mut change = TopologyChange::None;
        for id in gone {
            self.unmentioned.remove(id);
            if self.volumes.remove(id).is_some() {
                self.withdrawn.insert(*id);
                change = TopologyChange::Layout;
            }
        }
        for report in volumes {
            self.unmentioned.remove(&report.id);
            change = change.max(self.put_report(report));
        }
        change
    }

    fn put_report(&mut self, report: VolumeReport) -> TopologyChange {
        let change = match self.volumes.get(&report.id) {
            Some(old) if *old == report => TopologyChange::None,
            Some(old) if old.epoch == report.epoch && old.condition == report.condition => {
                TopologyChange::Sizes
            }
            _ => TopologyChange::Layout,
        };
        if change > TopologyChange::None {
            self.volumes.insert(report.id, report);
        }
        change
    }

    /// Records the response to a creation, so that the volume is usable before the next heartbeat.
    pub(super) fn record_creation(
        &mut self,
        report: VolumeReport,
        now: BootTime,
    ) -> TopologyChange {
        if self.volumes.contains_key(&report.id) {
            return TopologyChange::None;
        }
        self.unmentioned.insert(report.id, now);
        self.unsettled = None;
        self.put_report(report)
    }

    /// Whether a heartbeat from before the volume's creation may still arrive. None is in transit
    /// for longer than the heartbeat timeout.
    fn is_trusted_unmentioned(&self, id: VolumeId, now: BootTime) -> bool {
        self.unmentioned.get(&id).is_some_and(|since| now.since(*since) < SILENCE_LIMIT)
    }

    /// Whether the used slots that the server's directories report include this volume.
    pub(crate) fn counts_in_slots(&self, id: VolumeId) -> bool {
        self.volumes.contains_key(&id) && !self.unmentioned.contains_key(&id)
    }

    /// The volumes that the server has created since its directories last reported their slots.
    pub(crate) fn uncounted_volumes(&self) -> impl Iterator<Item = VolumeId> {
        self.unmentioned.keys().copied()
    }

    /// Whether this run of the server has, or had, the volume.
    pub(crate) fn ever_had(&self, id: VolumeId) -> bool {
        self.volumes.contains_key(&id) || self.withdrawn.contains(&id)
    }

    /// Whether the server's replica lacks acknowledged writes. A report from before the last
    /// writable epoch is ignored, because it may predate a repair.
    pub fn is_stale(&self, config: &VolumeConfig) -> bool {
        let opened = config.last_writable.as_ref().map(|last| last.epoch);
        self.stale.get(&config.id).is_some_and(|found_in| Some(*found_in) >= opened)
    }

    /// Why the server cannot serve a volume whose files it has. `None` if it reports no such
    /// problem.
    pub(crate) fn unserved_reason(&self, id: VolumeId) -> Option<&str> {
        let volume = self.unserved.iter().find(|volume| volume.id == id)?;
        Some(&volume.reason)
    }

    /// Whether the server has files with this volume id that it cannot serve, or that belong to no
    /// cluster.
    pub fn has_unusable_files(&self, id: VolumeId) -> bool {
        self.unserved_reason(id).is_some() || self.foreign.iter().any(|foreign| foreign.id == id)
    }

    /// The server's addresses, in the form that other volume servers receive.
    pub(crate) fn as_neighbour(&self) -> Neighbour {
        Neighbour { server: self.id, url: self.url.clone(), cluster_url: self.cluster_url.clone() }
    }

    /// Whether new volumes and writes may be sent to this server.
    pub(crate) fn takes_writes(&self) -> bool {
        self.is_alive && !self.stopping && !self.is_avoided
    }

    /// Whether this server and `other` are known to share a file system.
    pub(crate) fn shares_disk_with(&self, other: &Self) -> bool {
        host_of(&self.url) == host_of(&other.url)
            && self.file_systems.iter().any(|device| other.file_systems.contains(device))
    }

    /// The server's data center and rack for display, omitting default names.
    pub(crate) fn named_location(&self) -> String {
        let names = [(&self.data_center, DEFAULT_DATA_CENTER), (&self.rack, DEFAULT_RACK)];
        let chosen = names.into_iter().filter(|(name, default)| name != default);
        chosen.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn has_named_data_center(&self) -> bool {
        self.data_center != DEFAULT_DATA_CENTER
    }

    pub(crate) fn has_named_rack(&self) -> bool {
        self.rack != DEFAULT_RACK
    }

    /// The server's volume limit, summed over all directories.
    pub(crate) fn max_volumes(&self) -> u64 {
        self.dirs.iter().map(|dir| u64::from(dir.max_volumes)).sum()
    }

    /// The number of empty volume slots in directories that are not low on space, of one disk type
    /// or of all.
    pub(crate) fn empty_slots(&self, disk: Option<&DiskType>) -> u64 {
        self.dirs_with_space(disk)
            .map(|dir| u64::from(dir.max_volumes.saturating_sub(dir.volumes)))
            .sum()
    }

    /// The number of empty volume slots in the working directories of this disk type, even those
    /// that are low on space.
    pub(crate) fn repair_slots(&self, disk: &DiskType) -> u64 {
        let dirs = self.dirs.iter().filter(|dir| dir.disk == *disk && dir.trouble.is_none());
        dirs.map(|dir| u64::from(dir.max_volumes.saturating_sub(dir.volumes))).sum()
    }

    /// The free bytes in the directories of this type that are not low on space.
    pub(crate) fn free_bytes(&self, disk: &DiskType) -> u64 {
        self.dirs_with_space(Some(disk)).map(|dir| dir.free_bytes).sum()
    }

    /// The most bytes that `work` may use in any one directory of this disk type.
    pub(crate) fn usable_bytes(&self, disk: &DiskType, work: Work) -> u64 {
        let dirs = self.dirs.iter().filter(|dir| dir.disk == *disk);
        dirs.map(|dir| usable_bytes(dir, work)).max().unwrap_or(0)
    }

    fn dirs_with_space<'a>(
        &'a self,
        disk: Option<&'a DiskType>,
    ) -> impl Iterator<Item = &'a DirReport> {
        self.dirs.iter().filter(move |dir| !dir.is_low && disk.is_none_or(|disk| dir.disk == *disk))
    }
}

/// The roster's entry for the sender of a heartbeat.
pub(super) fn entry_of(heartbeat: &Heartbeat, claim: &TokenClaim) -> RosterEntry {
    RosterEntry {
        url: heartbeat.url.clone(),
        cluster_url: heartbeat.cluster_url.clone(),
        data_center: or_default(&heartbeat.data_center, DEFAULT_DATA_CENTER),
        rack: or_default(&heartbeat.rack, DEFAULT_RACK),
        disks: heartbeat.dirs.iter().map(|dir| dir.disk.clone()).collect(),
        run: heartbeat.incarnation,
        token: claim.tokens.last().copied(),
        generation: claim.generation,
        rival_generation: None,
    }
}

/// The bytes that `work` may use in a directory. 0 if the directory has failed.
pub(crate) fn usable_bytes(dir: &DirReport, work: Work) -> u64 {
    match work {
        _ if dir.trouble.is_some() => 0,
        Work::Placement if dir.is_low => 0,
        _ => work.usable_bytes(dir.free_bytes, dir.min_free_bytes),
    }
}

/// The disk space that a volume server claims for `record_bytes` of records plus their index
/// entries.
pub(crate) const fn with_index(record_bytes: u64, needles: u64) -> u64 {
    record_bytes.saturating_add(needles.saturating_mul(INDEX_ENTRY_BYTES))
}

/// The disk space that another replica of the volume would take. A deleted needle has two index
/// entries.
pub(crate) const fn replica_bytes(report: &VolumeReport) -> u64 {
    with_index(
        report.size_bytes,
        report.live_needles.saturating_add(report.garbage_needles.saturating_mul(2)),
    )
}

/// Truncates the list of unserved volumes and their reasons, to bound the memory that one server's
/// report can take.
fn bounded(unserved: Vec<UnservedVolume>) -> Vec<UnservedVolume> {
    let short = |volume: UnservedVolume| UnservedVolume {
        reason: bounded_sentence(&volume.reason),
        ..volume
    };
    unserved.into_iter().take(MAX_UNSERVED).map(short).collect()
}

fn or_default(text: &str, default: &str) -> String {
    if text.is_empty() { default } else { text }.to_owned()
}

/// A server's address as operators write it: with its cluster port, unless that is the default.
pub(crate) fn full_address(url: &str, cluster_url: &str) -> String {
    let port = cluster_url.rsplit_once(':').map_or("", |(_, port)| port);
    let address = format!("{url}.{port}").parse::<ServerAddress>();
    address.map_or_else(|_| url.to_owned(), |address| address.to_string())
}

/// Whether a server last reported a replica that is neither damaged, failed nor deleted, on a disk that does not
/// hang. It may still have corrupt needles, and the server may be dead.
pub fn has_healthy_replica(server: &VolumeServer, id: VolumeId) -> bool {
    server.volumes.get(&id).is_some_and(|report| {
        !matches!(report.condition, Condition::Damaged | Condition::Failed | Condition::Deleted)
            && !server.has_hung_replica(id)
    })
}
