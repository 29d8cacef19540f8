//! Assigns fids: a needle key from the granted range, a random cookie, and a writable volume.
//!
//! An assignment normally needs no Raft round trip, no disk access and no long-held lock. It waits
//! only when the key range is exhausted, when the layout has no writable volume and must grow, for
//! a volume's first fid, or for a volume on a new server, in place of second choices or for large
//! uploads.

mod locality;

use std::{borrow::Cow, sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::Command,
    key_range::{KeyRange, MAX_GRANT},
};
use dulse_shared::{
    clock::BootTime,
    disk::progress::DiskStatus,
    id::{Cookie, Fid, NeedleKey, ServerId, VolumeId},
    wire::{Code, Problem},
};
use rand::RngExt;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::{
    fair_share::FairShares,
    large_uploads::LargeUploads,
    newcomers::{self, Newcomers, OncePerRebuild},
    request::AssignRequest,
    stalls::{self, is_any_disk_stalled},
    substitutes::{Spared, Substitutes},
    waiting::{GROWTH_PATIENCE, WAIT_LIMIT, all_refuse, end_of, growth_timed_out},
};
use crate::{
    cluster::Cluster,
    control::growth::Provisioner,
    placement::LocationFilter,
    plan::{
        growth::{GrowthUrgency, expected_need_of, idle_server, need_of},
        new_volumes::waiting_for_disk,
    },
    volume_layout::{
        ExpectedBytes, LayoutKey, PickConstraints, ServerLocation, Turn, VolumeLayout,
        WritableVolume,
    },
};

/// How long to wait for volumes whose members have restarted, before new ones are created.
const RETURN_LIMIT: Duration = Duration::from_secs(2);
/// On average, one assignment in this many checks whether the layout should spread to another
/// server.
const SPREAD_EVERY: u32 = 100;
/// The poll interval while an assignment waits for volume servers to report.
const JOIN_PAUSE: Duration = Duration::from_millis(100);

/// The result of an assignment: `count` consecutive fids, starting at `fid`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Assignment {
    pub fid: Fid,
    pub count: u64,
    /// The volume's primary.
    pub(crate) place: Arc<ServerLocation>,
}

pub struct Assigner {
    cluster: Arc<Cluster>,
    provisioner: Arc<Provisioner>,
    pub keys: KeyRange,
    /// The bytes that were recently assigned to each volume.
    expected: ExpectedBytes,
    /// Each server's share of the bytes in S3 batches and in assignments that prefer a local
    /// server. Other assignments are random, and are not counted.
    shares: parking_lot::Mutex<FairShares>,
    newcomers: Newcomers,
    substitutes: Substitutes,
    spreads: OncePerRebuild<LayoutKey>,
    large_uploads: LargeUploads,
    /// Held while a creation is recorded, so that concurrent assignments share one Raft commit.
    recording: Mutex<()>,
}

impl Assigner {
    pub fn new(cluster: Arc<Cluster>, provisioner: Arc<Provisioner>) -> Self {
        let keys = KeyRange::new(cluster.log.clone());
        Self {
            cluster,
            provisioner,
            keys,
            expected: ExpectedBytes::default(),
            shares: parking_lot::Mutex::default(),
            newcomers: Newcomers::default(),
            substitutes: Substitutes::default(),
            spreads: OncePerRebuild::default(),
            large_uploads: LargeUploads::default(),
            recording: Mutex::default(),
        }
    }

