//! Begins the periods of the open replicas when the cluster reaches the feature level that has them.

use dulse_shared::wire::FeatureLevel;

use crate::{engine::log::begin_period, store::Store};

/// The sidecars are written in the background, because a server may have thousands. After a crash, a
/// period that was not stored only begins later.
pub(super) fn begin_periods(store: &Store, level: FeatureLevel) {
    let retention = &store.shared().retention;
    retention.follow_level(level);
    if !retention.states_periods() {
        return;
    }
    let mut volumes = Vec::from_iter(store.volumes());
    volumes.retain(|volume| !volume.is_foreign());
    volumes.iter().for_each(|volume| begin_period(volume));
    tokio::task::spawn_blocking(move || {
        for volume in volumes {
            if let Err(error) = volume.checkpoint() {
                tracing::warn!(volume = %volume.id(), "cannot write the sidecar file: {error}");
            }
        }
    });
}
