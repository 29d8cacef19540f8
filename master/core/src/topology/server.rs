//! One volume server, as its heartbeats describe it.
//!
//! Reports are numbered and carry absolute values, so applying one twice changes nothing. A new
//! volume is recorded as soon as the server confirms its creation, and stays recorded if a
//! heartbeat from before the creation arrives later.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::cluster_state::roster::{Claim, RosterEntry};
use dulse_protocol::{heartbeat::DiskState, replicas::SetAsideReplica};
use dulse_shared::{
    capacity::Work,
    clock::BootTime,
    id::{ServerId, VolumeId},
    net::{
        address::ServerAddress,
        public_url::{HOST_PLACEHOLDER, host_of},
    },
    traffic::Traffic,
    wire::{
        Condition, DirReport, DiskType, Epoch, ForeignVolume, Heartbeat, Incarnation, MAX_UNSERVED,
        Neighbour, UnservedVolume, VolumeConfig, VolumeReport, Warning, bounded_sentence,
    },
};

const DEFAULT_DATA_CENTER: &str = "DefaultDataCenter";
const DEFAULT_RACK: &str = "DefaultRack";

/// The larger of the two formats.
const INDEX_ENTRY_BYTES: u64 = 17;

/// What a report has changed, which decides how soon the layouts are rebuilt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Change {
    None,
    /// Only sizes, needle counts and free space.
    Sizes,
    /// Replicas, their epochs and conditions, addresses, or whether a server accepts writes.
    Layout,
}

/// Why a server was declared dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// A probe found its process gone.
    Died,
    /// Its heartbeats timed out.
    Silent,
}

/// What only operators are shown. Earlier releases report none of it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ServerDetails {
    /// For each directory. Unlike in its [`DirReport`], the trash does not count as free.
    pub(crate) free_bytes: Vec<u64>,
    pub(crate) trash_bytes: u64,
    pub(crate) certificate_expires_at_secs: Option<u64>,
    /// The kernel within which the server's device numbers are unique.
    pub(crate) boot_id: Option<String>,
}

/// Why this master cannot call a server whose heartbeats arrive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Unreachable {
    pub(crate) reason: String,
    /// Otherwise only its public port is affected.
    pub(crate) is_cluster_port: bool,
}

/// A volume server that has reported, or is in the roster.
#[derive(Clone, PartialEq, Debug)]
pub struct VolumeServer {
    /// Its identity, which does not change with its address.
    pub id: ServerId,
    pub incarnation: Incarnation,
    pub version: String,
    /// `host:port` of its public listener, for the cluster.
    pub url: String,
    /// The address for clients. `{host}` is replaced by the advertised host.
    pub public_url: String,
    /// Whether it had that placeholder.
    pub follows_request_host: bool,
    /// `host:port` of its cluster listener.
    pub cluster_url: String,
    /// Never empty.
    pub(crate) data_center: String,
    /// Never empty.
    pub(crate) rack: String,
    /// The sequence number of the last applied report. 0 until this run's first full report.
    pub seq: u64,
    pub dirs: Vec<DirReport>,
    /// The device number of each directory's file system. Empty if the server does not report them.
    pub file_systems: Vec<u64>,
    /// The progress in each directory that has not failed. Earlier releases do not report it.
    pub(crate) disks: Vec<DiskState>,
    pub(crate) details: ServerDetails,
    pub volumes: BTreeMap<VolumeId, VolumeReport>,
    /// Those that lack their mark, each with the epoch in which that was found.
    pub(super) stale: BTreeMap<VolumeId, Epoch>,
    pub set_aside: Vec<SetAsideReplica>,
    /// Volume files that belong to no cluster.
    pub foreign: Vec<ForeignVolume>,
    /// Volumes whose files it has but cannot serve.
    pub(crate) unserved: Vec<UnservedVolume>,
    /// Its warnings about its clock and its disks.
    pub(crate) warnings: Vec<Warning>,
    /// Its request counters.
    pub(crate) traffic: Traffic,
    /// It is shutting down.
    pub stopping: bool,
    /// When its last heartbeat arrived.
    pub last_seen: BootTime,
    /// Its full report was applied, and it has not been declared dead since its last heartbeat.
    pub is_alive: bool,
    /// Why it was declared dead.
    pub(crate) loss: Option<Loss>,
    pub(crate) unreachable: Option<Unreachable>,
    /// Its cluster port is unreachable while others' are not, so the fault is its own and it gets no uploads.
    pub(crate) is_avoided: bool,
    /// Volumes whose creation it has confirmed, and that no heartbeat has listed yet.
    unmentioned: BTreeMap<VolumeId, BootTime>,
    /// Volumes that this run once reported, and no longer has.
    withdrawn: BTreeSet<VolumeId>,
}

