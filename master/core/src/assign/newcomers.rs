//! Creates a volume on a newly joined server at the next assignment, so that the server takes
//! uploads at once.

use std::{
    collections::HashSet,
    hash::Hash,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::AssignRequest;
use crate::{
    cluster::Cluster,
    control::growth::{GrowthProgress, Provisioner},
    placement::LocationFilter,
    plan::growth::newcomers,
    volume_layout::{LayoutKey, Layouts},
};

/// The maximum number of new servers on which one assignment creates volumes.
const MAX_AT_ONCE: usize = 4;
/// How long an assignment waits for volumes to be created on new servers. A creation takes a few
/// syncs.
const CREATION_WAIT: Duration = Duration::from_secs(1);

/// Limits a search that visits every server to one for each key and rebuild of the layouts.
pub(super) struct OncePerRebuild<K>(Mutex<(Weak<Layouts>, HashSet<K>)>);

impl<K> Default for OncePerRebuild<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq + Hash> OncePerRebuild<K> {
    pub(super) fn is_first(&self, layouts: &Arc<Layouts>, key: &K) -> bool {
        let (seen, checked) = &mut *self.0.lock();
        if seen.as_ptr() != Arc::as_ptr(layouts) {
            *seen = Arc::downgrade(layouts);
            checked.clear();
        }
        !checked.contains(key) && checked.insert(key.clone())
    }
}

/// Finds new servers that need their first volume of a layout.
#[derive(Default)]
pub(super) struct Newcomers(OncePerRebuild<LayoutKey>);

impl Newcomers {
    /// Returns a location filter for each server that should get its first volume of the request's
    /// layout now.
    pub(super) fn find(&self, cluster: &Cluster, request: &AssignRequest) -> Vec<LocationFilter> {
        let layouts = cluster.layouts();
        let AssignRequest { key, location, .. } = request;
        // A layout without writable volumes grows anyway.
        let writable = layouts.layouts.get(key).map(|layout| &layout.writable);
        let writable = writable.filter(|it| it.counts(location).volumes > 0);
        let Some(writable) = writable.filter(|_| self.0.is_first(&layouts, key)) else {
            return Vec::new();
        };
        cluster.read(|state, topology| {
            let servers = newcomers(state, topology, writable, key, location).take(MAX_AT_ONCE);
            let at = |url| LocationFilter { data_node: Some(url), ..location.clone() };
            servers.map(|server| at(server.url.clone())).collect()
        })
    }
}

/// Creates one volume at each of `locations`, and waits briefly. Failures are ignored, because the
/// assignment can use an existing volume.
pub(super) async fn create_volumes(
    provisioner: &Arc<Provisioner>,
    request: &AssignRequest,
    locations: &[LocationFilter],
) {
    let grow = |location| provisioner.grow_ahead(&request.key, location, request.demand(Some(1)));
    let mut ends = Vec::new();
    for mut progress in locations.iter().filter_map(grow) {
        ends.push(
            async move { drop(progress.wait_for(|it| *it != GrowthProgress::Running).await) },
        );
    }
    drop(tokio::time::timeout(CREATION_WAIT, join_all(ends)).await);
}
