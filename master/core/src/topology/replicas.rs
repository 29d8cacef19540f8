//! Finds every replica of a volume on the running servers, whether in service or not. Health
//! findings and operator commands all use this view. Does no I/O.

use std::{
    collections::BTreeSet,
    fmt,
    time::{Duration, UNIX_EPOCH},
};

use dulse_master_raft::cluster_state::{ClusterState, marks::Marks};
use dulse_shared::{
    id::VolumeId,
    plural::counted,
    wire::{
        Condition, Epoch, ForeignVolume, VolumeConfig, VolumeState,
        replicas::{HAS_GAP, ReplicaContents, SetAsideReplica},
    },
};

use super::{
    RefusedCopy, Topology, VolumeServer, contradiction::is_same_kind, has_healthy_replica,
};

/// The last second that an HTTP date can express.
const END_OF_DATES_SECS: u64 = 253_402_300_799;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplicaStanding<'a> {
    /// The replica belongs to a member of the current or the last writable epoch, and has all
    /// acknowledged writes.
    Current,
    /// The replica belongs to a member of the last writable epoch, but lacks acknowledged writes,
    /// or the sidecar that would prove it has them.
    Stale,
    /// The replica is on a server that is not a member, or belongs to a lost volume. Even if it
    /// contains the mark, it may lack later writes.
    Unassigned,
    SetAside(&'a SetAsideReplica),
}

#[derive(Clone, Copy, Debug)]
pub struct FoundReplica<'a> {
    pub server: &'a VolumeServer,
    pub(crate) standing: ReplicaStanding<'a>,
    pub contents: ReplicaContents,
    pub has_sidecar: bool,
    /// Whether the replica has found that it lacks the volume's mark, and so some acknowledged
    /// writes.
    lacks_mark: bool,
}

impl<'a> FoundReplica<'a> {
    fn of_set_aside(server: &'a VolumeServer, replica: &'a SetAsideReplica) -> Self {
        let standing = ReplicaStanding::SetAside(replica);
        let contents = replica.contents;
        Self { server, standing, contents, has_sidecar: true, lacks_mark: false }
    }

    pub fn is_current(&self) -> bool {
        self.standing == ReplicaStanding::Current
    }

    pub fn set_aside(&self) -> Option<&'a SetAsideReplica> {
        if let ReplicaStanding::SetAside(replica) = self.standing { Some(replica) } else { None }
    }

    /// The name by which commands refer to this replica: its server's address, plus its own name if
    /// it is set aside.
    pub fn name(&self) -> String {
        match self.set_aside() {
            Some(replica) => format!("{}/{}", self.server.url, replica.name),
            None => self.server.url.clone(),
        }
    }

    /// A sort key that orders replicas by their last write. Epochs cannot do that, because two
    /// histories may reuse them.
    pub(crate) fn recency(&self) -> (u64, u64, u64) {
        let ReplicaContents { modified_at_secs, records, live_needles, .. } = self.contents;
        (modified_at_secs, records, live_needles)
    }

    /// Whether the replica is worth listing: all are, except an unassigned one without records.
    fn counts(&self) -> bool {
        self.standing != ReplicaStanding::Unassigned || self.recency() != (0, 0, 0)
    }

    /// A sort key that is higher for a replica that probably has more of the acknowledged writes.
    pub fn rank(&self) -> impl Ord + use<> {
        let contains_mark = self.has_sidecar && !self.lacks_mark && self.set_aside().is_none();
        (self.is_current(), contains_mark, self.recency())
    }
}

impl fmt::Display for FoundReplica<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReplicaContents { live_needles, records, modified_at_secs, .. } = self.contents;
        // The replica has records, but has not learned that they are committed.
        if (live_needles, records) == (0, 0) && modified_at_secs > 0 {
            write!(f, "{} (an unknown number of files", self.name())?;
        } else {
            write!(f, "{} ({}", self.name(), counted(live_needles as usize, "file"))?;
        }
        if (1..=END_OF_DATES_SECS).contains(&modified_at_secs) {
            let at = UNIX_EPOCH + Duration::from_secs(modified_at_secs);
            write!(f, ", last written {}", httpdate::fmt_http_date(at))?;
        }
        if !self.has_sidecar {
            f.write_str(", without its .dulse file")?;
        } else if self.lacks_mark {
            f.write_str(", lacks acknowledged writes")?;
        }
        f.write_str(")")
    }
}

/// Finds the usable replicas of an existing or lost volume, best first.
pub fn find_replicas<'a>(
    state: &ClusterState,
    topology: &'a Topology,
    config: &VolumeConfig,
) -> Vec<FoundReplica<'a>> {
    let in_place = topology.alive().filter_map(|server| in_place(state, server, config));
    let mut found: Vec<_> = in_place.filter(FoundReplica::counts).collect();
    found.extend(find_set_aside(topology, config.id));
    found.sort_by_key(|replica| std::cmp::Reverse(replica.rank()));
    found
}

