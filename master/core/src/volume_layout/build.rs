//! Builds the layouts from the cluster state and the topology.
//!
//! This is where a failure takes effect: a volume with a dead or lagging member is no longer
//! writable, and no longer in sync. The cost is linear, since each volume and each member's report
//! is visited once.

use std::{collections::HashMap, sync::Arc};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    disk::progress::DiskStatus,
    id::{Collection, ReplicaPlacement, ServerId, Ttl},
    wire::{Condition, DiskType, VolumeConfig, VolumeReport, VolumeState},
};

use super::{
    Capacity, DiskId, LayoutKey, Layouts, PlacedVolume, RepairProgressTotals, ServerLocation,
    VolumeLayout, VolumeStatus, WritableVolume,
    former_replicas::volumes_to_verify,
    writable::{PrimaryDisk, WritableBuilder},
};
use crate::{
    placement::{
        Prices, Shortfall, Site, default_disk, is_to_be_created, machine_count, server_count,
        was_never_created, waste,
    },
    topology::{
        Topology, VolumeServer,
        contradiction::{find_contradictions, is_same_kind},
    },
};

/// A volume counts as nearly full from this percentage of the size limit.
pub(crate) const NEARLY_FULL_PERCENT: u64 = 90;
/// The expected needle size in a layout that has none yet.
const UNSEEN_NEEDLE_BYTES: u64 = 8 << 10;
/// Caps the expected needle size at `1 / MAX_NEEDLE_SHARE` of the volume size limit, so that a few
/// unused fids change nothing.
const MAX_NEEDLE_SHARE: u64 = 100;

impl Layouts {
    pub fn build(state: &ClusterState, topology: &Topology, limit_bytes: u64) -> Self {
        let servers =
            topology.servers().map(|server| (server.id, ServerEntry::of(server))).collect();
        let mut servers_by_disk = HashMap::new();
        for dir in topology.alive().flat_map(|server| &server.dirs) {
            servers_by_disk
                .entry(&dir.disk)
                .or_insert_with(|| server_count(state, topology, &dir.disk));
        }
        let mut builder = Builder {
            topology,
            prices: HashMap::new(),
            servers_by_disk,
            servers,
            machines: machine_count(state, topology),
            limit_bytes,
            layouts: HashMap::new(),
            built: Self {
                contradictions: find_contradictions(state, topology),
                to_verify: volumes_to_verify(state, topology),
                volumes: HashMap::with_capacity(state.volumes.len()),
                placements: state.placements.clone(),
                default_disk: default_disk(topology, state),
                volume_size_limit_bytes: limit_bytes,
                ..Self::default()
            },
        };
        for config in state.configs() {
            builder.add(state, config);
        }
        builder.finish()
    }
}

/// The per-server values that are computed once in a build, and shared by all the server's volumes.
struct ServerEntry<'a> {
    server: &'a VolumeServer,
    place: Arc<ServerLocation>,
    site: Site<'a>,
    /// The holder list for a volume whose only member is this server.
    alone: Arc<[Arc<ServerLocation>]>,
    /// The free bytes above the reserve, by disk type.
    free_bytes: HashMap<&'a str, u64>,
}

/// A member of a volume, and its report.
struct MemberView<'a> {
    id: ServerId,
    seen: Option<&'a ServerEntry<'a>>,
    /// The member's report of the volume. `None` unless the server is alive and has a replica that
    /// is not stale.
    report: Option<&'a VolumeReport>,
    /// Whether the member reports a volume with this id but a different collection or TTL.
    is_other_kind: bool,
    disk: DiskStatus,
}

struct Builder<'a> {
    topology: &'a Topology,
    /// The prices of the placements and disk types that have a writable volume.
    prices: HashMap<(ReplicaPlacement, &'a DiskType), Prices>,
    servers: HashMap<ServerId, ServerEntry<'a>>,
    machines: usize,
    /// The number of servers that have each disk type.
    servers_by_disk: HashMap<&'a DiskType, usize>,
    limit_bytes: u64,
    layouts: HashMap<BorrowedKey<'a>, LayoutDraft>,
    built: Layouts,
}

/// A [`LayoutKey`] that borrows from a configuration.
type BorrowedKey<'a> = (&'a Collection, ReplicaPlacement, Ttl, &'a DiskType);

/// A layout under construction.
#[derive(Default)]
struct LayoutDraft {
    writable: WritableBuilder,
    second_choices: usize,
    unused: usize,
    /// Whether any volume of the layout was ever written.
    is_written: bool,
    has_filled_volume: bool,
    unreported: usize,
    returning: usize,
    needles: u64,
    needle_bytes: u64,
}

