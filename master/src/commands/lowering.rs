//! `dulse cluster set-replication`: sets the default replication, or a collection's, and gives it to the
//! existing volumes that have at least as many replicas.
//!
//! A volume gives up one replica at a time, and only while all its replicas are intact. If one volume cannot,
//! nothing is changed.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_core::{
    cluster::Cluster,
    convergence::flags_of_others,
    placement::{allows, check_servers, has_left, is_forgotten, satisfies},
    topology::{Topology, VolumeServer, addresses::find_servers},
    volume_layout::{Layouts, VolumeStatus, former_replicas::runs_verifications},
};
use dulse_master_raft::{
    cluster_state::{ClusterState, Move, Outcome, desired::DesiredChange, lowering::Lowering},
    finding::named,
};
use dulse_shared::{
    id::{Collection, ReplicaPlacement, ServerId},
    net::{peer::PeerClient, public_url::host_of},
    plural::counted,
    wire::{Code, CodingStage, CopiesChanged, Problem, VolumeConfig, VolumeState},
};

use super::{
    replication::check_placeable,
    response::{completed, unconfirmed},
};

/// The maximum number of volumes lowered by one Raft command, which has a size limit.
const LOWERED_AT_ONCE: usize = 2_048;

pub(super) struct Request<'a> {
    /// The collection whose replication is set, or `None` to set the cluster's default.
    pub(super) collection: Option<&'a Collection>,
    pub(super) placement: ReplicaPlacement,
    pub(super) keep: Option<&'a str>,
    pub(super) is_sure: bool,
}

impl Request<'_> {
    fn covers(&self, state: &ClusterState, config: &VolumeConfig) -> bool {
        match self.collection {
            Some(collection) => config.collection == *collection,
            None => !state.placements.contains_key(&config.collection),
        }
    }
}

