//! All volume servers that have reported or are in the roster, and which of them are alive.
//!
//! A heartbeat is a full report, or a delta on the previous one. A replayed heartbeat changes
//! nothing, and a delta on any other base makes the master ask for a full report. A server is dead
//! after [`SILENCE_LIMIT`] without a heartbeat. One that is not in the roster stays for a day, so that
//! status pages can name it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_raft::cluster_state::{ClusterState, roster::Roster};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    net::heartbeat::{DiskState, ServerFacts},
    wire::{
        DiskType, Heartbeat, Incarnation, Member, VolumeConfig, VolumeReport,
        verification::VerificationProgress,
    },
};

use super::{
    change::TopologyChange,
    copies::RefusedCopies,
    details::ServerDetails,
    server::{DeathCause, SILENCE_LIMIT, Unreachable, VolumeServer, replica_bytes},
    staged::{CopyTrouble, StagedCopies},
    ticks::Ticks,
    unsettled::store_unsettled,
};

/// How long a dead server that is not in the roster stays listed, so that an operator still sees it
/// the next morning.
const REMEMBER_DEAD: Duration = Duration::from_secs(24 * 3600);
/// The maximum number of servers in the topology, including dead ones. It bounds the memory that a
/// stranger on the cluster port can take.
const MAX_SERVERS: usize = 10_000;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Topology {
    servers: BTreeMap<ServerId, VolumeServer>,
    /// The roster of volume servers, as of the last applied Raft entry.
    roster: Arc<Roster>,
    pub copies: RefusedCopies,
    pub(crate) staged: StagedCopies,
    /// The volumes whose copies fail or do not advance. This and the next field are empty on a
    /// follower.
    pub(crate) troubled_copies: BTreeMap<VolumeId, CopyTrouble>,
    /// The servers that are lost again and again.
    pub(crate) flapping: BTreeSet<ServerId>,
    ticks: Ticks,
}

/// The result of recording a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatReceipt {
    /// The sequence number of the last applied report. 0 asks the server for a full report.
    pub acknowledged: u64,
    pub change: TopologyChange,
}

/// Why a heartbeat was rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Rejection {
    /// Another run of the same server is alive.
    #[error(
        "server {server} is already running at {url}: two servers must not share a data \
         directory or a copy of one; stop the copy, and move its directory aside"
    )]
    Twin {
        server: ServerId,
        /// The address of the other run.
        url: String,
    },
    #[error("cannot register the volume server: the limit of {MAX_SERVERS} servers is reached")]
    TooMany,
}

impl Topology {
    /// Records a heartbeat.
    pub fn receive(
        &mut self,
        heartbeat: Heartbeat,
        now: BootTime,
    ) -> Result<HeartbeatReceipt, Rejection> {
        let is_full = heartbeat.since == 0;
        let Some(server) = self.servers.get_mut(&heartbeat.server) else {
            if !is_full {
                return Ok(HeartbeatReceipt::asking_for_all(TopologyChange::None));
            }
            if self.servers.len() >= MAX_SERVERS {
                return Err(Rejection::TooMany);
            }
            let server = VolumeServer::new(heartbeat.server, heartbeat.incarnation, now);
            self.copies.clear(&heartbeat.url);
            let server = self.servers.entry(heartbeat.server).or_insert(server);
            return Ok(take_report(server, heartbeat, now));
        };
        let restarted = begin_incarnation(server, &heartbeat, now)?;
        self.copies.clear(&heartbeat.url);
        if server.seq != 0 && heartbeat.seq <= server.seq {
            let acknowledged = server.seq;
            let change = restarted;
            return Ok(HeartbeatReceipt { acknowledged, change });
        }
        if !is_full && heartbeat.since != server.seq {
            let change = restarted.max(mark_seen(server, now));
            return Ok(HeartbeatReceipt::asking_for_all(change));
        }
        let mut received = take_report(server, heartbeat, now);
        received.change = received.change.max(restarted);
        Ok(received)
    }