/// Finds the set-aside replicas of a volume on the running servers. They remain even after the
/// volume is deleted.
pub fn find_set_aside(topology: &Topology, id: VolumeId) -> Vec<FoundReplica<'_>> {
    let of_each = topology.alive().flat_map(|server| {
        let replicas = server.set_aside.iter().filter(move |replica| replica.volume == id);
        replicas.map(|replica| FoundReplica::of_set_aside(server, replica))
    });
    of_each.collect()
}

/// Whether a server's replica is out of service only because it lacks some destroyed records.
pub fn has_gap(server: &VolumeServer, id: VolumeId) -> bool {
    let trouble = server.volumes.get(&id).and_then(|report| report.trouble.as_deref());
    trouble.or_else(|| server.unserved_reason(id)).is_some_and(|reason| reason.contains(HAS_GAP))
}

/// The addresses of the servers that may have current replicas of these volumes, but are unreachable or cannot use them.
pub fn absent_holders<'a>(
    topology: &Topology,
    configs: impl IntoIterator<Item = &'a VolumeConfig>,
) -> Vec<String> {
    let is_absent = |id: VolumeId, server: &VolumeServer| {
        let has_failed =
            server.volumes.get(&id).is_some_and(|it| it.condition == Condition::Failed);
        !server.is_alive
            || has_failed
            || server.has_hung_replica(id)
            || server.unserved_reason(id).is_some()
    };
    let absent = configs.into_iter().flat_map(|config| {
        let holders = config.holders().map(|holder| holder.server);
        holders.filter(move |id| topology.server(*id).is_none_or(|it| is_absent(config.id, it)))
    });
    absent.collect::<BTreeSet<_>>().into_iter().map(|id| topology.name_of(id)).collect()
}

/// The clause that asks for the `absent` holders before the replica on `server` is chosen. Empty if
/// there are no others.
pub fn bring_back_instead(absent: &[String], server: &VolumeServer) -> String {
    let others: Vec<&str> =
        absent.iter().map(String::as_str).filter(|it| *it != server.url).collect();
    if others.is_empty() {
        return String::new();
    }
    format!("; bring back {} instead if you can", others.join(" or "))
}

fn in_place<'a>(
    state: &ClusterState,
    server: &'a VolumeServer,
    config: &VolumeConfig,
) -> Option<FoundReplica<'a>> {
    let (contents, has_sidecar) = match server.volumes.get(&config.id) {
        Some(report) if is_same_kind(config, report) && has_healthy_replica(server, config.id) => {
            let mut contents = ReplicaContents::from(report);
            if config.closed && contents.records <= 1 {
                // Imported and restored files count as one record, with the time of their arrival.
                contents.modified_at_secs = 0;
            }
            (contents, true)
        }
        Some(_) => return None,
        None => {
            let file = server.foreign.iter().find(|file| may_be_replica(config, file))?;
            (
                ReplicaContents { live_needles: file.live_needles, ..ReplicaContents::default() },
                false,
            )
        }
    };
    let lacks_mark = server.is_stale(config);
    let standing = if !is_holder(state, config, server) {
        ReplicaStanding::Unassigned
    } else if has_sidecar && !lacks_mark {
        ReplicaStanding::Current
    } else if has_sidecar && is_joining(config, server) {
        ReplicaStanding::Unassigned
    } else {
        ReplicaStanding::Stale
    };
    Some(FoundReplica { server, standing, contents, has_sidecar, lacks_mark })
}

/// Whether `server` was not a member of the last writable epoch. Its replica reports itself as
/// stale until it learns that its repair has ended.
fn is_joining(config: &VolumeConfig, server: &VolumeServer) -> bool {
    let last = config.last_writable.as_ref();
    last.is_some_and(|last| last.members.iter().all(|member| member.server != server.id))
}

fn is_holder(state: &ClusterState, config: &VolumeConfig, server: &VolumeServer) -> bool {
    state.volume(config.id).is_some() && config.holders().any(|holder| holder.server == server.id)
}

/// Whether files without a sidecar can belong to this volume: their id, collection and TTL match,
/// and either dulse wrote them or the volume was imported.
pub(crate) fn may_be_replica(config: &VolumeConfig, file: &ForeignVolume) -> bool {
    (config.id, &config.collection, config.ttl) == (file.id, &file.collection, file.ttl)
        && (config.closed || file.is_own)
}