pub(super) async fn set_replication(
    cluster: &Cluster,
    peers: &PeerClient,
    request: Request<'_>,
) -> Result<CopiesChanged, Problem> {
    let Request { collection, placement, is_sure, .. } = request;
    let before = match collection {
        Some(collection) => cluster.placement_of(collection),
        None => {
            check_flags(cluster, peers, placement).await?;
            cluster.convergence.default_replication()
        }
    };
    check_placeable(cluster, collection, placement)?;
    let mut volumes = plan(cluster, &request)?;
    let mut summary = format!("new volumes get {}", counted(placement.copies(), "replica"));
    if !volumes.is_empty() {
        let ids = named(volumes.iter().map(|lowering| lowering.id).collect());
        summary +=
            &format!("; the spare replicas of {ids} go to the trash once the volumes are verified");
    }
    let is_lowering = !volumes.is_empty() || placement.copies() < before.copies();
    // The consent to fewer replicas is none to fewer racks.
    let may_weaken = is_sure && !is_lowering;
    let (rearranged, remark) =
        cluster.read(|state, topology| rearrange(state, topology, &request, may_weaken));
    summary += &remark;
    if !is_sure && is_lowering {
        return Ok(unconfirmed(format!(
            "replication {placement} survives fewer failures: {summary}"
        )));
    }
    volumes.extend(&rearranged);
    let skipped = commit(cluster, &request, &volumes).await?;
    if collection.is_none() && !rearranged.is_empty() && cluster.log.desired().has_inherited() {
        cluster.log.propose_desired(DesiredChange::ReleaseInherited).await?;
    }
    if skipped > 0 {
        let message = format!(
            "the replication is set, but {} changed meanwhile and kept theirs: repeat the command",
            counted(skipped, "volume")
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    Ok(completed(summary))
}

/// The volumes with equally many replicas that get the new placement, and the end of the summary. A
/// placement that separates them less needs `may_weaken`.
fn rearrange(
    state: &ClusterState,
    topology: &Topology,
    request: &Request<'_>,
    may_weaken: bool,
) -> (Vec<Lowering>, String) {
    let wanted = request.placement;
    let separation = |it: ReplicaPlacement| (it.other_data_centers(), it.other_racks());
    let differs = |config: &&VolumeConfig| {
        config.placement != wanted && config.placement.copies() == wanted.copies()
    };
    let is_changed =
        |config: &&VolumeConfig| may_weaken || separation(config.placement) < separation(wanted);
    let meant = state.configs().filter(|config| request.covers(state, config));
    let mut fits = BTreeMap::new();
    let (fitting, unfit): (Vec<_>, Vec<_>) = meant.filter(differs).partition(|config| {
        let check = || check_servers(state, topology, &config.disk, wanted).is_ok();
        *fits.entry(&config.disk).or_insert_with(check)
    });
    let (changed, kept): (Vec<_>, Vec<_>) = fitting.into_iter().partition(is_changed);
    let ids = |configs: &[&VolumeConfig]| named(configs.iter().map(|config| config.id).collect());
    let mut remark = String::new();
    if !changed.is_empty() {
        remark += &format!(
            "; the replication of {} becomes {wanted}, and replicas that are too close move in turn",
            ids(&changed)
        );
    }
    if !kept.is_empty() {
        remark +=
            &format!("; to change the replication of {} too, repeat this with --yes", ids(&kept));
    }
    if let Some(first) = unfit.first() {
        remark += &format!(
            "; the replication of {} stays, because too few servers of disk type {} are where \
             {wanted} needs them, and new uploads with that type are refused",
            ids(&unfit),
            first.disk.0
        );
    }
    let lowering =
        |config: &VolumeConfig| Lowering { id: config.id, epoch: config.epoch, spare: None };
    (changed.into_iter().map(lowering).collect(), remark)
}

/// Commits the new replication in batches. Returns the number of volumes that were skipped because
/// their epoch has changed.
async fn commit(
    cluster: &Cluster,
    request: &Request<'_>,
    volumes: &[Lowering],
) -> Result<usize, Problem> {
    let mut skipped = volumes.len();
    for batch in volumes.chunks(LOWERED_AT_ONCE).chain(volumes.is_empty().then_some(volumes)) {
        let change = DesiredChange::SetReplication {
            collection: request.collection.cloned(),
            placement: request.placement,
            volumes: batch.to_vec(),
        };
        if let Outcome::Changed { ids } = cluster.change_default(change).await? {
            skipped -= ids.len();
        }
    }
    Ok(skipped)
}

/// Fails if a master runs with a different explicit `--default-replication`, which would override
/// the new default.
async fn check_flags(
    cluster: &Cluster,
    peers: &PeerClient,
    placement: ReplicaPlacement,
) -> Result<(), Problem> {
    let own = ("the leader".to_owned(), Some(cluster.convergence.settings().default_replication));
    for (master, flags) in flags_of_others(cluster, peers).await.into_iter().chain([own]) {
        if let Some(flags) = flags.filter(|it| !it.is_implicit && it.placement != placement) {
            let message = format!(
                "{master} runs with --default-replication {}: restart every master without that flag, \
                 or with {placement}, and repeat this command",
                flags.placement
            );
            return Err(Problem::new(Code::Conflict, message));
        }
    }
    Ok(())
}

fn plan(cluster: &Cluster, request: &Request<'_>) -> Result<Vec<Lowering>, Problem> {
    cluster.rebuild_if_stale();
    let layouts = cluster.layouts();
    let keep = request.keep.map(|name| cluster.server_name(name));
    cluster.read(|state, topology| {
        // With a single replica for each volume, a returning server's old replicas could not be
        // distinguished from other volumes with the same ids.
        let mut missing =
            topology.servers().filter(|it| !it.is_alive && !has_left(state, topology, it));
        if let Some(server) = missing.next().filter(|_| request.placement.copies() == 1) {
            let message =
                format!("nothing was changed, because {} is down: start or forget it", server.url);
            return Err(Problem::new(Code::Conflict, message));
        }
        let keep = keep.map(|name| find_servers(topology, name)).transpose()?;
        let keep = keep.into_iter().flatten().map(|server| server.id).collect();
        let planner =
            Planner { state, topology, layouts: &layouts, placement: request.placement, keep };
        let is_meant = |config: &&VolumeConfig| request.covers(state, config);
        let is_above = |config: &&VolumeConfig| {
            config.placement.copies() > request.placement.copies()
                || (config.placement == request.placement && has_extra_member(state, config))
        };
        let lowering = |config: &VolumeConfig| match planner.spare_of(config) {
            Ok(spare) => Ok(Lowering { id: config.id, epoch: config.epoch, spare }),
            Err(why) => {
                let message = format!("nothing was changed, because volume {} {why}", config.id);
                Err(Problem::new(Code::Conflict, message))
            }
        };
        state.configs().filter(is_meant).filter(is_above).map(lowering).collect()
    })
}

/// Whether a volume has a member too many, which nothing removes. A repair that was planned just
/// before an earlier lowering leaves one.
fn has_extra_member(state: &ClusterState, config: &VolumeConfig) -> bool {
    config.state == VolumeState::Writable
        && config.coding.is_none()
        && config.members.len() > config.placement.copies()
        && config.members.iter().all(|member| !state.is_leaving(config.id, member.server))
}

struct Planner<'a> {
    state: &'a ClusterState,
    topology: &'a Topology,
    layouts: &'a Layouts,
    placement: ReplicaPlacement,
    keep: BTreeSet<ServerId>,
}

impl Planner<'_> {
    /// Chooses the replica that a volume gives up, or `None` if it has none too many. The error
    /// says why its replication cannot be lowered.
    fn spare_of(&self, config: &VolumeConfig) -> Result<Option<Move>, String> {
        let Self { state, topology, placement, .. } = *self;
        let busy =
            || Err("is being repaired, moved or coded: wait until that has ended".to_owned());
        if let Some(coding) = &config.coding {
            // An erasure-coded volume's replication matters only once it is decoded.
            return if coding.stage == CodingStage::Coded { Ok(None) } else { busy() };
        }
        let is_missing = |server| {
            topology.live_report(server, config.id).is_none()
                && !is_forgotten(state, topology, server)
        };
        if let Some(holder) = config.holders().find(|holder| is_missing(holder.server)) {
            let server = topology.name_of(holder.server);
            return Err(format!("lacks its replica on {server}: start or forget that server"));
        }
        if let Some(moved) = state.moves.get(&config.id) {
            if topology.server(moved.from).is_some_and(|server| server.is_alive) {
                return busy();
            }
            let server = topology.name_of(moved.from);
            return Err(format!("is being moved from {server}: start or forget that server"));
        }
        match config.members.len().saturating_sub(placement.copies()) {
            0 if matches!(config.state, VolumeState::Repairing { .. }) => busy(),
            0 => Ok(None),
            1 if !self.layouts.volumes.get(&config.id).is_some_and(|it| it.is_in_sync) => busy(),
            1 => self.choose_spare(config).map(Some),
            _ => Err(format!(
                "has {} replicas, and gives up one at a time: first set a replication with {}",
                config.members.len(),
                config.members.len() - 1
            )),
        }
    }

    fn choose_spare(&self, config: &VolumeConfig) -> Result<Move, String> {
        let is_doubtful = self.topology.reports_of(config).any(|(server, report)| {
            report.has_bad_needles || server.unreadable.contains(&config.id)
        }) || self
            .layouts
            .volumes
            .get(&config.id)
            .is_some_and(|it| it.status == VolumeStatus::Diverged);
        if is_doubtful {
            return Err("has corrupt or diverged replicas: see `dulse status`".to_owned());
        }
        let members: Vec<&VolumeServer> = self.topology.reports_of(config).map(|it| it.0).collect();
        if let Some(old) = members.iter().find(|server| !runs_verifications(server)) {
            let url = &old.url;
            return Err(format!(
                "has a replica on {url}, which cannot verify it: upgrade that server"
            ));
        }
        let candidates = members.iter().filter_map(|spare| {
            let rest: Vec<_> = members.iter().copied().filter(|it| it.id != spare.id).collect();
            let machines: BTreeSet<&str> = rest.iter().map(|it| host_of(&it.url)).collect();
            let rank = (
                !self.keep.contains(&spare.id),
                self.state.leaving.contains(&spare.id),
                machines.len(),
                allows(self.placement, &rest),
            );
            let moved = Move { from: spare.id, to: rest.first()?.id };
            satisfies(self.placement, &rest).then_some((rank, moved))
        });
        // `max_by_key` takes the last of equally ranked members, so the primary, which is first,
        // stays.
        candidates.max_by_key(|(rank, _)| *rank).map(|(_, moved)| moved).ok_or_else(|| {
            format!("has no replicas in the racks that replication {} asks for", self.placement)
        })
    }
}
