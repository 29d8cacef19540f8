//! Plans what empty masters recover from the volume servers' sidecars. Does no I/O.
//!
//! The lost masters may have allocated ids that no server has stored, so allocation resumes far
//! above the highest ones found. Of several configurations of a volume, the highest epoch wins. Two
//! different ones with the same epoch cannot both have been committed, so that volume is left out.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use dulse_master_raft::cluster_state::{ClusterState, Recovery, ids_above};
use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        AbsentServer, Code, FeatureLevel, HeldVolumes, Problem, RecoveredServer, RecoveryReport,
        VolumeConfig,
    },
};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveryPlan {
    pub recovery: Recovery,
    /// The volumes that the masters do not know.
    pub volumes: Vec<Arc<VolumeConfig>>,
    /// The report for the operator.
    pub report: RecoveryReport,
}

/// Plans the recovery of masters whose state is `state`. `held` lists each volume server's address
/// and the volumes that it holds.
pub fn plan_recovery(
    state: &ClusterState,
    held: &[(String, HeldVolumes)],
) -> Result<RecoveryPlan, Problem> {
    let cluster = common_cluster(held)?;
    if state.cluster != Some(cluster) {
        refuse_beside_living_masters(held)?;
    }
    if let Some(ours) = state.cluster.filter(|ours| *ours != cluster && !state.is_unused()) {
        let message = format!(
            "cannot recover cluster {cluster}: these masters belong to cluster {ours}, which has \
             volumes; nothing was changed: set --master to masters that have no volumes"
        );
        return Err(Problem::new(Code::OtherCluster, message));
    }
    let servers = each_once(held);
    let mut left_out = Vec::new();
    let found = highest_epochs(&servers, &mut left_out);
    let absent = absent_members(&found, &servers);
    let mut known = 0;
    let mut volumes = Vec::new();
    for config in found.into_values() {
        match compare(state, &config) {
            Comparison::New => volumes.push(Arc::new(config)),
            Comparison::Known => known += 1,
            Comparison::LeftOut(why) => left_out.push(format!("volume {}: {why}", config.id)),
        }
    }
    let recovery = recovery(state, cluster, &servers, !volumes.is_empty());
    let report = RecoveryReport {
        cluster,
        servers: servers.iter().map(|(address, held)| recovered(address, held)).collect(),
        restored: volumes.len() as u64,
        known,
        next_key: recovery.next_key,
        next_volume_id: recovery.next_volume_id,
        absent,
        left_out,
    };
    Ok(RecoveryPlan { recovery, volumes, report })
}

/// What a recovery does with the cluster's default for `--erasure-coding`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CodingDefault {
    /// Nothing changes: the masters already know the default, or it is off.
    Settled,
    /// The default was on, and is restored because the masters do not know that.
    Restored,
    /// No server has stored the default. It is left off, because unwanted erasure coding would move
    /// all data.
    Unknown,
}

impl CodingDefault {
    /// Decides the default from the values that the servers of `cluster` have `stored`, and the
    /// highest feature `level` that they have reached.
    pub fn plan(
        state: &ClusterState,
        cluster: ClusterId,
        level: FeatureLevel,
        stored: impl Iterator<Item = Option<bool>>,
    ) -> Self {
        let is_on = state.cluster == Some(cluster) && state.codes_by_default;
        match stored.flatten().max() {
            _ if is_on || level < FeatureLevel::CHECKSUMMED_CATALOG => Self::Settled,
            Some(true) => Self::Restored,
            Some(false) => Self::Settled,
            None => Self::Unknown,
        }
    }

    pub fn notice(self) -> Option<&'static str> {
        match self {
            Self::Settled => None,
            Self::Restored => Some("the default of --erasure-coding is auto, as it was before"),
            Self::Unknown => Some(
                "no volume server has stored the default of --erasure-coding, so it is off: if \
                 full volumes were coded automatically, start the masters with --erasure-coding \
                 auto",
            ),
        }
    }
}