    fn with_current_default<'a>(&self, request: &'a AssignRequest) -> Cow<'a, AssignRequest> {
        let placement = self.cluster.placement_of(&request.key.collection);
        let mut request = Cow::Borrowed(request);
        if request.follows_default && request.key.placement != placement {
            request.to_mut().key.placement = placement;
        }
        request
    }

    /// Assigns fids in a volume other than those in `avoid`, which have just refused a write.
    pub async fn assign(
        &self,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Result<Assignment, Problem> {
        self.cluster.log.require_leadership()?;
        if !(1..=MAX_GRANT).contains(&request.count) {
            let message = format!(
                "invalid count {}: a request can assign 1 to {MAX_GRANT} fids",
                request.count
            );
            return Err(Problem::new(Code::BadRequest, message));
        }
        let request = &*self.with_current_default(request);
        if self.cluster.layouts().layouts.contains_key(&request.key) {
            self.cluster.convergence.note_request(&request.key, self.cluster.clock.boot());
        }
        let newcomers = self.newcomers.find(&self.cluster, request);
        if !newcomers.is_empty() {
            Box::pin(newcomers::create_volumes(&self.provisioner, request, &newcomers)).await;
        }
        if self.substitutes.is_due(&self.cluster, &self.provisioner, request) {
            let location = std::slice::from_ref(&request.location);
            Box::pin(newcomers::create_volumes(&self.provisioner, request, location)).await;
        }
        let picked = self
            .pick_near(request, &newcomers, avoid)
            .or_else(|| {
                newcomers.iter().find_map(|at| self.pick_at(request, at, avoid, Spared::of(&[])))
            })
            .or_else(|| self.pick(request, avoid));
        let (mut volume, mut place) = match picked {
            Some(picked) => picked,
            None => {
                let anywhere = Box::pin(self.wait_for_writable(request, avoid)).await;
                let anywhere = anywhere.inspect_err(|_| self.cluster.convergence.note_refusal())?;
                self.pick_near(&self.with_current_default(request), &[], avoid).unwrap_or(anywhere)
            }
        };
        if request.is_large() && self.large_uploads.needs_volume(&self.cluster, request, volume) {
            let beside = Box::pin(self.grow_beside(request, &place, avoid)).await;
            (volume, place) = beside.unwrap_or((volume, place));
        }
        self.record_creation(volume).await?;
        let skipped = request.skipped_keys.min(MAX_GRANT.saturating_sub(request.count));
        let first = self.keys.take(skipped + request.count).await?;
        let key = NeedleKey::new(first.saturating_add(skipped)).ok_or_else(|| {
            Problem::new(
                Code::Internal,
                "internal error: cannot assign a fid because the invalid needle key 0 was \
                 allocated",
            )
        })?;
        let fid = Fid { volume, key, cookie: Cookie::random() };
        Ok(Assignment { fid, count: request.count, place })
    }

    /// Creates another volume whose primary is at `place`, and picks again there.
    async fn grow_beside(
        &self,
        request: &AssignRequest,
        place: &ServerLocation,
        avoid: &[VolumeId],
    ) -> Option<(VolumeId, Arc<ServerLocation>)> {
        let there =
            LocationFilter { data_node: Some(place.url.clone()), ..request.location.clone() };
        newcomers::create_volumes(&self.provisioner, request, std::slice::from_ref(&there)).await;
        self.pick_at(request, &there, avoid, Spared::of(&[]))
    }

    /// Commits that a writable volume exists, before its first fid is assigned. Until then the masters
    /// treat it as empty: if its files are missing, they create it again and leave it out of backups.
    async fn record_creation(&self, id: VolumeId) -> Result<(), Problem> {
        let log = &self.cluster.log;
        let is_recorded = || log.read(|state| !state.unmade.contains(&id));
        if is_recorded() {
            return Ok(());
        }
        let _recording = self.recording.lock().await;
        if !is_recorded() {
            log.require_leadership()?;
            log.propose(Command::NoteMade { volumes: vec![id] }).await?;
        }
        Ok(())
    }

    pub(crate) fn provisioner(&self) -> &Provisioner {
        &self.provisioner
    }

    /// Picks a writable volume for the request. A volume on a server that is about to stop is
    /// picked only if there is no other, and so is a second choice.
    fn pick(
        &self,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Option<(VolumeId, Arc<ServerLocation>)> {
        let pick = |servers: &[ServerId]| {
            [true, false].into_iter().find_map(|second_choices| {
                self.pick_at(request, &request.location, avoid, Spared { servers, second_choices })
            })
        };
        pick(&self.servers_about_to_stop()).or_else(|| pick(&[]))
    }

    /// The volume servers of the process that is next to stop in a rolling restart.
    fn servers_about_to_stop(&self) -> Vec<ServerId> {
        let mut turns = self.cluster.stop_turns.lock();
        self.cluster.open_turn(&mut turns).map(|turn| turn.servers.clone()).unwrap_or_default()
    }

    /// Picks a volume that matches `location` and is neither `spared` nor on a stalled
    /// disk. `location` may be narrower than the request's filter, but only the request's filter
    /// decides whether the layout grows.
    fn pick_at(
        &self,
        request: &AssignRequest,
        location: &LocationFilter,
        avoid: &[VolumeId],
        spared: Spared<'_>,
    ) -> Option<(VolumeId, Arc<ServerLocation>)> {
        let layouts = self.cluster.layouts();
        let now = self.cluster.clock.boot();
        let layout = layouts.layouts.get(&request.key)?;
        let counts = layout.writable.counts(&request.location);
        if need_of(counts) == GrowthUrgency::Soon {
            self.grow_ahead(request);
        }
        let wanted_bytes = request.data_bytes.saturating_mul(request.count);
        let expected_bytes = |volume| self.expected.of(volume, now).saturating_add(wanted_bytes);
        let wanted = PickConstraints {
            avoid,
            location,
            turn: Turn::at(now),
            expected_bytes: &expected_bytes,
        };
        let spares_second =
            spared.second_choices && layout.second_choices < layout.writable.ids().len();
        let spares_reserved = spared.second_choices && !request.is_large();
        let is_allowed = |id| {
            layouts.volumes.get(&id).is_none_or(|volume| {
                let is_spared = (spares_second && volume.is_second_choice)
                    || (spares_reserved && self.large_uploads.is_reserved(id, now))
                    || volume.holders.iter().any(|it| spared.servers.contains(&it.server));
                !volume.is_stalled && !is_spared
            })
        };
        let (mut volume, place) =
            layout.writable.pick_if(&wanted, &is_allowed, &mut rand::rng())?;
        if request.is_large() {
            let is_usable = |it: &WritableVolume| {
                !avoid.contains(&it.id)
                    && is_allowed(it.id)
                    && expected_bytes(it.id) < it.remaining_bytes
            };
            volume = self.large_uploads.choose(&layout.writable, (volume, place), &is_usable, now);
        }
        self.expect(request, layout, volume, now);
        // Large uploads fill a volume in far fewer assignments than `SPREAD_EVERY`.
        let may_have_filled =
            layout.has_filled_volume && self.spreads.is_first(&layouts, &request.key);
        if may_have_filled || rand::rng().random_ratio(1, SPREAD_EVERY) {
            self.spread(request, layout);
        }
        Some((volume.id, place.clone()))
    }

    /// Picks a volume on a stalled disk, as a last resort. The upload will wait for that disk.
    fn pick_stalled(&self, request: &AssignRequest) -> Option<(VolumeId, Arc<ServerLocation>)> {
        let layouts = self.cluster.layouts();
        let turn = Turn::at(self.cluster.clock.boot());
        let wanted = PickConstraints {
            avoid: &[],
            location: &request.location,
            turn,
            expected_bytes: &|_| 0,
        };
        let writable = &layouts.layouts.get(&request.key)?.writable;
        let (volume, place) =
            writable.pick_if(&wanted, &|id| layouts.is_stalled(id), &mut rand::rng())?;
        Some((volume.id, place.clone()))
    }

    fn needed_disk(
        &self,
        AssignRequest { key, location, .. }: &AssignRequest,
    ) -> Option<DiskStatus> {
        stalls::needed_disk(&self.cluster, key, location, &self.provisioner.failing_servers())
    }

    /// Gives a busy layout a volume on a server that is the primary of none of its volumes with
    /// space.
    fn spread(&self, request: &AssignRequest, layout: &VolumeLayout) {
        let AssignRequest { key, location, .. } = request;
        let idle = self.cluster.read(|state, topology| {
            let server = idle_server(state, topology, &layout.writable, &key.disk, location)?;
            Some(LocationFilter { data_node: Some(server.url.clone()), ..location.clone() })
        });
        if let Some(there) = idle {
            self.provisioner.grow_ahead(key, &there, request.demand(Some(1)));
        }
    }

    /// Records the bytes that the picked volume is about to receive, and grows the layout if too
    /// few volumes then have space.
    fn expect(
        &self,
        request: &AssignRequest,
        layout: &VolumeLayout,
        volume: WritableVolume,
        now: BootTime,
    ) {
        let each = if request.data_bytes > 0 { request.data_bytes } else { layout.needle_bytes };
        let bytes = each.saturating_mul(request.count);
        self.expected.add(volume.id, bytes, now);
        let expected_bytes = |volume| self.expected.of(volume, now);
        if expected_bytes(volume.id) < volume.until_nearly_full_bytes {
            return;
        }
        let counts = layout.writable.counts(&request.location);
        if expected_need_of(&layout.writable, counts, &expected_bytes) == GrowthUrgency::Soon {
            self.grow_ahead(request);
        }
    }

    fn grow_ahead(&self, request: &AssignRequest) {
        let demand = request.demand(request.volumes_to_grow);
        self.provisioner.grow_ahead(&request.key, &request.location, demand);
    }

    async fn wait_for_writable(
        &self,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Result<(VolumeId, Arc<ServerLocation>), Problem> {
        let waiting = async {
            loop {
                let growth = self.grow_until_writable(request, avoid);
                let refusal = match timeout(GROWTH_PATIENCE, growth).await {
                    Ok(Err(problem)) if problem.code == Code::NoWritableVolume => Some(problem),
                    Ok(outcome) => return outcome,
                    // The growth goes on, and may only be slowed by busy disks.
                    Err(_) => None,
                };
                if let Some(picked) = self.pick_stalled(request) {
                    return Ok(picked);
                }
                if let Some(problem) = refusal
                    && (!is_any_disk_stalled(&self.cluster) || self.needed_disk(request).is_none())
                {
                    return Err(problem);
                }
                sleep(JOIN_PAUSE).await;
            }
        };
        timeout(WAIT_LIMIT, waiting).await.unwrap_or_else(|_| {
            let is_stalled = is_any_disk_stalled(&self.cluster);
            Err(if is_stalled { waiting_for_disk() } else { growth_timed_out() })
        })
    }

    async fn grow_until_writable(
        &self,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Result<(VolumeId, Arc<ServerLocation>), Problem> {
        let mut layouts = self.cluster.watch_layouts();
        // The replication setting of the layout that was grown. The default may have changed since.
        let mut grown = None;
        let begun = self.cluster.clock.boot();
        let demand = request.demand(request.volumes_to_grow);
        loop {
            let current = layouts.borrow_and_update().clone();
            let request = &*self.with_current_default(request);
            let AssignRequest { key, location, .. } = request;
            if let Some(picked) = self.pick(request, avoid) {
                return Ok(picked);
            }
            if let Some(picked) = self.pick_stalled(request)
                && self.needed_disk(request) != Some(DiskStatus::Working)
            {
                return Ok(picked);
            }
            let is_returning = current.layouts.get(key).is_some_and(|layout| layout.returning > 0);
            let is_early = self.cluster.clock.since(begun) < RETURN_LIMIT;
            if self.cluster.awaits_servers(&current, key) || (is_returning && is_early) {
                // Wait for a server to report, or for the waiting period to end.
                let _ = timeout(JOIN_PAUSE, layouts.changed()).await;
                continue;
            }
            if grown == Some(key.placement) {
                return Err(all_refuse());
            }
            let Some(mut progress) = self.provisioner.grow(&current, key, location, demand) else {
                continue;
            };
            tokio::select! {
                _ = layouts.changed() => {}
                ended = end_of(&mut progress) => grown = ended?.then_some(key.placement),
            }
        }
    }
}