    /// Adopts the roster from the Raft state. Its servers are listed from now on, whether or not
    /// they report.
    pub(crate) fn follow_roster(&mut self, roster: &Arc<Roster>, now: BootTime) {
        if Arc::ptr_eq(&self.roster, roster) {
            return;
        }
        for (id, entry) in &roster.servers {
            if !self.has_reported(*id) {
                self.servers.insert(*id, VolumeServer::absent(*id, entry, now));
            }
        }
        self.roster = roster.clone();
    }

    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Whether a server has disks of this type, or had them when it last ran.
    pub(crate) fn has_disk(&self, server: &VolumeServer, disk: &DiskType) -> bool {
        match self.roster.entry(server.id).filter(|_| server.seq == 0) {
            Some(entry) => entry.disks.contains(disk),
            None => server.dirs.iter().any(|dir| dir.disk == *disk),
        }
    }

    /// Records whether probes could reach these server runs, and updates which servers are avoided.
    pub(crate) fn note_reachability(
        &mut self,
        outcomes: impl IntoIterator<Item = (Member, Option<Unreachable>)>,
    ) -> TopologyChange {
        for (member, unreachable) in outcomes {
            let server = self.servers.get_mut(&member.server);
            if let Some(server) = server.filter(|server| server.incarnation == member.run) {
                server.unreachable = unreachable;
            }
        }
        // S3 and replication need only the cluster port, and a firewall may close the other on purpose.
        let is_cut_off = |server: &VolumeServer| {
            server.unreachable.as_ref().is_some_and(|it| it.is_cluster_port)
        };
        // If all servers are unreachable, the fault is probably this master's, and avoiding them
        // would not help.
        let reaches_one = !self.alive().all(is_cut_off);
        let mut change = TopologyChange::None;
        for server in self.servers.values_mut() {
            let is_avoided = reaches_one && is_cut_off(server);
            if std::mem::replace(&mut server.is_avoided, is_avoided) != is_avoided {
                change = TopologyChange::Layout;
            }
        }
        change
    }

    /// Records the response to a creation, unless the server has restarted since.
    pub(crate) fn record_creation(
        &mut self,
        member: Member,
        report: VolumeReport,
        now: BootTime,
    ) -> TopologyChange {
        match self.servers.get_mut(&member.server) {
            Some(known) if known.incarnation == member.run => known.record_creation(report, now),
            _ => TopologyChange::None,
        }
    }

    /// Counts a tick, declares silent servers dead, and returns them. Drops those that have been
    /// dead for a day, unless they are in the roster.
    pub(crate) fn expire(&mut self, now: BootTime) -> Vec<ServerId> {
        self.ticks.note(now);
        self.copies.expire(self.ticks);
        self.servers.retain(|id, server| {
            server.is_alive
                || now.since(server.last_seen) < REMEMBER_DEAD
                || self.roster.entry(*id).is_some()
        });
        let silent = self.servers.values_mut().filter(|server| {
            server.is_alive && self.ticks.is_silent(server.last_seen, SILENCE_LIMIT)
        });
        silent
            .map(|server| {
                lose(server, DeathCause::Silent);
                server.id
            })
            .collect()
    }

    /// Declares one run of a server dead, because a probe found its process gone.
    pub(crate) fn declare_dead(
        &mut self,
        server: ServerId,
        incarnation: Incarnation,
    ) -> TopologyChange {
        match self.servers.get_mut(&server) {
            Some(known) if known.incarnation == incarnation && known.is_alive => {
                lose(known, DeathCause::Died);
                TopologyChange::Layout
            }
            _ => TopologyChange::None,
        }
    }

    /// Records the device numbers that came with a heartbeat, if there is one for each directory.
    pub(crate) fn note_file_systems(
        &mut self,
        server: ServerId,
        devices: Vec<u64>,
    ) -> TopologyChange {
        let Some(server) = self.servers.get_mut(&server) else { return TopologyChange::None };
        let devices = if devices.len() == server.dirs.len() { devices } else { Vec::new() };
        let change = if server.file_systems == devices {
            TopologyChange::None
        } else {
            TopologyChange::Sizes
        };
        server.file_systems = devices;
        change
    }

