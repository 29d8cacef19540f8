//! Checks whether uploads work, using the functions that assign fids: either a volume can be
//! picked, or one can be created.

use std::collections::{BTreeSet, HashMap, HashSet};

use dulse_master_raft::finding::Finding;
use dulse_shared::{
    id::VolumeId,
    shell::ShellCommand,
    terminal::prose,
    wire::{DiskType, FindingCode, Member, VolumeReport},
};

use super::{Report, moves::is_paused_by_move, role::AssessorRole, volumes::is_overdue};
use crate::{
    cluster::Cluster,
    coding::{ClusterView, is_membership_stable},
    convergence::{ServedLayout, plan_space, served_layouts},
    placement::{LocationFilter, can_place, capacities, place_volumes},
    plan::new_volumes::{GrowthError, GrowthRequest},
    topology::{VolumeServer, host_of},
    volume_layout::{LayoutKey, Layouts, PickConstraints, Turn, VolumeStatus},
};

/// The maximum number of layouts that one finding names.
const MAX_NAMED: usize = 5;

/// Adds the findings about refused uploads, and returns whether all `served` layouts take uploads.
pub(super) fn examine(
    report: &mut Report,
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    served: &[ServedLayout],
    vantage: &AssessorRole<'_>,
) -> bool {
    let failing = match vantage {
        AssessorRole::Leader { failing } => *failing,
        _ => &HashSet::new(),
    };
    if cluster_view.topology.alive().next().is_none() {
        return false;
    }
    let layouts = cluster.layouts();
    let location = &LocationFilter::default();
    let mut blocked: Vec<(GrowthError, Vec<&LayoutKey>)> = Vec::new();
    let mut limited = None;
    for ServedLayout { key, .. } in served {
        let growth = GrowthRequest { key, location, failing };
        let Err(error) =
            growth.plan(cluster_view.state, cluster_view.topology, |_| 1, &mut rand::rng())
        else {
            continue;
        };
        if has_volume(cluster_view, &layouts, key, failing)
            || has_moving_volume(cluster, cluster_view, &layouts, key)
        {
            limited.get_or_insert((key, error));
        } else if let Some((_, keys)) = blocked.iter_mut().find(|(known, _)| *known == error) {
            keys.push(key);
        } else {
            blocked.push((error, vec![key]));
        }
    }
    for (error, keys) in &blocked {
        let mut commands = Vec::new();
        let (code, remedy) = match error {
            GrowthError::NoServers(_) => (FindingCode::TooFewServers, error.cause()),
            GrowthError::CreationFails { .. } => (FindingCode::VolumeCreationFailed, error.cause()),
            GrowthError::UnknownSizes => (FindingCode::SizeUnknown, error.cause()),
            GrowthError::NoSpace(_) | GrowthError::NoSlots(_) => {
                (FindingCode::Full, when_full(cluster, cluster_view, keys[0], error, &mut commands))
            }
        };
        let mut finding =
            Finding::new(code, format!("uploads to {} are refused: {remedy}", described(keys)));
        finding.commands.extend(commands);
        report.add(finding);
    }
    if let Some((key, error)) = limited.filter(|_| blocked.is_empty()) {
        let sentence = format!(
            "no further volume can be created for {}, so uploads stop once the present ones are full: {}",
            described(&[key]),
            error.cause()
        );
        report.find(FindingCode::CannotGrow, sentence);
    }
    blocked.is_empty()
}