/// How a server's configuration of a volume relates to the masters' state.
enum Comparison {
    New,
    Known,
    LeftOut(&'static str),
}

fn compare(state: &ClusterState, held: &VolumeConfig) -> Comparison {
    let Some(known) = state.volumes.get(&held.id) else {
        let is_deleted = state.deleted.contains(held.id);
        return if is_deleted { Comparison::LeftOut("it was deleted") } else { Comparison::New };
    };
    let servers = |config: &VolumeConfig| -> BTreeSet<ServerId> {
        config.members.iter().map(|member| member.server).collect()
    };
    let kind = |config: &VolumeConfig| (config.collection.clone(), config.placement, config.ttl);
    if kind(known) != kind(held) || servers(known).is_disjoint(&servers(held)) {
        return Comparison::LeftOut(
            "the cluster has a different volume with this ID; extract this one with `dulse export`",
        );
    }
    if held.epoch > known.epoch {
        return Comparison::LeftOut(
            "the masters have an older configuration of this volume, which was kept",
        );
    }
    Comparison::Known
}

/// Decides where the allocation of volume ids and needle keys resumes. Masters that already belong
/// to the cluster know what they allocated. They skip keys only if they learn of new volumes, whose
/// keys other masters may have allocated.
fn recovery(
    state: &ClusterState,
    cluster: ClusterId,
    servers: &[(&str, &HeldVolumes)],
    has_news: bool,
) -> Recovery {
    let max_key = servers.iter().map(|(_, held)| held.max_key).max().unwrap_or(0);
    let max_id = servers.iter().map(|(_, held)| held.max_volume_id).max().unwrap_or(0);
    let is_known = state.cluster == Some(cluster);
    let Recovery { next_key: key, next_volume_id: id, .. } = ids_above(cluster, max_key, max_id);
    let is_used = is_known && (state.next_volume_id == 0 || max_id < state.next_volume_id);
    Recovery {
        cluster,
        next_key: if is_known && !has_news { state.next_key } else { key.max(state.next_key) },
        next_volume_id: if is_used { state.next_volume_id } else { id },
    }
}

/// Fails if a volume server still reports to an old master, which would keep allocating ids
/// alongside the new masters.
fn refuse_beside_living_masters(held: &[(String, HeldVolumes)]) -> Result<(), Problem> {
    let living = held.iter().find_map(|(address, held)| Some((address, held.masters.first()?)));
    living.map_or(Ok(()), |(address, master)| {
        let message = format!(
            "cannot recover the cluster: volume server {address} still reports to its master \
             {master}; nothing was changed: set --master to that master, or stop it to recover \
             onto new masters"
        );
        Err(Problem::new(Code::Conflict, message))
    })
}

fn common_cluster(held: &[(String, HeldVolumes)]) -> Result<ClusterId, Problem> {
    let mut common: Option<(&String, ClusterId)> = None;
    for (address, held) in held {
        let Some(cluster) = held.cluster else {
            let message = format!(
                "volume server {address} has never joined a cluster: remove it from --from"
            );
            return Err(Problem::new(Code::BadRequest, message));
        };
        match common {
            Some((one, cluster_of_one)) if cluster_of_one != cluster => {
                let message = format!(
                    "volume server {one} belongs to cluster {cluster_of_one}, but {address} \
                     belongs to {cluster}: list servers of only one cluster in --from"
                );
                return Err(Problem::new(Code::OtherCluster, message));
            }
            _ => common = Some((address, cluster)),
        }
    }
    common.map(|(_, cluster)| cluster).ok_or_else(|| {
        let message = "recovery requires a list of volume servers: pass --from HOST:PORT,HOST:PORT";
        Problem::new(Code::BadRequest, message)
    })
}

/// Removes duplicates from `held`, in which a server may be listed under two addresses.
fn each_once(held: &[(String, HeldVolumes)]) -> Vec<(&str, &HeldVolumes)> {
    let mut seen = BTreeSet::new();
    let first = held.iter().filter(|(_, held)| seen.insert(held.server));
    first.map(|(address, held)| (address.as_str(), held)).collect()
}

fn recovered(address: &str, held: &HeldVolumes) -> RecoveredServer {
    let volumes = held.volumes.len() as u64;
    RecoveredServer { address: address.to_owned(), server: held.server, volumes }
}

pub fn highest_epochs(
    servers: &[(&str, &HeldVolumes)],
    left_out: &mut Vec<String>,
) -> BTreeMap<VolumeId, VolumeConfig> {
    let mut found: BTreeMap<VolumeId, (&str, &VolumeConfig)> = BTreeMap::new();
    let mut disputed = BTreeMap::new();
    for (address, held) in servers {
        left_out.extend(held.left_out.iter().map(|what| format!("{address}: {what}")));
        for config in &held.volumes {
            match found.entry(config.id) {
                Entry::Vacant(entry) => {
                    entry.insert((address, config));
                }
                Entry::Occupied(mut entry) => {
                    let (other, known) = *entry.get();
                    if config.epoch > known.epoch {
                        disputed.remove(&config.id);
                        entry.insert((address, config));
                    } else if config.epoch == known.epoch && is_same_but_placement(config, known) {
                        if config.placement.copies() > known.placement.copies() {
                            entry.insert((address, config));
                        }
                    } else if config.epoch == known.epoch {
                        disputed.insert(config.id, (other, *address));
                    }
                }
            }
        }
    }
    left_out.extend(disputed.iter().map(|(id, (one, other))| {
        format!(
            "volume {id}: {one} and {other} have different volumes with this ID; move one of them \
             away, restart its server and repeat the recovery"
        )
    }));
    found.retain(|id, _| !disputed.contains_key(id));
    found.into_iter().map(|(id, (_, config))| (id, config.clone())).collect()
}

/// Whether two configurations are equal apart from their replication. It is raised without a new
/// epoch, so members may disagree on it.
fn is_same_but_placement(one: &VolumeConfig, other: &VolumeConfig) -> bool {
    VolumeConfig { placement: other.placement, ..one.clone() } == *other
}

fn absent_members(
    found: &BTreeMap<VolumeId, VolumeConfig>,
    servers: &[(&str, &HeldVolumes)],
) -> Vec<AbsentServer> {
    let asked: BTreeSet<ServerId> = servers.iter().map(|(_, held)| held.server).collect();
    let members = found.values().flat_map(|config| &config.members).map(|member| member.server);
    let absent: BTreeSet<ServerId> = members.filter(|server| !asked.contains(server)).collect();
    absent.into_iter().map(|server| AbsentServer { server, url: None }).collect()
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{Command, Deletion, Outcome};
    use dulse_shared::wire::{Epoch, Incarnation};

    use super::*;
    use crate::testing::{cluster, server, volume};

    /// The configuration of a new volume on these servers.
    fn config(id: u32, servers: &[u128]) -> VolumeConfig {
        let mut state = ClusterState { next_volume_id: id, ..ClusterState::default() };
        let members = servers.iter().map(|n| (server(*n), Incarnation(1))).collect();
        let (collection, placement, ttl, disk) = Default::default();
        let members = vec![members];
        let created =
            state.apply(&Command::CreateVolumes { collection, placement, ttl, disk, members });
        match created {
            Outcome::Volumes { mut configs } => configs.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn holds(n: u128, volumes: Vec<VolumeConfig>) -> (String, HeldVolumes) {
        let max_volume_id = volumes.iter().map(|config| config.id.as_u32()).max().unwrap_or(0);
        let held = HeldVolumes {
            server: server(n),
            cluster: Some(cluster()),
            volumes,
            max_volume_id,
            max_key: 70,
            masters: Vec::new(),
            left_out: Vec::new(),
        };
        (format!("v{n}:8080"), held)
    }

    fn plan(held: &[(String, HeldVolumes)]) -> RecoveryPlan {
        plan_recovery(&ClusterState::default(), held).unwrap()
    }

    fn ids(plan: &RecoveryPlan) -> Vec<u32> {
        plan.volumes.iter().map(|config| config.id.as_u32()).collect()
    }

    #[test]
    fn all_reported_volumes_are_recovered_and_new_ids_start_far_above_them() {
        let held =
            [holds(1, vec![config(1, &[1]), config(9, &[1])]), holds(2, vec![config(2, &[2])])];
        let plan = plan(&held);
        assert_eq!(ids(&plan), [1, 2, 9]);
        assert_eq!(plan.recovery.next_key, 70 + (1 << 32));
        assert_eq!(plan.recovery.next_volume_id, 10_009);
        let report = plan.report;
        assert_eq!((report.restored, report.known, report.servers.len()), (3, 0, 2));
        assert_eq!((report.absent, report.left_out), (Vec::new(), Vec::new()));
    }

    #[test]
    fn a_repeated_recovery_keeps_known_volumes_deletions_and_id_counters() {
        let held = [holds(1, vec![config(1, &[1]), config(2, &[1]), config(3, &[1])])];
        let mut state = ClusterState::default();
        state.apply(&Command::RecoverCluster(plan(&held[..]).recovery));
        let first = vec![config(1, &[1]).into(), config(3, &[1]).into()];
        state.apply(&Command::RecoverVolumes { cluster: cluster(), volumes: first });
        let deletion = Deletion { id: volume(3), epoch: Epoch(1) };
        state.apply(&Command::DeleteVolumes { volumes: vec![deletion] });
        let again = plan_recovery(&state, &held).unwrap();
        assert_eq!((ids(&again), again.report.known), (vec![2], 1));
        assert_eq!(again.report.left_out, ["volume 3: it was deleted"]);
        assert_eq!(again.recovery.next_volume_id, state.next_volume_id);
        let last = config(2, &[1]);
        state.apply(&Command::RecoverVolumes { cluster: cluster(), volumes: vec![last.into()] });
        let nothing_new = plan_recovery(&state, &held).unwrap();
        assert_eq!(nothing_new.recovery.next_key, state.next_key);
        state.volumes.remove(&volume(2));
        state.next_key = 71;
        state.next_volume_id = 3;
        let above = plan_recovery(&state, &held).unwrap().recovery;
        assert_eq!((above.next_key, above.next_volume_id), (70 + (1 << 32), 10_003));
    }

    #[test]
    fn the_highest_epoch_counts_and_two_volumes_of_one_number_are_left_out() {
        let later = VolumeConfig { epoch: Epoch(4), ..config(1, &[1, 2]) };
        let older = config(1, &[1, 2]);
        for held in [
            [holds(1, vec![later.clone()]), holds(2, vec![older.clone()])],
            [holds(1, vec![older]), holds(2, vec![later.clone()])],
        ] {
            assert_eq!(*plan(&held).volumes[0], later);
        }
        let held =
            [holds(1, vec![config(1, &[1]), config(5, &[1])]), holds(2, vec![config(1, &[2])])];
        let plan = plan(&held);
        assert_eq!(ids(&plan), [5]);
        assert!(
            plan.report.left_out[0].contains("v1:8080 and v2:8080"),
            "{:?}",
            plan.report.left_out
        );
        assert_eq!(plan.recovery.next_volume_id, 10_005, "its number is taken");
    }

    #[test]
    fn a_volume_that_conflicts_with_a_known_id_is_skipped_and_reported() {
        let ours = vec![config(1, &[1]), config(2, &[1])];
        let mut state = ClusterState::default();
        state.apply(&Command::RecoverCluster(plan(&[holds(1, ours.clone())]).recovery));
        let volumes = ours.into_iter().map(Arc::new).collect();
        state.apply(&Command::RecoverVolumes { cluster: cluster(), volumes });
        let later = VolumeConfig { epoch: Epoch(9), ..config(2, &[1]) };
        let held = [holds(2, vec![config(1, &[2])]), holds(1, vec![later])];
        let plan = plan_recovery(&state, &held).unwrap();
        assert_eq!((ids(&plan), plan.report.known), (Vec::new(), 0));
        assert!(plan.report.left_out[0].contains("volume 1: the cluster has a different"));
        assert!(plan.report.left_out[1].contains("volume 2: the masters have an older"));
    }

    #[test]
    fn the_coding_default_is_restored_if_any_server_has_it_and_is_never_lost_silently() {
        use CodingDefault::{Restored, Settled, Unknown};
        let founded = |cluster| ClusterState {
            cluster: Some(cluster),
            codes_by_default: true,
            ..ClusterState::default()
        };
        let empty = ClusterState::default();
        let other = founded(9.into());
        let same = founded(cluster());
        for (state, level, stored, expected) in [
            (&empty, 3, [None, Some(true)], Restored),
            (&empty, 3, [Some(false), Some(true)], Restored),
            (&other, 3, [Some(true), None], Restored),
            (&empty, 3, [Some(false), None], Settled),
            (&empty, 2, [None, None], Unknown),
            (&empty, 1, [None, None], Settled),
            (&same, 2, [None, None], Settled),
        ] {
            let level = FeatureLevel(level);
            let planned = CodingDefault::plan(state, cluster(), level, stored.into_iter());
            assert_eq!(planned, expected, "{stored:?} at level {level}");
        }
    }

    #[test]
    fn masters_that_founded_a_cluster_of_their_own_give_up_its_coding_default() {
        let mut state = ClusterState {
            cluster: Some(9.into()),
            codes_by_default: true,
            feature_level: FeatureLevel::CONVERGENCE,
            ..ClusterState::default()
        };
        let recovery = Command::RecoverCluster(plan(&[holds(1, Vec::new())]).recovery);
        state.apply(&recovery);
        assert!(!state.codes_by_default);
        state.apply(&Command::CodeByDefault);
        state.apply(&recovery);
        assert!(state.codes_by_default, "a repeated recovery changes nothing");
    }

    #[test]
    fn recovery_is_refused_while_other_masters_of_the_cluster_are_running() {
        let mut held = [holds(1, vec![config(1, &[1])])];
        held[0].1.masters.push("a:9333".to_owned());
        let mut state = ClusterState::default();
        let refused = plan_recovery(&state, &held).unwrap_err();
        assert!(refused.message.contains("a:9333"), "{refused}");
        state.cluster = Some(cluster());
        assert!(plan_recovery(&state, &held).is_ok(), "they are the ones that are asked");
    }

    #[test]
    fn an_unqueried_member_is_reported_and_a_server_with_two_addresses_counts_once() {
        let mut twice = holds(1, vec![config(1, &[1, 3])]);
        twice.0 = "elsewhere:8080".to_owned();
        let plan = plan(&[holds(1, vec![config(1, &[1, 3])]), twice]);
        let report = plan.report;
        assert_eq!(report.servers.len(), 1);
        assert_eq!(report.absent, [AbsentServer { server: server(3), url: None }]);
    }

    #[test]
    fn nothing_is_planned_where_clusters_differ() {
        let state = ClusterState::default();
        let ours = holds(1, vec![config(1, &[1])]);
        let mut other = holds(2, Vec::new());
        other.1.cluster = Some(ClusterId::from(9));
        let mut homeless = holds(3, Vec::new());
        homeless.1.cluster = None;
        let refusal = |held: &[_]| plan_recovery(&state, held).unwrap_err().message;
        assert!(refusal(&[ours.clone(), other]).contains("servers of only one cluster"));
        assert!(refusal(&[ours.clone(), homeless]).contains("has never joined a cluster"));
        assert!(refusal(&[]).starts_with("recovery requires a list of volume servers"));
        let mut used = ClusterState { cluster: Some(ClusterId::from(9)), ..state.clone() };
        assert!(
            plan_recovery(&used, std::slice::from_ref(&ours)).is_ok(),
            "nothing was made in it"
        );
        used.next_volume_id = 2;
        let refused = plan_recovery(&used, &[ours]).unwrap_err();
        assert_eq!(refused.code, Code::OtherCluster);
    }
}
