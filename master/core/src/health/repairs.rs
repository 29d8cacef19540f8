//! Says whether the repair of a volume that lacks a replica advances, and if not, what it waits for.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    duration::in_words,
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::{DiskType, FindingCode, VolumeConfig, VolumeState, pending_copies::CopyFigures},
};

use crate::{
    coding::ClusterView,
    control::replication::awaited_member,
    placement::TargetFinder,
    plan::{
        disk_types::{DiskTypes, Fallback, Patience},
        new_volumes::listed,
    },
    topology::{
        Topology,
        failed_copies::{failed_copy, stuck_copy},
        host_of,
    },
};

/// The remedy for a copy that fails or does not advance.
pub const REMOVE_CAUSE: &str = "remove the cause, which those servers' logs give";

/// How the repair of a volume stands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Repair {
    /// No server can take a replica. With a fallback, only the volume's disk type prevents that.
    NoTarget(Option<Fallback>),
    /// The copy fails or does not advance.
    Stuck,
    AwaitsMaintenance,
    /// The copy runs, or waits for its turn.
    Advancing,
}

/// Judges the repairs of one assessment.
pub(super) struct Repairs<'a> {
    cluster_view: ClusterView<'a>,
    finder: TargetFinder<'a>,
    types: DiskTypes<'a>,
    now_secs: u64,
    figures: CopyFigures,
}

impl<'a> Repairs<'a> {
    pub(super) fn new(
        cluster_view: ClusterView<'a>,
        patience: Patience,
        figures: CopyFigures,
    ) -> Self {
        let ClusterView { state, topology } = cluster_view;
        let finder = TargetFinder::new(state, topology, std::iter::empty());
        let types = DiskTypes::new(state, topology, patience);
        Self { cluster_view, finder, types, now_secs: patience.now_secs, figures }
    }

    /// Judges a volume that lacks a replica.
    pub(super) fn judge(&mut self, config: &VolumeConfig) -> Repair {
        let ClusterView { state, topology } = self.cluster_view;
        let is_copied = matches!(config.state, VolumeState::Repairing { .. });
        let repair =
            if !is_copied && awaited_member(config, state, topology, self.now_secs).is_some() {
                Repair::AwaitsMaintenance
            } else if is_copied || self.finder.has_target(config) {
                stuck_copy(topology, config).map_or(Repair::Advancing, |_| Repair::Stuck)
            } else if failed_copy(topology, config).is_some() {
                Repair::Stuck
            } else {
                match self.types.fallback(config) {
                    Some(Fallback::Now) => Repair::Advancing,
                    fallback => Repair::NoTarget(fallback),
                }
            };
        if repair != Repair::Advancing {
            self.figures = self.figures.blocked();
        }
        repair
    }

    /// The figures of all repairs. They have no time left if one of those judged so far cannot end.
    pub(super) const fn figures(&self) -> CopyFigures {
        self.figures
    }

    /// The finding for volumes whose repairs stand alike.
    pub(super) fn finding(&self, repair: Repair, ids: &[VolumeId]) -> Option<Finding> {
        let ClusterView { state, topology } = self.cluster_view;
        let configs: Vec<&VolumeConfig> = ids.iter().filter_map(|id| state.volume(*id)).collect();
        let first = *configs.first()?;
        let (remedy, commands) = match repair {
            Repair::Advancing => {
                let figures = with_figures(self.figures);
                (format!("the missing replicas are restored automatically{figures}"), Vec::new())
            }
            Repair::AwaitsMaintenance => self.maintenance(&configs),
            Repair::Stuck => {
                let cause = stuck_copy(topology, first).or_else(|| failed_copy(topology, first))?;
                (format!("{cause}, so {REMOVE_CAUSE}"), Vec::new())
            }
            Repair::NoTarget(fallback) => {
                match fallback.and_then(|fallback| self.types.remedy(first, fallback)) {
                    Some((remedy, command)) => (remedy, vec![command]),
                    None => {
                        let remedy = format!(
                            "no other server{} can take a replica where replication {} needs one, so \
                             restart or forget the missing server, delete files of other volumes, or add a \
                             volume server",
                            with_disk_type(topology, &first.disk),
                            first.placement
                        );
                        (remedy, Vec::new())
                    }
                }
            }
        };
        let verb = if ids.len() == 1 { "is" } else { "are" };
        let sentence = format!(
            "{} {verb} under-replicated and read-only, also for deletes: {remedy}",
            named(ids.to_vec())
        );
        let finding = Finding::new(FindingCode::VolumeUnderReplicated, sentence);
        let in_progress = matches!(repair, Repair::Advancing | Repair::AwaitsMaintenance);
        Some(Finding { in_progress, ..finding.with_commands(commands) })
    }

    /// Says which maintenance the repairs wait for, and gives the commands that end it.
    fn maintenance(&self, configs: &[&VolumeConfig]) -> (String, Vec<ShellCommand>) {
        let ClusterView { state, topology } = self.cluster_view;
        let awaited =
            configs.iter().filter_map(|it| awaited_member(it, state, topology, self.now_secs));
        let awaited: BTreeMap<ServerId, u64> = awaited.collect();
        let name = |id: &ServerId| {
            let url = topology.name_of(*id);
            let on_host: Vec<_> =
                topology.servers().filter(|it| host_of(&it.url) == host_of(&url)).collect();
            let is_whole_machine = on_host.len() > 1
                && on_host.iter().all(|it| !it.is_alive && state.awaited.contains_key(&it.id));
            if is_whole_machine { host_of(&url).to_owned() } else { url }
        };
        let names: BTreeSet<String> = awaited.keys().map(name).collect();
        let command = |name: &String| {
            ShellCommand::new("dulse cluster maintenance").arg(name).flag("--for 0s")
        };
        let commands: Vec<_> = names.iter().map(command).collect();
        let secs = awaited.values().max().map_or(0, |until| until.saturating_sub(self.now_secs));
        let remedy = format!(
            "the repair waits for the maintenance of {}, which ends in {}. To repair now, run `{}`",
            listed(names.into_iter().collect()),
            in_words(secs),
            commands.first().map_or("", ShellCommand::as_str)
        );
        (remedy, commands)
    }
}

/// The figures as the end of a message. Empty if no copy is known to be pending.
pub fn with_figures(figures: CopyFigures) -> String {
    if figures.copies == 0 { String::new() } else { format!("; {figures}") }
}

/// The words that name a disk type after "server". Empty if the cluster has only the usual type.
pub fn with_disk_type(topology: &Topology, disk: &DiskType) -> String {
    let mut dirs = topology.alive().flat_map(|server| &server.dirs);
    if *disk == DiskType::default() && dirs.all(|dir| dir.disk == *disk) {
        String::new()
    } else {
        format!(" with a disk of type {}", disk.0)
    }
}