/// Whether every layout that takes uploads, or is expected to, would keep doing so after the loss
/// of any one machine.
pub(super) fn outlast_any_machine(cluster: &Cluster) -> bool {
    let served = served_layouts(cluster);
    let layouts = cluster.layouts();
    let writable = layouts.layouts.iter().filter(|(_, layout)| !layout.writable.ids().is_empty());
    let keys: HashSet<&LayoutKey> =
        writable.map(|(key, _)| key).chain(served.iter().map(|layout| &layout.key)).collect();
    cluster.read(|state, topology| {
        let machines: HashSet<&str> = topology.alive().map(|server| host_of(&server.url)).collect();
        let is_lost = |server: &VolumeServer, machine: &str| {
            host_of(&server.url) == machine || server.unreachable.is_some()
        };
        let is_on = |id: VolumeId, machine: &str| {
            let mut members = state.volume(id).into_iter().flat_map(|it| topology.reports_of(it));
            members.any(|(server, _)| is_lost(server, machine))
        };
        let mut needed = HashMap::new();
        let outlasts = |key: &LayoutKey| {
            let needed = needed.entry((key.placement, key.disk.clone())).or_insert_with(|| {
                machines_for_growth(ClusterView { state, topology }, key)
                    .unwrap_or_else(|| machines.clone())
            });
            let volumes =
                || layouts.layouts.get(key).into_iter().flat_map(|it| it.writable.volumes());
            needed.iter().all(|machine| volumes().any(|volume| !is_on(volume.id, machine)))
        };
        !machines.is_empty() && keys.into_iter().all(outlasts)
    })
}

/// The machines without which no volume of this layout could be created. `None` if none can be
/// created even now.
fn machines_for_growth<'a>(
    ClusterView { state, topology }: ClusterView<'a>,
    key: &LayoutKey,
) -> Option<HashSet<&'a str>> {
    let mut all = capacities(topology, state, &key.disk).ok()?;
    all.retain(|it| topology.server(it.server).is_some_and(|server| server.unreachable.is_none()));
    // An indispensable machine is part of every placement, so any one placement contains all
    // candidates.
    let anywhere = LocationFilter::default();
    let placed = place_volumes(key.placement, &anywhere, all.clone(), 1, &mut rand::rng()).ok()?;
    let servers = placed.iter().flatten().filter_map(|(server, _)| topology.server(*server));
    let is_needed = |machine: &&str| {
        let others: Vec<_> = all.iter().filter(|it| it.host() != *machine).cloned().collect();
        !can_place(key.placement, &others)
    };
    Some(servers.map(|server| host_of(&server.url)).filter(is_needed).collect())
}

/// Whether an assignment finds a volume now, or as soon as the servers have created it.
fn has_volume(
    cluster_view: ClusterView<'_>,
    layouts: &Layouts,
    key: &LayoutKey,
    failing: &HashSet<Member>,
) -> bool {
    let wanted = PickConstraints {
        avoid: &[],
        location: &LocationFilter::default(),
        turn: Turn(0),
        expected_bytes: &|_| 0,
    };
    let picks = layouts
        .layouts
        .get(key)
        .is_some_and(|layout| layout.writable.pick(&wanted, &mut rand::rng()).is_some());
    let mut unmade =
        cluster_view.state.unmade.iter().filter_map(|id| cluster_view.state.volume(*id));
    picks
        || unmade.any(|config| {
            key.is_of(config)
                && layouts
                    .volumes
                    .get(&config.id)
                    .is_none_or(|volume| volume.status == VolumeStatus::Creating)
                && !config.members.iter().any(|member| failing.contains(member))
        })
}

/// Whether a volume with space takes uploads again as soon as a step of its move has ended.
fn has_moving_volume(
    cluster: &Cluster,
    ClusterView { state, topology }: ClusterView<'_>,
    layouts: &Layouts,
    key: &LayoutKey,
) -> bool {
    let mut open = state.configs().filter(|it| key.is_of(it) && !it.closed && it.coding.is_none());
    open.any(|config| {
        let has_space =
            |(_, report): (_, &VolumeReport)| report.size_bytes < layouts.volume_size_limit_bytes;
        let status = layouts.volumes.get(&config.id).map(|placed| placed.status);
        status.is_some_and(|status| is_paused_by_move(state, topology, config, status))
            && topology.reports_of(config).all(has_space)
            && !is_overdue(cluster, config)
    })
}

