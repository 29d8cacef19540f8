//! Where what a volume server reports and what the masters agreed on cannot both be right.
//!
//! Pure. Nothing is repaired here: the cluster state is the authority, and people are told, on the
//! page and by the leader's answer to the server itself.

use std::fmt;

use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Epoch, VolumeConfig, VolumeReport},
};

use super::{Topology, VolumeServer};
use crate::cluster_state::ClusterState;

/// Listed at most; more are of the same kind, and a page has an end.
const MAX_LISTED: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Contradiction {
    pub(crate) server: ServerId,
    /// Where that server is.
    pub(crate) url: String,
    pub(crate) volume: VolumeId,
    pub(crate) what: Disagreement,
}

/// What a report and the cluster state disagree on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Disagreement {
    /// The cluster state has no such volume.
    UnknownVolume,
    /// The volume is elsewhere, and never was here.
    NotAMember,
    /// The server follows a configuration that was never agreed on.
    EpochAhead {
        /// What the server reports.
        reported: Epoch,
        /// What was agreed on.
        agreed: Epoch,
    },
    /// Collection or ttl differ.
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
                 is ignored; stop that server and move the volume's files away"
            ),
            Disagreement::EpochAhead { reported, agreed } => write!(
                f,
                "{url} reports volume {volume} at epoch {}, but the masters have epoch {}: check \
                 whether a master was restored from an outdated backup",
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

/// All disagreements with servers that are alive.
pub(crate) fn find_contradictions(state: &ClusterState, topology: &Topology) -> Vec<Contradiction> {
    topology.alive().flat_map(|server| contradictions_of(state, server)).take(MAX_LISTED).collect()
}

/// All disagreements with one server.
fn contradictions_of<'a>(
    state: &'a ClusterState,
    server: &'a VolumeServer,
) -> impl Iterator<Item = Contradiction> + 'a {
    server.volumes.values().filter_map(move |report| {
        let what = match state.volume(report.id) {
            // The answer to its heartbeat tells the server.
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

/// Whether what a server reports, which is no member, can be a replica of this very volume. That includes the
/// empty one of a move that was given up.
pub(crate) fn may_be_former_replica(
    state: &ClusterState,
    config: &VolumeConfig,
    server: ServerId,
    report: &VolumeReport,
) -> bool {
    let was_move_target = report.was_never_written() && report.epoch > Epoch(1);
    state.may_have_had(config, server) || (was_move_target && report.epoch <= config.epoch)
}

/// Whether the file that is reported can be the volume that was agreed on.
pub(crate) fn is_same_kind(config: &VolumeConfig, report: &VolumeReport) -> bool {
    (&report.collection, report.ttl) == (&config.collection, config.ttl)
}
