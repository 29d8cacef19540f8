//! Finds the heartbeat reports that contradict the cluster state. Pure.
//!
//! Nothing is repaired here. The cluster state is authoritative, and operators learn of a
//! contradiction from the status pages of the masters and of that server.

use std::fmt;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Epoch, VolumeConfig, VolumeReport},
};

use super::{Topology, VolumeServer};

/// More would be of the same kind, and a page must end.
const MAX_LISTED: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Contradiction {
    pub server: ServerId,
    /// The server's address.
    pub url: String,
    pub volume: VolumeId,
    pub(crate) what: Disagreement,
}

/// What a report and the cluster state disagree on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Disagreement {
    /// The cluster state has no such volume.
    UnknownVolume,
    /// The volume's members are other servers, and this one cannot have a former replica.
    NotAMember,
    /// The server reports an epoch that the masters never committed.
    EpochAhead {
        reported: Epoch,
        /// The committed epoch.
        agreed: Epoch,
    },
    /// The collection or the TTL differs.
    OtherKind,
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (volume, url) = (self.volume, &self.url);
        match self.what {
            Disagreement::UnknownVolume => write!(
                f,
                "{url} reports volume {volume}, which this cluster does not have, so it is \
                 ignored: if the masters lost their state, run `dulse cluster recover --from \
                 HOST:PORT,...` with all volume servers"
            ),
            Disagreement::NotAMember => write!(
                f,
                "{url} reports volume {volume}, which is assigned to other servers: this replica \
                 is not in service, and may be newer or older than theirs; compare them with `dulse \
                 volume repair {volume}`"
            ),
            Disagreement::EpochAhead { reported, agreed } => write!(
                f,
                "{url} reports volume {volume} at epoch {}, but the masters have epoch {}, so they \
                 run on an outdated backup: stop them, and continue from one with `dulse cluster \
                 recover --survivor DIR` (see docs/reference/recovery.md)",
                reported.0, agreed.0
            ),
            Disagreement::OtherKind => write!(
                f,
                "{url} reports volume {volume} with a collection or TTL that differs from the \
                 cluster state: this replica is ignored"
            ),
        }
    }
}

/// The contradictions of all live servers.
pub(crate) fn find_contradictions(state: &ClusterState, topology: &Topology) -> Vec<Contradiction> {
    topology.alive().flat_map(|server| contradictions_of(state, server)).take(MAX_LISTED).collect()
}

fn contradictions_of<'a>(
    state: &'a ClusterState,
    server: &'a VolumeServer,
) -> impl Iterator<Item = Contradiction> + 'a {
    server.volumes.values().filter_map(move |report| {
        let what = match state.volume(report.id) {
            // The heartbeat's response tells the server to delete it.
            None if state.deleted.contains(report.id) => return None,
            None => Disagreement::UnknownVolume,
            Some(c)
                if !c.names(server.id) && !may_be_former_replica(state, c, server.id, report) =>
            {
                Disagreement::NotAMember
            }
            Some(config) if report.epoch > config.epoch => {
                Disagreement::EpochAhead { reported: report.epoch, agreed: config.epoch }
            }
            Some(config) if !is_same_kind(config, report) => Disagreement::OtherKind,
            Some(_) => return None,
        };
        Some(Contradiction { server: server.id, url: server.url.clone(), volume: report.id, what })
    })
}

/// Whether the file that a non-member reports can be a replica of this same volume. That includes
/// the empty replica of an aborted move.
pub(crate) fn may_be_former_replica(
    state: &ClusterState,
    config: &VolumeConfig,
    server: ServerId,
    report: &VolumeReport,
) -> bool {
    let was_move_target = report.was_never_written() && report.epoch > Epoch(1);
    state.may_have_had(config, server) || (was_move_target && report.epoch <= config.epoch)
}

/// Whether the reported file has the volume's collection and TTL.
pub(crate) fn is_same_kind(config: &VolumeConfig, report: &VolumeReport) -> bool {
    (&report.collection, report.ttl) == (&config.collection, config.ttl)
}
