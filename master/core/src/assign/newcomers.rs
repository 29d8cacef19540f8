//! Gives a server that has joined a volume at the next assignment, so that it takes files at once.

use std::{
    collections::HashSet,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::AssignRequest;
use crate::{
    cluster::Cluster,
    control::growth::{Progress, Provisioner},
    placement::LocationFilter,
    plan::growth::newcomers,
    volume_layout::{LayoutKey, Layouts},
};

/// The servers that one assignment creates volumes on.
const MAX_AT_ONCE: usize = 4;
/// That assignment waits this long for them. A creation takes a few syncs.
const CREATION_WAIT: Duration = Duration::from_secs(1);

/// The layouts that were checked since the last rebuild. A check visits every server.
#[derive(Default)]
pub(super) struct Newcomers(Mutex<(Weak<Layouts>, HashSet<LayoutKey>)>);

impl Newcomers {
    /// Selects each server that should get its first volume of the request's layout now.
    pub(super) fn find(&self, cluster: &Cluster, request: &AssignRequest) -> Vec<LocationFilter> {
        let layouts = cluster.layouts();
        let AssignRequest { key, location, .. } = request;
        // A layout without writable volumes grows anyway.
        let writable = layouts.layouts.get(key).map(|layout| &layout.writable);
        let writable = writable.filter(|it| it.counts(location).volumes > 0);
        let Some(writable) = writable.filter(|_| self.is_first_check(&layouts, key)) else {
            return Vec::new();
        };
        cluster.read(|state, topology| {
            let servers = newcomers(state, topology, writable, key, location).take(MAX_AT_ONCE);
            let at = |url| LocationFilter { data_node: Some(url), ..location.clone() };
            servers.map(|server| at(server.url.clone())).collect()
        })
    }

    fn is_first_check(&self, layouts: &Arc<Layouts>, key: &LayoutKey) -> bool {
        let (seen, checked) = &mut *self.0.lock();
        if seen.as_ptr() != Arc::as_ptr(layouts) {
            *seen = Arc::downgrade(layouts);
            checked.clear();
        }
        !checked.contains(key) && checked.insert(key.clone())
    }
}

/// Creates one volume on each server. After a failure, the assignment just uses an older volume.
pub(super) async fn create_volumes(
    provisioner: &Arc<Provisioner>,
    request: &AssignRequest,
    servers: &[LocationFilter],
) {
    let grow = |server| provisioner.grow_ahead(&request.key, server, request.demand(Some(1)));
    let mut ends = Vec::new();
    for mut progress in servers.iter().filter_map(grow) {
        ends.push(async move { drop(progress.wait_for(|it| *it != Progress::Running).await) });
    }
    drop(tokio::time::timeout(CREATION_WAIT, join_all(ends)).await);
}
