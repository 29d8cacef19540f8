//! Whether redundant volumes survive the loss of a machine, in a cluster that has several, and of
//! the racks and data centers that their replication names.

use std::collections::BTreeMap;

use dulse_master_raft::{
    cluster_state::{Move, desired::DesiredState},
    finding::{Finding, named},
};
use dulse_shared::{
    id::VolumeId,
    shell::ShellCommand,
    wire::{CodingStage, FindingCode, VolumeConfig},
};

use super::{Report, repairs::REMOVE_CAUSE};
use crate::{
    cluster::boards::CodingSurvey,
    coding::{ClusterView, DomainKind, DomainMap, VolumeHoldings},
    convergence::{CrowdedVolume, Hindrance, crowded_volumes},
    placement::machine_count,
    topology::failed_copies::stuck_copy,
    volume_layout::Layouts,
};

/// The words for one kind of failure domain that replicas share.
struct Wording {
    code: FindingCode,
    fact: &'static str,
    /// The remedy if no server can take a replica.
    without_target: &'static str,
}

const MACHINES: Wording = Wording {
    code: FindingCode::ReplicasShareMachine,
    fact: "share a machine, and would be lost with it",
    without_target: "no other machine has capacity beyond what uploads need, so start its servers, \
                     delete files, or add a volume server",
};

const RACKS: Wording = Wording {
    code: FindingCode::ReplicasMisplaced,
    fact: "share a rack or data center although their replication separates them",
    without_target: "correct the servers' --rack or --data-center, or add a volume server where \
                     the replication needs one",
};

pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
    survey: &CodingSurvey,
    layouts: &Layouts,
) {
    let (in_rack, on_machine): (Vec<_>, Vec<_>) =
        crowded_volumes(cluster_view, desired, layouts.volume_size_limit_bytes)
            .partition(|it| it.shortfall.breaks_placement());
    report_crowded(report, cluster_view, &on_machine, &MACHINES);
    report_crowded(report, cluster_view, &in_rack, &RACKS);
    examine_shards(report, cluster_view, survey);
}

fn report_crowded(
    report: &mut Report,
    ClusterView { state, topology }: ClusterView<'_>,
    volumes: &[CrowdedVolume<'_>],
    wording: &Wording,
) {
    let mut moving = Vec::new();
    let mut blocked = Vec::new();
    let mut hindered = BTreeMap::<Hindrance, Vec<(VolumeId, Move)>>::new();
    for crowded in volumes {
        let id = crowded.config.id;
        match (crowded.relief, crowded.hindrance) {
            _ if state.moves.contains_key(&id) => moving.push(id),
            (None, _) => blocked.push(id),
            (Some(_), None) => moving.push(id),
            (Some(relief), Some(why)) => hindered.entry(why).or_default().push((id, relief)),
        }
    }
    let why_stuck = |id: &VolumeId| stuck_copy(topology, state.volume(*id)?);
    let (stuck, moving): (Vec<_>, Vec<_>) = moving.iter().partition(|id| why_stuck(id).is_some());
    if let Some(cause) = stuck.first().and_then(why_stuck) {
        report.extend(wording.finding(stuck, &format!("{cause}, so {REMOVE_CAUSE}")));
    }
    let automatic = "one is moved automatically, a volume at a time, while all servers are up";
    report.extend(wording.finding(moving, automatic).map(Finding::in_progress));
    report.extend(wording.finding(blocked, wording.without_target));

    let command = |(id, Move { from, to }): &(VolumeId, Move)| {
        let [from, to] = [from, to].map(|server| topology.name_of(*server));
        move_command(*id, &from, &to)
    };
    for (hindrance, moves) in hindered {
        let Some(first) = moves.first().map(command) else { continue };
        let remedy = match hindrance {
            Hindrance::Inherited => format!(
                "an upgrade moves nothing, so run `{first}` and likewise for any others, or `dulse \
                 cluster balance` once the upgrade is finalized"
            ),
            Hindrance::UnknownLocation => format!(
                "start their servers with --rack and --data-center, or run `{first}` and likewise \
                 for any others"
            ),
        };
        let found = wording.finding(moves.iter().map(|(id, _)| *id).collect(), &remedy);
        report.extend(found.map(|found| found.with_commands(moves.iter().map(command))));
    }
}

pub(super) fn move_command(id: VolumeId, from: &str, to: &str) -> ShellCommand {
    ShellCommand::new("dulse volume move")
        .arg(id.to_string())
        .option("--from", from)
        .option("--to", to)
}

impl Wording {
    fn finding(&self, ids: Vec<VolumeId>, remedy: &str) -> Option<Finding> {
        (!ids.is_empty()).then(|| {
            Finding::new(self.code, format!("replicas of {} {}: {remedy}", named(ids), self.fact))
        })
    }
}

/// Reports the coded volumes that would be lost with one machine. A volume that was encoded across
/// one machine's disks stays there, although as replicas it would survive that machine.
fn examine_shards(report: &mut Report, cluster_view: ClusterView<'_>, survey: &CodingSurvey) {
    let ClusterView { state, topology } = cluster_view;
    if machine_count(state, topology) < 2 {
        return;
    }
    let [servers, machines] =
        [DomainKind::Server, DomainKind::Machine].map(|it| DomainMap::new(topology, it));
    let depends_on_a_machine = |config: &&VolumeConfig| {
        let is_coded = config.coding.as_deref().is_some_and(|it| it.stage == CodingStage::Coded);
        is_coded && config.placement.copies() > 1 && {
            let holdings = VolumeHoldings::of(config, topology, survey);
            holdings.tolerates(&machines) == Some(0) && holdings.tolerates(&servers) > Some(0)
        }
    };
    let ids: Vec<VolumeId> = state.configs().filter(depends_on_a_machine).map(|it| it.id).collect();
    if !ids.is_empty() {
        let commands: Vec<_> = ids
            .iter()
            .map(|id| ShellCommand::new("dulse volume decode").arg(id.to_string()))
            .collect();
        let sentence = format!(
            "too many shards of erasure-coded {} share a machine to survive its loss: turn them back \
             into replicas with `dulse volume decode ID`",
            named(ids)
        );
        report
            .add(Finding::new(FindingCode::ReplicasShareMachine, sentence).with_commands(commands));
    }
}