impl<'a> ServerEntry<'a> {
    fn of(server: &'a VolumeServer) -> Self {
        let place = Arc::new(ServerLocation {
            server: server.id,
            url: server.url.clone(),
            public_url: server.public_url.clone(),
            follows_request_host: server.follows_request_host,
            data_center: server.data_center.clone(),
            rack: server.rack.clone(),
        });
        let mut free_bytes = HashMap::new();
        for dir in &server.dirs {
            let free = dir.free_bytes.saturating_sub(dir.min_free_bytes);
            *free_bytes.entry(dir.disk.0.as_str()).or_insert(0) += free;
        }
        Self { server, site: Site::of(server), alone: Arc::new([place.clone()]), place, free_bytes }
    }
}

impl<'a> MemberView<'a> {
    fn of(
        id: ServerId,
        config: &VolumeConfig,
        servers: &'a HashMap<ServerId, ServerEntry<'a>>,
    ) -> Self {
        let seen = servers.get(&id);
        let alive = seen.filter(|seen| seen.server.is_alive);
        let reported = alive.and_then(|seen| seen.server.volumes.get(&config.id));
        let report = reported.filter(|report| is_same_kind(config, report));
        let is_other_kind = report.is_none() && reported.is_some();
        let report = report.filter(|_| alive.is_some_and(|seen| !seen.server.is_stale(config)));
        let disk = alive.map(|seen| seen.server.disk_of(config.id)).unwrap_or_default();
        Self { id, seen, report, is_other_kind, disk }
    }

    fn status(
        &self,
        state: &ClusterState,
        config: &VolumeConfig,
        limit_bytes: u64,
    ) -> VolumeStatus {
        let Some(server) = self.seen.map(|seen| seen.server).filter(|server| server.is_alive)
        else {
            return VolumeStatus::ServerGone;
        };
        if self.is_other_kind {
            return VolumeStatus::OtherKind;
        }
        if server.is_stale(config) {
            return VolumeStatus::Stale;
        }
        let Some(report) = self.report else {
            return if is_to_be_created(state, config, server) {
                VolumeStatus::Creating
            } else if server.stopping && was_never_created(state, config, server) {
                VolumeStatus::Stopping
            } else {
                VolumeStatus::NotThere
            };
        };
        if config.is_shared() && self.disk == DiskStatus::Hung {
            return VolumeStatus::Stopping;
        }
        let by_server =
            if server.takes_writes() { VolumeStatus::Writable } else { VolumeStatus::Stopping };
        let is_current = report.epoch == config.epoch;
        let by_epoch = if is_current { VolumeStatus::Writable } else { VolumeStatus::Behind };
        by_server.max(by_epoch).max(reported_status(report, limit_bytes))
    }
}

impl<'a> Builder<'a> {
    fn add(&mut self, state: &ClusterState, config: &'a VolumeConfig) {
        let members = config.members.iter();
        let members: Vec<MemberView<'_>> =
            members.map(|m| MemberView::of(m.server, config, &self.servers)).collect();
        let mut status = status_of(state, config, &members, self.limit_bytes);
        if self.is_closed_by_disk_type(config, &members) {
            status = status.max(VolumeStatus::Closed);
        }
        let is_wasteful = status == VolumeStatus::Writable && {
            let prices = self.prices.entry((config.placement, &config.disk)).or_insert_with(|| {
                Prices::of(state, self.topology, config.placement, &config.disk)
            });
            waste(members.iter().map(|member| prices.of_server(member.id))) > 0
        };
        let placed = PlacedVolume {
            epoch: config.epoch,
            status,
            holders: holders(&members),
            is_in_sync: is_in_sync(config, &members),
            is_stalled: members.iter().any(|member| member.disk > DiskStatus::Working),
            is_second_choice: status == VolumeStatus::Writable
                && (is_wasteful
                    || is_moving(state, config)
                    || is_vacuumed_or_filling(config, &members)
                    || is_too_close(config, &members, self.machines)),
        };
        let is_heard =
            |member: &MemberView<'_>| member.seen.is_some_and(|seen| seen.server.seq > 0);
        let is_unreported = !members.iter().all(is_heard);
        let with_space = writable_volume(config, &members, self.limit_bytes);
        let reports = members.iter().filter_map(|member| member.report);
        let longest = reports.max_by_key(|report| report.live_needles);
        let is_unused = match longest {
            Some(report) => report.was_never_written(),
            None => state.unmade.contains(&config.id),
        };
        self.built.repairs.add(config, longest, &self.servers);
        let seen_needles = longest.map_or((0, 0), needles_in);
        let key = (&config.collection, config.placement, config.ttl, &config.disk);
        let draft = self.layouts.entry(key).or_default();
        draft.unused += usize::from(is_unused);
        draft.is_written |= !is_unused;
        draft.has_filled_volume |=
            longest.is_some_and(|it| it.size_bytes >= nearly_full_bytes(self.limit_bytes));
        draft.unreported += usize::from(is_unreported);
        draft.returning += usize::from(is_returning(config, &members, status));
        draft.needles += seen_needles.0;
        draft.needle_bytes += seen_needles.1;
        if status == VolumeStatus::Writable
            && let Some((volume, disk)) = with_space
        {
            draft.writable.push(volume, disk);
            draft.second_choices += usize::from(placed.is_second_choice);
        }
        *self.built.status_counts.entry(status).or_default() += 1;
        self.built.volumes.insert(config.id, placed);
    }

