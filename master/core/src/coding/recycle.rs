//! Makes erasure-coded volumes writable again once all their needles are deleted, so that empty
//! ones do not pile up.
//!
//! They are decoded rather than deleted: a backup keeps its last copy of a deleted volume, and
//! would restore the needles that the volume had then.

use std::collections::HashMap;

use dulse_master_raft::cluster_state::Recoding;
use dulse_shared::wire::{CodingStage, Condition, VolumeConfig};

use super::{cluster_view::ClusterView, sites::ShardSites};
use crate::{
    cluster::boards::CodingSurvey,
    placement::{ServerCapacity, can_place},
};

/// The number of open volumes in a collection at which recycling stops. Uploads fill them evenly,
/// so with more of them it would take too long for any to fill and be erasure-coded.
const MAX_OPEN_VOLUMES: usize = 8;

/// Plans the decoding of one erasure-coded volume that has become empty, if its collection can use
/// another writable volume.
pub(super) fn recycle(cluster_view: ClusterView<'_>, survey: &CodingSurvey) -> Option<Recoding> {
    let ClusterView { state, topology } = cluster_view;
    let coded = survey.volumes.keys().filter_map(|id| state.volume(*id));
    let mut emptied = coded
        .filter(|config| is_empty(cluster_view, config) && survey.view(config).is_settled())
        .peekable();
    emptied.peek()?;

    let mut open = HashMap::<_, usize>::new();
    for config in state.configs() {
        let is_open = match config.coding.as_deref() {
            Some(coding) => coding.stage == CodingStage::Decoding,
            None => {
                !config.closed
                    && topology
                        .reports_of(config)
                        .all(|(_, report)| report.condition != Condition::Full)
            }
        };
        *open.entry((&config.collection, &config.disk)).or_default() += usize::from(is_open);
    }
    emptied
        .filter(|config| {
            open.get(&(&config.collection, &config.disk))
                .is_none_or(|count| *count < MAX_OPEN_VOLUMES)
        })
        .find_map(|config| decode_for_uploads(cluster_view, config))
}

pub(super) fn is_empty(cluster_view: ClusterView<'_>, config: &VolumeConfig) -> bool {
    cluster_view
        .topology
        .last_report_of(config)
        .is_some_and(|report| report.live_needles == 0 && !report.was_never_written())
}

/// Plans the decoding of an empty volume, but only if its remaining members are servers on which a
/// new volume could be created.
fn decode_for_uploads(cluster_view: ClusterView<'_>, config: &VolumeConfig) -> Option<Recoding> {
    let coding = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded)?;
    let recoding = cluster_view.decode(config, coding).ok()?;
    let sites = ShardSites::of(cluster_view.state, cluster_view.topology, config);
    let stays = |capacity: &&ServerCapacity| {
        config.has_member(capacity.server) && !recoding.dismissed.contains(&capacity.server)
    };
    let capacities: Vec<ServerCapacity> = sites.capacities.iter().filter(stays).cloned().collect();
    can_place(config.placement, &capacities).then_some(recoding)
}