    /// Records which of a server's replicas are stale, corrupt, set aside, being vacuumed or filling.
    pub fn note_replicas(&mut self, server: ServerId, facts: &ServerFacts) -> TopologyChange {
        let Some(server) = self.servers.get_mut(&server) else { return TopologyChange::None };
        server.set_aside.clone_from(&facts.set_aside);
        server.corrupt = facts.corrupt.iter().map(|it| (it.volume, it.clone())).collect();
        let stale = facts.stale.iter().copied().collect();
        let verifications =
            facts.verifications.as_ref().map(|all| all.iter().map(|it| (it.volume, *it)).collect());
        let trashed = facts.trashed.as_ref().map(|ids| ids.iter().copied().collect());
        let is_same = server.stale == stale
            && server.vacuumed == facts.vacuumed
            && server.filling == facts.filling
            && server.repaired_needles == facts.repaired_needles
            && server.verification.reported == verifications
            && server.verification.trashed == trashed
            && server.unreadable == facts.unreadable;
        server.unreadable.clone_from(&facts.unreadable);
        server.stale = stale;
        server.vacuumed.clone_from(&facts.vacuumed);
        server.filling.clone_from(&facts.filling);
        server.repaired_needles = facts.repaired_needles;
        server.verification.reported = verifications;
        server.verification.trashed = trashed;
        server.verification.released.clear();
        let has_released = self.release_dead_servers(facts);
        if is_same && !has_released { TopologyChange::None } else { TopologyChange::Layout }
    }

    /// Notes that the volumes which `facts` reports as intact need no dead server. A drained server
    /// stays down, and would otherwise have them verified in every epoch. Returns whether that is news.
    fn release_dead_servers(&mut self, facts: &ServerFacts) -> bool {
        let mut is_news = false;
        let verifications = facts.verifications.iter().flatten();
        for intact in verifications.filter(|it| it.progress == VerificationProgress::Intact) {
            for server in self.servers.values_mut().filter(|server| !server.is_alive) {
                is_news |= server.verification.released.insert(intact.volume);
            }
        }
        is_news
    }

    pub(crate) fn note_disks(
        &mut self,
        server: ServerId,
        mut disks: Vec<DiskState>,
    ) -> TopologyChange {
        let Some(server) = self.servers.get_mut(&server) else { return TopologyChange::None };
        disks.truncate(server.dirs.len());
        let before = std::mem::replace(&mut server.disks, disks);
        if before == server.disks { TopologyChange::None } else { TopologyChange::Layout }
    }

    /// Finds a server's unsettled replicas, unless they are known. `applied` must be the index of
    /// `state`.
    pub(crate) fn note_unsettled(&mut self, server: ServerId, state: &ClusterState, applied: u64) {
        if let Some(server) = self.servers.get_mut(&server) {
            store_unsettled(server, state, applied);
        }
    }

    pub(crate) fn note_details(&mut self, server: ServerId, details: ServerDetails) {
        if let Some(server) = self.servers.get_mut(&server) {
            server.details = details;
        }
    }

    /// Looks up a server by id, whether it is dead or alive.
    pub fn server(&self, id: ServerId) -> Option<&VolumeServer> {
        self.servers.get(&id)
    }

    /// A server's address, or its id if the address is unknown.
    pub fn name_of(&self, id: ServerId) -> String {
        let known = self.server(id).filter(|server| !server.url.is_empty());
        known.map_or_else(|| id.to_string(), |server| server.url.clone())
    }

    /// Whether a server has reported, though it may be dead by now.
    pub(crate) fn has_reported(&self, id: ServerId) -> bool {
        self.server(id).is_some_and(|server| server.seq > 0)
    }

    /// All servers, dead ones included.
    pub fn servers(&self) -> impl Iterator<Item = &VolumeServer> {
        self.servers.values()
    }

