//! Finds the heartbeat reports that contradict the cluster state. Does no I/O.
//!
//! Nothing is repaired here. The cluster state is authoritative, and operators learn of a
//! contradiction from the status pages of the masters and of that server.

use std::fmt;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::{Epoch, VolumeConfig, VolumeReport},
};

use super::{Topology, VolumeServer};

/// The maximum number of contradictions that are listed, to bound the size of the status page.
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
    /// The volume's only replica is on another server, and this one cannot be compared with it.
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

impl Contradiction {
    /// Whether the status pages wait for the leader's finding before they list this contradiction.
    /// An unassigned replica may never get that finding, and its advice is harmless.
    pub(crate) fn needs_confirmation(&self) -> bool {
        self.what != Disagreement::NotAMember
    }
}

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let volume = self.volume;
        let url = &self.url;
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
                 is not in service, and may be newer or older than theirs; compare them with `{}`",
                ShellCommand::new("dulse volume repair").arg(volume.to_string())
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

/// Finds the volume reports of live servers that contradict the cluster state.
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
                if !c.names(server.id)
                    && !state.may_have_had(c, server.id)
                    && !is_removable(c, report) =>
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

/// Whether the replica on a server that is not a member is removed automatically, once the volume
/// has all its members. Such a replica is also sent the volume's epochs. Its server compares the
/// logs first, and sets it aside if it has records that the members lack.
pub(crate) fn is_removable(config: &VolumeConfig, report: &VolumeReport) -> bool {
    report.epoch <= config.epoch && is_same_kind(config, report)
}

/// Whether the reported file has the volume's collection and TTL.
pub(crate) fn is_same_kind(config: &VolumeConfig, report: &VolumeReport) -> bool {
    (&report.collection, report.ttl) == (&config.collection, config.ttl)
}
