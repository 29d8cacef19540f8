//! Returns coded volumes to uploads once all their needles are deleted, so that empty ones do not pile up.
//!
//! They are decoded, and not deleted: a backup keeps its last copy of a deleted volume, and would bring back the
//! needles that it had then.

use std::collections::HashMap;

use dulse_shared::wire::{CodingStage, Condition, FeatureLevel, VolumeConfig};

use super::{begin::Picture, sites::Sites};
use crate::{
    cluster::boards::Survey,
    cluster_state::Recoding,
    placement::{ServerRoom, can_place},
};

/// Uploads fill a collection's volumes evenly. With more than these, none would become full and be coded for long.
const MAX_OPEN_VOLUMES: usize = 8;

/// The decoding of one emptied volume, if its collection can use it.
pub(super) fn recycle(picture: Picture<'_>, survey: &Survey) -> Option<Recoding> {
    let Picture { state, topology } = picture;
    let coded = survey.volumes.keys().filter_map(|id| state.volume(*id));
    let mut emptied = coded
        .filter(|config| is_empty(picture, config) && survey.view(config).is_settled())
        .peekable();
    emptied.peek().filter(|_| state.feature_level >= FeatureLevel::CONVERGENCE)?;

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
        .find_map(|config| decode_for_uploads(picture, config))
}

pub(super) fn is_empty(picture: Picture<'_>, config: &VolumeConfig) -> bool {
    picture
        .topology
        .last_report_of(config)
        .is_some_and(|report| report.live_needles == 0 && !report.was_never_written())
}

/// Only if the members that stay are servers on which a new volume could be created.
fn decode_for_uploads(picture: Picture<'_>, config: &VolumeConfig) -> Option<Recoding> {
    let coding = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded)?;
    let (recoding, sites) =
        (picture.decode(config, coding).ok()?, Sites::of(picture.state, picture.topology, config));
    let stays = |room: &&ServerRoom| {
        config.has_member(room.server) && !recoding.dismissed.contains(&room.server)
    };
    let rooms: Vec<ServerRoom> = sites.rooms.iter().filter(stays).cloned().collect();
    can_place(config.placement, &rooms).then_some(recoding)
}