/// The one full machine without which the other servers could take a new volume.
fn limiting_machine<'a>(
    ClusterView { state, topology }: ClusterView<'a>,
    key: &LayoutKey,
) -> Option<&'a str> {
    let all = capacities(topology, state, &key.disk).ok()?;
    let with_space: BTreeSet<&str> =
        all.iter().filter(|it| it.free_slots > 0).map(|it| it.host()).collect();
    let full: BTreeSet<&str> = topology
        .alive()
        .filter(|server| all.iter().any(|it| it.server == server.id))
        .map(|server| host_of(&server.url))
        .filter(|host| !with_space.contains(host))
        .collect();
    let host = full.first().copied().filter(|_| full.len() == 1)?;
    let mut drained = state.clone();
    let servers = topology.servers().filter(|server| host_of(&server.url) == host);
    drained.leaving.extend(servers.map(|server| server.id));
    can_place(key.placement, &capacities(topology, &drained, &key.disk).ok()?).then_some(host)
}

/// Explains why the cluster is full, and whether automatic moves will resolve it. Adds a command that
/// would to `commands`.
fn when_full(
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    key: &LayoutKey,
    error: &GrowthError,
    commands: &mut Vec<ShellCommand>,
) -> String {
    let ClusterView { state, topology } = cluster_view;
    if plan_space(cluster_view, &cluster.coding.survey(), key, 0).is_some() {
        let next = if is_membership_stable(
            cluster_view,
            cluster.coding.settings(),
            cluster.clock.boot(),
        ) {
            "data is being moved to them, and uploads then resume by themselves"
        } else {
            "data moves to them once every stopped or unreachable server is restarted or forgotten"
        };
        return format!("too few volume servers have capacity for a new volume; {next}");
    }
    if matches!(error, GrowthError::NoSlots(_)) {
        return error.cause();
    }
    if let Some(host) = limiting_machine(cluster_view, key) {
        let drain = ShellCommand::new("dulse cluster drain").arg(host);
        commands.push(drain.clone());
        return format!(
            "the machine {host} is full, and each new volume needs a replica there; add a machine or a \
             disk, or run `{drain}`, after which replicas share a machine"
        );
    }
    let capacities = capacities(topology, state, &key.disk).unwrap_or_default();
    let limit_bytes = cluster.layouts().volume_size_limit_bytes;
    let has_s3 = state.configs().any(|config| config.collection.is_s3());
    let with_space = capacities.iter().filter(|capacity| capacity.free_slots > 0).count();
    let is_uneven = capacities
        .iter()
        .any(|capacity| capacity.free_slots > 1 && capacity.new_replica_bytes / 2 > limit_bytes);
    format!(
        "the cluster is full: {with_space} of {} volume servers have capacity, and replication {} needs {} in the \
         right places; delete files{}, or add a volume server{}",
        capacities.len(),
        key.placement,
        key.placement.copies(),
        if is_uneven { ", run `dulse cluster balance`" } else { "" },
        if has_s3 { " (deleted S3 objects free their space after --s3-gc-grace)" } else { "" },
    )
}

fn described(keys: &[&LayoutKey]) -> String {
    let describe = |key: &&LayoutKey| {
        let mut text = match &key.collection {
            collection if collection.is_s3() => "S3".to_owned(),
            collection if collection.as_str().is_empty() => "the default collection".to_owned(),
            collection => format!("the collection '{}'", prose(collection)),
        };
        if !key.ttl.is_none() {
            text += &format!(" with TTL {}", key.ttl);
        }
        if key.disk != DiskType::default() {
            text += &format!(" on {} disks", key.disk.0);
        }
        text
    };
    let mut names: Vec<String> = keys.iter().take(MAX_NAMED).map(describe).collect();
    names.dedup();
    if keys.len() > MAX_NAMED {
        names.push(format!("{} more", keys.len() - MAX_NAMED));
    }
    names.join(" and ")
}