    /// The servers for which `is_shown` holds, sorted by data center, rack and address.
    pub fn sorted_by_location(
        &self,
        is_shown: impl Fn(&VolumeServer) -> bool,
    ) -> Vec<&VolumeServer> {
        let mut servers: Vec<_> = self.servers().filter(|server| is_shown(server)).collect();
        servers.sort_by(|a, b| {
            (&a.data_center, &a.rack, &a.url).cmp(&(&b.data_center, &b.rack, &b.url))
        });
        servers
    }

    pub fn alive(&self) -> impl Iterator<Item = &VolumeServer> {
        self.servers().filter(|server| server.is_alive)
    }

    /// A server and its report of a volume. `None` unless the server is alive and has a replica.
    pub fn live_report(
        &self,
        server: ServerId,
        volume: VolumeId,
    ) -> Option<(&VolumeServer, &VolumeReport)> {
        let server = self.server(server).filter(|server| server.is_alive)?;
        Some((server, server.volumes.get(&volume)?))
    }

    /// The reports of the live members that have a replica.
    pub fn reports_of(
        &self,
        config: &VolumeConfig,
    ) -> impl Iterator<Item = (&VolumeServer, &VolumeReport)> {
        config.members.iter().filter_map(|member| self.live_report(member.server, config.id))
    }

    /// The best known report of a volume: from a live member if possible, and with the most
    /// needles.
    pub(crate) fn last_report_of(&self, config: &VolumeConfig) -> Option<&VolumeReport> {
        let servers = config.members.iter().filter_map(|member| self.server(member.server));
        let reports = servers.filter_map(|server| {
            let report = server.volumes.get(&config.id)?;
            Some((server.is_alive, report.live_needles, report))
        });
        reports
            .max_by_key(|(is_alive, needles, _)| (*is_alive, *needles))
            .map(|(.., report)| report)
    }

    /// The space that a server needs to receive the volume. Members vacuum separately, so their replicas differ in
    /// size, and any of them may be the source.
    pub fn largest_replica_bytes(&self, config: &VolumeConfig) -> u64 {
        self.reports_of(config).map(|(_, report)| replica_bytes(report)).max().unwrap_or(0)
    }

    /// Whether any live member has a replica.
    pub fn has_replica(&self, config: &VolumeConfig) -> bool {
        self.reports_of(config).next().is_some()
    }
}

impl HeartbeatReceipt {
    fn asking_for_all(change: TopologyChange) -> Self {
        Self { acknowledged: 0, change }
    }
}

/// Resets a server's entry when a new run reports, because its deltas do not build on the old
/// run's.
///
/// An older run, or one at another address, is accepted only once the current one is dead. Either
/// a clock went back, or a second process runs on a copy of the directory.
fn begin_incarnation(
    server: &mut VolumeServer,
    heartbeat: &Heartbeat,
    now: BootTime,
) -> Result<TopologyChange, Rejection> {
    if heartbeat.incarnation == server.incarnation {
        return Ok(TopologyChange::None);
    }
    let is_doubtful = heartbeat.incarnation < server.incarnation || heartbeat.url != server.url;
    if is_doubtful && server.is_alive {
        return Err(Rejection::Twin { server: server.id, url: server.url.clone() });
    }
    *server = VolumeServer::new(heartbeat.server, heartbeat.incarnation, now);
    Ok(TopologyChange::Layout)
}

fn mark_seen(server: &mut VolumeServer, now: BootTime) -> TopologyChange {
    server.last_seen = now;
    // A server is not used until its first full report has been applied.
    if server.is_alive || server.seq == 0 {
        return TopologyChange::None;
    }
    server.is_alive = true;
    server.loss = None;
    TopologyChange::Layout
}

fn lose(server: &mut VolumeServer, loss: DeathCause) {
    server.is_alive = false;
    server.loss = Some(loss);
}

fn take_report(server: &mut VolumeServer, heartbeat: Heartbeat, now: BootTime) -> HeartbeatReceipt {
    let change = server.apply(heartbeat, now).max(mark_seen(server, now));
    HeartbeatReceipt { acknowledged: server.seq, change }
}

#[cfg(test)]
mod tests;