impl VolumeServer {
    /// An empty entry, to which the first report is then applied.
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
        }
    }

    /// A server of the roster that has not reported to this master.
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

    /// Applies a report. The caller has checked its sequence number and its base.
    pub(super) fn apply(&mut self, heartbeat: Heartbeat, now: BootTime) -> Change {
        let about_server = self.describe(&heartbeat);
        let Heartbeat {
            seq, since, dirs, volumes, gone, foreign, unserved, warnings, traffic, ..
        } = heartbeat;
        let about_foreign = if self.foreign == foreign { Change::None } else { Change::Layout };
        let about_space = if self.dirs == dirs { Change::None } else { Change::Sizes };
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
        about_server.max(about_foreign).max(about_space).max(about_volumes)
    }

    /// Updates the version, addresses and location.
    fn describe(&mut self, heartbeat: &Heartbeat) -> Change {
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
        if before == self.clone_identity() { Change::None } else { Change::Layout }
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

    /// A full report lists all volumes, except those that were created while it was in transit.
    fn replace_volumes(&mut self, volumes: Vec<VolumeReport>, now: BootTime) -> Change {
        if self.volumes.is_empty() && !volumes.is_empty() {
            // A map that is collected at once is packed. Single inserts would leave its nodes half
            // empty.
            self.volumes = volumes.into_iter().map(|report| (report.id, report)).collect();
            return Change::Layout;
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
    fn forget_unmentioned(&mut self, now: BootTime) -> Change {
        let ids: Vec<VolumeId> = self.unmentioned.keys().copied().collect();
        let lost: Vec<VolumeId> =
            ids.into_iter().filter(|id| !self.is_trusted_unmentioned(*id, now)).collect();
        self.update_volumes(Vec::new(), &lost)
    }

    fn update_volumes(&mut self, volumes: Vec<VolumeReport>, gone: &[VolumeId]) -> Change {
        let mut change = Change::None;
        for id in gone {
            self.unmentioned.remove(id);
            if self.volumes.remove(id).is_some() {
                self.withdrawn.insert(*id);
                change = Change::Layout;
            }
        }
        for report in volumes {
            self.unmentioned.remove(&report.id);
            change = change.max(self.put_report(report));
        }
        change
    }

    fn put_report(&mut self, report: VolumeReport) -> Change {
        let change = match self.volumes.get(&report.id) {
            Some(old) if *old == report => Change::None,
            Some(old) if old.epoch == report.epoch && old.condition == report.condition => {
                Change::Sizes
            }
            _ => Change::Layout,
        };
        if change > Change::None {
            self.volumes.insert(report.id, report);
        }
        change
    }

    /// Records the response to a creation, so that the volume is usable before the next heartbeat.
    pub(super) fn record_creation(&mut self, report: VolumeReport, now: BootTime) -> Change {
        if self.volumes.contains_key(&report.id) {
            return Change::None;
        }
        self.unmentioned.insert(report.id, now);
        self.put_report(report)
    }

    /// Whether a heartbeat from before the volume's creation may still arrive. None is in transit
    /// for longer than the heartbeat timeout.
    fn is_trusted_unmentioned(&self, id: VolumeId, now: BootTime) -> bool {
        self.unmentioned.get(&id).is_some_and(|since| now.since(*since) < super::SILENCE_LIMIT)
    }

    /// Whether the slots that its directories report include this volume's.
    pub(crate) fn counts_in_slots(&self, id: VolumeId) -> bool {
        self.volumes.contains_key(&id) && !self.unmentioned.contains_key(&id)
    }

    /// The volumes that it has created since its directories last reported their slots.
    pub(crate) fn uncounted_volumes(&self) -> impl Iterator<Item = VolumeId> {
        self.unmentioned.keys().copied()
    }

    /// Whether this run of the server has, or had, the volume.
    pub(crate) fn ever_had(&self, id: VolumeId) -> bool {
        self.volumes.contains_key(&id) || self.withdrawn.contains(&id)
    }

    /// Whether its replica lacks acknowledged writes. A report from before the last open epoch may predate a repair.
    pub fn is_stale(&self, config: &VolumeConfig) -> bool {
        let opened = config.last_writable.as_ref().map(|last| last.epoch);
        self.stale.get(&config.id).is_some_and(|found_in| Some(*found_in) >= opened)
    }

    /// Why it does not serve a volume whose files it has.
    pub(crate) fn unserved_reason(&self, id: VolumeId) -> Option<&str> {
        let volume = self.unserved.iter().find(|volume| volume.id == id)?;
        Some(&volume.reason)
    }

    /// Whether it has files of this volume id that are unserved or foreign.
    pub fn has_unusable_files(&self, id: VolumeId) -> bool {
        self.unserved_reason(id).is_some() || self.foreign.iter().any(|foreign| foreign.id == id)
    }

    /// Its addresses, for other volume servers.
    pub(crate) fn as_neighbour(&self) -> Neighbour {
        Neighbour { server: self.id, url: self.url.clone(), cluster_url: self.cluster_url.clone() }
    }

    /// Whether new volumes and writes may be sent there.
    pub(crate) fn takes_writes(&self) -> bool {
        self.is_alive && !self.stopping && !self.is_avoided
    }

    /// Whether the two are known to have a file system in common.
    pub(crate) fn shares_disk_with(&self, other: &Self) -> bool {
        host_of(&self.url) == host_of(&other.url)
            && self.file_systems.iter().any(|device| other.file_systems.contains(device))
    }

    /// Its data center and rack, for people. Names that nobody chose are left out.
    pub(crate) fn named_location(&self) -> String {
        let names = [(&self.data_center, DEFAULT_DATA_CENTER), (&self.rack, DEFAULT_RACK)];
        let chosen = names.into_iter().filter(|(name, default)| name != default);
        chosen.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// The volume limit, over all directories.
    pub(crate) fn max_volumes(&self) -> u64 {
        self.dirs.iter().map(|dir| u64::from(dir.max_volumes)).sum()
    }

    /// The empty volume slots in directories that are not low on space, of one disk type or of all.
    pub(crate) fn empty_slots(&self, disk: Option<&DiskType>) -> u64 {
        self.dirs_with_space(disk)
            .map(|dir| u64::from(dir.max_volumes.saturating_sub(dir.volumes)))
            .sum()
    }

    /// Empty slots in the working directories of this kind, whether or not they are low on space.
    pub(crate) fn repair_slots(&self, disk: &DiskType) -> u64 {
        let dirs = self.dirs.iter().filter(|dir| dir.disk == *disk && dir.trouble.is_none());
        dirs.map(|dir| u64::from(dir.max_volumes.saturating_sub(dir.volumes))).sum()
    }

    /// The free bytes in the directories of this type that are not low on space.
    pub(crate) fn free_bytes(&self, disk: &DiskType) -> u64 {
        self.dirs_with_space(Some(disk)).map(|dir| dir.free_bytes).sum()
    }

    /// The most that one directory of this kind may take for `work`.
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
pub(super) fn entry_of(heartbeat: &Heartbeat, claim: &Claim) -> RosterEntry {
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

/// What `work` may take in a directory. Nothing in one that has failed.
pub(crate) fn usable_bytes(dir: &DirReport, work: Work) -> u64 {
    match work {
        _ if dir.trouble.is_some() => 0,
        Work::Placement if dir.is_low => 0,
        _ => work.usable_bytes(dir.free_bytes, dir.min_free_bytes),
    }
}

/// What a volume server claims for `record_bytes` of records and their index.
pub(crate) const fn with_index(record_bytes: u64, needles: u64) -> u64 {
    record_bytes.saturating_add(needles.saturating_mul(INDEX_ENTRY_BYTES))
}

/// The space that another replica takes. A deleted needle has two index entries.
pub(crate) const fn replica_bytes(report: &VolumeReport) -> u64 {
    with_index(
        report.size_bytes,
        report.live_needles.saturating_add(report.garbage_needles.saturating_mul(2)),
    )
}

/// Bounds the memory that one server's report can take.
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