    /// Whether a replica is on a disk of another type, so that new files would not get the type that
    /// their upload asks for. They still go there if no volume of the right type can be created.
    fn is_closed_by_disk_type(&self, config: &VolumeConfig, members: &[MemberView<'_>]) -> bool {
        members.iter().filter_map(|it| it.report).any(|report| report.disk != config.disk)
            && self.servers_by_disk.get(&config.disk) >= Some(&config.placement.copies())
    }

    fn finish(self) -> Layouts {
        let Self { mut built, layouts, limit_bytes, topology, .. } = self;
        built.unused = layouts.values().filter(|it| !it.is_written).map(|it| it.unused).sum();
        let finished = layouts.into_iter().map(|((collection, placement, ttl, disk), draft)| {
            let collection = collection.clone();
            let disk = disk.clone();
            (LayoutKey { collection, placement, ttl, disk }, draft.finish(limit_bytes))
        });
        built.layouts = finished.collect();
        built.capacity = Capacity::of(topology, &built.layouts);
        built
    }
}

impl LayoutDraft {
    fn finish(self, limit_bytes: u64) -> VolumeLayout {
        let seen = self.needle_bytes.checked_div(self.needles).unwrap_or(UNSEEN_NEEDLE_BYTES);
        let writable = self.writable.finish();
        VolumeLayout {
            remaining_bytes: writable.volumes().map(|volume| volume.remaining_bytes).sum(),
            needle_bytes: seen.min(limit_bytes / MAX_NEEDLE_SHARE).max(1),
            second_choices: self.second_choices,
            has_filled_volume: self.has_filled_volume,
            unreported: self.unreported,
            returning: self.returning,
            writable,
        }
    }
}

/// Whether a replica is due to move. New files would make its copy longer.
fn is_moving(state: &ClusterState, config: &VolumeConfig) -> bool {
    config.members.iter().any(|member| state.is_leaving(config.id, member.server))
}

/// Whether a replica is being vacuumed, so that the vacuum would have to copy new files too, or
/// uploads in progress will fill the volume.
fn is_vacuumed_or_filling(config: &VolumeConfig, members: &[MemberView<'_>]) -> bool {
    let mut servers = members.iter().filter_map(|it| Some(it.seen?.server));
    servers.any(|it| it.vacuumed.contains(&config.id) || it.filling.contains(&config.id))
}

/// Whether replicas share a rack or data center against their placement, or share one of several
/// `machines` while another has none.
fn is_too_close(config: &VolumeConfig, members: &[MemberView<'_>], machines: usize) -> bool {
    if members.len() < 2 {
        return false;
    }
    let sites: Vec<Site<'_>> = members.iter().filter_map(|it| Some(it.seen?.site)).collect();
    !Shortfall::of(config.placement, &sites, machines).is_none()
}

fn holders(members: &[MemberView<'_>]) -> Arc<[Arc<ServerLocation>]> {
    let holding = members.iter().filter(|member| member.report.is_some());
    match members {
        [MemberView { report: Some(_), seen: Some(only), .. }] => only.alone.clone(),
        _ => holding.filter_map(|member| Some(member.seen?.place.clone())).collect(),
    }
}

/// How much a volume can still take, and the disk and location of its primary. `None` unless all
/// members report it.
fn writable_volume(
    config: &VolumeConfig,
    members: &[MemberView<'_>],
    limit_bytes: u64,
) -> Option<(WritableVolume, PrimaryDisk)> {
    let first = members.first()?;
    let device = first.report?.device;
    let reports: Option<Vec<(&ServerEntry<'_>, &VolumeReport)>> =
        members.iter().map(|member| Some((member.seen?, member.report?))).collect();
    let mut remaining_bytes = u64::MAX;
    let mut size_bytes = 0;
    for (seen, report) in reports? {
        let on_disk = seen.free_bytes.get(report.disk.0.as_str()).copied().unwrap_or(0);
        remaining_bytes =
            remaining_bytes.min(limit_bytes.saturating_sub(report.size_bytes)).min(on_disk);
        size_bytes = size_bytes.max(report.size_bytes);
    }
    let until_nearly_full_bytes = nearly_full_bytes(limit_bytes).saturating_sub(size_bytes);
    let volume = WritableVolume { id: config.id, remaining_bytes, until_nearly_full_bytes };
    let primary = first.seen?;
    let server_free_bytes = primary.free_bytes.get(first.report?.disk.0.as_str()).copied();
    let disk = PrimaryDisk {
        id: DiskId { server: first.id, device },
        place: primary.place.clone(),
        server_free_bytes: server_free_bytes.unwrap_or(0),
    };
    Some((volume, disk))
}

const fn nearly_full_bytes(limit_bytes: u64) -> u64 {
    limit_bytes / 100 * NEARLY_FULL_PERCENT
}

/// The number and total size of the needles in a replica, including garbage.
fn needles_in(report: &VolumeReport) -> (u64, u64) {
    let needles = report.live_needles.saturating_add(report.garbage_needles);
    (needles, report.live_bytes.saturating_add(report.garbage_bytes))
}

/// The most severe status that the configuration or any member gives.
fn status_of(
    state: &ClusterState,
    config: &VolumeConfig,
    members: &[MemberView<'_>],
    limit_bytes: u64,
) -> VolumeStatus {
    let by_members = members.iter().map(|member| member.status(state, config, limit_bytes)).max();
    // A configuration always has a member. Without one, no server would have the volume.
    let by_members = by_members.unwrap_or(VolumeStatus::ServerGone);
    let by_config = match config.state {
        VolumeState::ReadOnly { .. } | VolumeState::Repairing { .. } => VolumeStatus::MissingCopies,
        VolumeState::Writable if config.members.len() < config.log_copies() => {
            VolumeStatus::MissingCopies
        }
        VolumeState::Writable if have_diverged(config, members) => VolumeStatus::Diverged,
        VolumeState::Writable if config.coding.is_some() => VolumeStatus::OnServer(Condition::Full),
        VolumeState::Writable if config.closed => VolumeStatus::Closed,
        VolumeState::Writable => VolumeStatus::Writable,
    };
    by_members.max(by_config)
}

/// Whether two replicas have different digests at the same log position.
fn have_diverged(config: &VolumeConfig, members: &[MemberView<'_>]) -> bool {
    let reports = || members.iter().filter_map(|member| member.report);
    let counted = || reports().filter(|report| report.epoch == config.epoch);
    let differ = |one: &VolumeReport, other: &VolumeReport| {
        one.log_end == other.log_end && one.digest != other.digest
    };
    counted().enumerate().any(|(n, one)| counted().skip(n + 1).any(|other| differ(one, other)))
}

impl RepairProgressTotals {
    fn add(
        &mut self,
        config: &VolumeConfig,
        longest: Option<&VolumeReport>,
        servers: &HashMap<ServerId, ServerEntry<'_>>,
    ) {
        let VolumeState::Repairing { target } = config.state else { return };
        let replica = servers.get(&target).and_then(|seen| seen.server.volumes.get(&config.id));
        let total_bytes = longest.map_or(0, |report| report.size_bytes);
        self.copies += 1;
        self.total_bytes += total_bytes;
        self.done_bytes += replica.map_or(0, |replica| replica.size_bytes).min(total_bytes);
    }
}

fn is_in_sync(config: &VolumeConfig, members: &[MemberView<'_>]) -> bool {
    let takes_part = |report: &VolumeReport| {
        let is_out = matches!(
            report.condition,
            Condition::Starting
                | Condition::Stuck
                | Condition::Sealed
                | Condition::Damaged
                | Condition::Failed
                | Condition::Deleted
        );
        report.epoch == config.epoch && !is_out
    };
    config.state == VolumeState::Writable
        && members.len() >= config.log_copies()
        && members.iter().all(|member| member.report.is_some_and(takes_part))
        && members.iter().all(|member| member.disk < DiskStatus::Hung)
}

/// Whether all replicas are present, and only a new epoch is missing before the volume is writable
/// again.
fn is_returning(config: &VolumeConfig, members: &[MemberView<'_>], status: VolumeStatus) -> bool {
    matches!(status, VolumeStatus::Behind | VolumeStatus::MissingCopies)
        && members.len() >= config.log_copies()
        && members.iter().all(|member| member.report.is_some())
}

fn reported_status(report: &VolumeReport, limit_bytes: u64) -> VolumeStatus {
    match report.condition {
        Condition::Writable if report.size_bytes >= limit_bytes => {
            VolumeStatus::OnServer(Condition::Full)
        }
        // For a sealed volume, the configuration gives the reason.
        Condition::Writable | Condition::Sealed => VolumeStatus::Writable,
        condition => VolumeStatus::OnServer(condition),
    }
}
