//! Prefers the volume server of the uploading process as the primary, while the disks still fill evenly.

use std::sync::Arc;

use dulse_shared::id::VolumeId;

use super::Assigner;
use crate::{
    assign::{request::AssignRequest, substitutes::Spared},
    placement::{LocationFilter, takes_volumes},
    plan::growth::{is_built_in, may_be_preferred},
    volume_layout::{ServerLocation, VolumeLayout},
};

/// The assignment size from which network transfer time matters for the choice of a primary.
const LARGE_BYTES: u64 = 4 << 20;
/// The most writable volumes with one primary that are created to keep uploads local. They are
/// created only while every server has `SPARE_SLOTS` free volume slots.
const MAX_LOCAL_VOLUMES: usize = 4;
const SPARE_SLOTS: u64 = 32;

impl Assigner {
    /// Picks a volume whose primary is the request's local server, as long as the disks still fill
    /// evenly. The servers in `newcomers` take precedence. Returns `None` if the caller should pick
    /// at random.
    ///
    /// S3 batches are balanced here even without a local server, because they are too few and too
    /// large to even out by chance.
    pub(super) fn pick_near(
        &self,
        request: &AssignRequest,
        newcomers: &[LocationFilter],
        avoid: &[VolumeId],
    ) -> Option<(VolumeId, Arc<ServerLocation>)> {
        let local = match &request.local_server {
            Some(url) => self.local_filter(request, url),
            None if request.key.collection.is_s3() && request.count > 1 => None,
            None => return None,
        };
        let servers: Vec<_> = self.cluster.read(|state, topology| {
            let usable = topology.alive().filter(|server| takes_volumes(state, server));
            usable.map(|server| (server.id, server.free_bytes(&request.key.disk))).collect()
        });
        let bytes = request.data_bytes.saturating_mul(request.count);
        let ahead = self.shares.lock().ahead(&servers, bytes);
        let stopping = self.servers_about_to_stop();
        // Exclude fewer and fewer servers, because every volume may have a replica on one that is
        // ahead.
        let picked = fewer_and_fewer(ahead.len()).find_map(|count| {
            let spared = [&stopping[..], &ahead[..count]].concat();
            let mut locations = newcomers.iter().chain(&local).chain([&request.location]);
            locations
                .find_map(|location| self.pick_at(request, location, avoid, Spared::of(&spared)))
        })?;
        let layouts = self.cluster.layouts();
        let holders = layouts.volumes.get(&picked.0).into_iter().flat_map(|it| it.holders.iter());
        if let Some(local) = local.filter(|_| bytes >= LARGE_BYTES)
            && local.data_node.as_ref() != Some(&picked.1.url)
            && holders.clone().any(|holder| local.data_node.as_ref() == Some(&holder.url))
        {
            self.add_local_volume(request, &local);
        }
        let holders: Vec<_> = holders.map(|holder| holder.server).collect();
        let is_any_starved = {
            let mut shares = self.shares.lock();
            shares.charge(&servers, &holders, bytes);
            shares.is_any_starved(&servers)
        };
        if let Some(layout) = layouts.layouts.get(&request.key).filter(|_| is_any_starved) {
            self.spread(request, layout);
        }
        Some(picked)
    }

    /// Creates another volume whose primary is the `local` server, so that later requests can
    /// balance the disks through the other replicas. With a remote primary and a local replica, the
    /// data crosses the local server's link twice.
    fn add_local_volume(&self, request: &AssignRequest, local: &LocationFilter) {
        let key = &request.key;
        let layouts = self.cluster.layouts();
        let has_few =
            |layout: &VolumeLayout| layout.writable.counts(local).volumes < MAX_LOCAL_VOLUMES;
        let has_slots = self.cluster.read(|_, topology| {
            topology.alive().all(|server| server.empty_slots(Some(&key.disk)) >= SPARE_SLOTS)
        });
        if is_built_in(&key.collection)
            && has_slots
            && layouts.layouts.get(key).is_some_and(has_few)
        {
            self.provisioner.grow_ahead(key, local, request.demand(Some(1)));
        }
    }

    /// Returns a filter for the volumes whose primary is the server at `url`, or `None` if that
    /// server should not be preferred. If an S3 layout has no such volume, starts creating one for
    /// later requests.
    fn local_filter(&self, request: &AssignRequest, url: &str) -> Option<LocationFilter> {
        let key = &request.key;
        if !self.cluster.read(|state, topology| may_be_preferred(state, topology, &key.disk, url)) {
            return None;
        }
        let location =
            LocationFilter { data_node: Some(url.to_owned()), ..request.location.clone() };
        let layouts = self.cluster.layouts();
        let layout = layouts.layouts.get(key)?;
        // A layout without writable volumes grows anyway, and volumes that are about to return need
        // no replacement.
        if key.collection.is_s3()
            && layout.writable.counts(&location).volumes == 0
            && layout.returning == 0
            && !layout.writable.ids().is_empty()
        {
            self.provisioner.grow_ahead(key, &location, request.demand(Some(1)));
        }
        Some(location)
    }
}

/// Counts down from `count` to 0, by halving while above 8 and then in steps of one.
fn fewer_and_fewer(count: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(count), |&n| if n > 8 { Some(n / 2) } else { n.checked_sub(1) })
}
