//! The findings about members whose replica has a lasting read error, and so cannot be copied.

use std::collections::BTreeMap;

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{FindingCode, VolumeConfig, verification::VerificationProgress},
};

use super::Report;
use crate::{
    coding::ClusterView,
    placement::TargetFinder,
    topology::unreadable::{has_readable_member, unreadable_members},
    volume_layout::former_replicas::verification,
};

/// What becomes of an unreadable replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outlook {
    NoSource,
    NoTarget,
    AwaitsEarlierMove,
    Replaced,
}

impl Outlook {
    fn of(cluster_view: ClusterView<'_>, config: &VolumeConfig, server: ServerId) -> Self {
        let ClusterView { state, topology } = cluster_view;
        if !has_readable_member(topology, config) {
            return Self::NoSource;
        }
        // The findings about moves and drains say whether they advance.
        if state.is_leaving(config.id, server) {
            return Self::Replaced;
        }
        if state.moves.contains_key(&config.id) {
            let is_lasting = matches!(
                verification(topology, config),
                Some(VerificationProgress::Corrupt | VerificationProgress::Stalled)
            );
            return if is_lasting { Self::AwaitsEarlierMove } else { Self::Replaced };
        }
        let mut finder = TargetFinder::new(state, topology, std::iter::empty());
        finder.automatic_move(config, server).map_or(Self::NoTarget, |_| Self::Replaced)
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::NoSource => {
                "no other replica can be copied instead, so check the disk and its cable, start the \
                 servers with other replicas, or restore it from a backup"
            }
            Self::NoTarget => {
                "no other server can take a replica in its place, so add a volume server"
            }
            Self::AwaitsEarlierMove => {
                "it is replaced once the source of an earlier move is drained and stopped"
            }
            Self::Replaced => "it is replaced from another replica automatically",
        }
    }
}

pub(super) fn examine(report: &mut Report, cluster_view: ClusterView<'_>) {
    let ClusterView { state, topology } = cluster_view;
    let mut groups = BTreeMap::<_, Vec<VolumeId>>::new();
    for (config, server) in unreadable_members(state, topology) {
        let outlook = Outlook::of(cluster_view, config, server.id);
        groups.entry((outlook, &server.url)).or_default().push(config.id);
    }
    for ((outlook, url), ids) in groups {
        let sentence = format!(
            "the replica of {} on {url} has lasting read errors, and cannot be repaired or copied: {}",
            named(ids),
            outlook.remedy()
        );
        let finding = Finding::new(FindingCode::VolumeDamaged, sentence);
        report.add(Finding { in_progress: outlook == Outlook::Replaced, ..finding });
    }
}