/// If `file` on `server` is a *second copy* of a volume that was adopted from another server, returns
/// a member to compare it with. While no member has a current replica, the file may be the last copy,
/// and stays in place.
pub(crate) fn original_of<'a>(
    state: &ClusterState,
    topology: &'a Topology,
    server: &VolumeServer,
    file: &ForeignVolume,
) -> Option<&'a VolumeServer> {
    let config = state.volume(file.id).filter(|config| {
        config.closed && may_be_replica(config, file) && !is_holder(state, config, server)
    })?;
    let mut members = topology.reports_of(config).map(|(member, _)| member);
    members.find(|member| in_place(state, member, config).is_some_and(|it| it.is_current()))
}

/// Whether a volume has all its replicas and is writable, with every member and every holder of a
/// shard running.
pub(crate) fn has_all_replicas(topology: &Topology, config: &VolumeConfig) -> bool {
    let healthy = topology
        .reports_of(config)
        .filter(|(server, _)| has_healthy_replica(server, config.id) && !server.is_stale(config));
    let generations = config.coding.iter().flat_map(|coding| &coding.generations);
    let mut shard_holders = generations.flat_map(|generation| &generation.holders);
    config.state == VolumeState::Writable
        && healthy.count() >= config.log_copies()
        && shard_holders.all(|id| topology.server(*id).is_some_and(|server| server.is_alive))
}

/// Whether a member reports corrupt needles, which any other copy may still have intact.
pub(crate) fn has_corrupt_member(topology: &Topology, config: &VolumeConfig) -> bool {
    topology.reports_of(config).any(|(_, report)| report.has_bad_needles)
}

/// Whether a replica of the volume needs its sidecar to be trusted: the volume has a mark in its
/// log, and only a sidecar can show that files contain it.
pub fn needs_sidecar(marks: &Marks, id: VolumeId) -> bool {
    marks.of(id).position.tip.epoch > Epoch::default()
}

/// The volumes of which a server has a replica that is not current.
pub fn out_of_service(state: &ClusterState, server: &VolumeServer) -> BTreeSet<VolumeId> {
    let is_current = |id: &VolumeId| {
        state
            .volume(*id)
            .is_some_and(|config| config.has_member(server.id) && !server.is_stale(config))
    };
    let reported = server.volumes.keys().copied().filter(|id| !is_current(id));
    let foreign = server.foreign.iter().map(|file| file.id);
    reported.chain(foreign).chain(server.set_aside.iter().map(|replica| replica.volume)).collect()
}

/// Whether the volume has files besides those of its members: on a running server, or set aside on any.
pub(crate) fn has_other_replicas(topology: &Topology, config: &VolumeConfig) -> bool {
    topology.servers().any(|server| {
        (server.is_alive
            && server.volumes.contains_key(&config.id)
            && !config.has_member(server.id))
            || server.set_aside.iter().any(|replica| replica.volume == config.id)
    })
}

/// The volumes in a refused directory for which no running server has a current replica.
pub fn needed_from(
    state: &ClusterState,
    topology: &Topology,
    marks: &Marks,
    copy: &RefusedCopy,
) -> Vec<VolumeId> {
    let configs = copy.volumes.iter().filter_map(|id| marks.config(state, *id));
    let needed = configs.filter(|config| !has_current_replica(state, topology, config));
    needed.map(|config| config.id).collect()
}

pub fn has_current_replica(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> bool {
    let holders = config.holders().filter_map(|holder| topology.server(holder.server));
    let mut found = holders.filter(|it| it.is_alive).filter_map(|it| in_place(state, it, config));
    found.any(|replica| replica.is_current())
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::Clock,
        wire::{Incarnation, Member},
    };

    use super::*;
    use crate::testing::{cluster, heartbeat, plain_layout, report, server, volume};

    #[test]
    fn only_a_member_of_the_last_open_epoch_is_called_stale() {
        let mut state = ClusterState { cluster: Some(cluster()), ..ClusterState::default() };
        let key = plain_layout();
        let run = Incarnation(1);
        state.apply(&Command::CreateVolumes {
            collection: key.collection,
            placement: "001".parse().unwrap(),
            ttl: key.ttl,
            disk: key.disk,
            members: vec![vec![(server(1), run), (server(2), run)]],
        });
        let mut config = state.volume(volume(1)).unwrap().clone();
        config.members.push(Member { server: server(3), run });
        let is_stale = |n| {
            let now = Clock::manual(1).boot();
            let mut known = VolumeServer::new(server(n), run, now);
            known.apply(heartbeat(n, vec![report(1)]), now);
            known.stale.insert(config.id, config.epoch);
            in_place(&state, &known, &config).unwrap().standing == ReplicaStanding::Stale
        };
        assert_eq!([2, 3].map(is_stale), [true, false]);
    }
}
