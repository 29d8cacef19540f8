//! Whether the data survives the loss of a rack, in a cluster that has several, and the command that
//! makes it so.

use std::collections::BTreeSet;

use dulse_shared::{id::ReplicaPlacement, shell::ShellCommand, wire::VolumeConfig};
use serde::{Deserialize, Serialize};

use crate::{
    cluster::{Cluster, boards::CodingSurvey},
    coding::{ClusterView, DomainKind, DomainMap, VolumeHoldings, may_hold_data},
    placement::{check_servers, takes_volumes},
};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RackLoss {
    is_survived: bool,
    /// The command that protects the first exposed volumes. `None` if their replication already asks
    /// for that, or a disk type lacks the servers.
    command: Option<ShellCommand>,
}

impl RackLoss {
    /// `None` if all servers share a rack. Do not call it inside [`Cluster::read`].
    pub(super) fn of(cluster: &Cluster, survey: &CodingSurvey) -> Option<Self> {
        cluster.read(|state, topology| {
            let racks = DomainMap::new(topology, DomainKind::Rack);
            let staying = topology.alive().filter(|server| takes_volumes(state, server));
            if racks.count(staying.map(|server| server.id)) < 2 {
                return None;
            }
            let is_exposed = |config: &&VolumeConfig| {
                may_hold_data(state, topology, config)
                    && VolumeHoldings::of(config, topology, survey).tolerates(&racks) < Some(1)
            };
            let exposed: Vec<&VolumeConfig> = state.configs().filter(is_exposed).collect();
            let cluster_view = ClusterView { state, topology };
            let mut tried = BTreeSet::new();
            let mut kinds = exposed
                .iter()
                .filter(|it| tried.insert((&it.disk, it.placement, it.coding.is_some())));
            let command = kinds.find_map(|config| command_for(cluster_view, config));
            Some(Self { is_survived: exposed.is_empty(), command })
        })
    }

    /// The sentence for the Data line.
    pub(super) fn sentence(&self) -> String {
        match &self.command {
            _ if self.is_survived => "It also survives losing any one rack.".to_owned(),
            Some(command) => format!("It does not survive losing a rack: run `{command}`."),
            None => "It does not survive losing a rack.".to_owned(),
        }
    }
}

fn command_for(
    ClusterView { state, topology }: ClusterView<'_>,
    config: &VolumeConfig,
) -> Option<ShellCommand> {
    let placement = config.placement;
    let spans_racks = placement.other_racks() + placement.other_data_centers() > 0;
    if spans_racks || placement.same_rack() == 0 {
        // The shards of a volume keep their servers.
        let decode = ShellCommand::new("dulse volume decode").arg(config.id.to_string());
        return config.coding.is_some().then_some(decode);
    }
    let staying = || topology.alive().filter(|server| takes_volumes(state, server));
    let racks: BTreeSet<_> = staying().map(|server| (&server.data_center, &server.rack)).collect();
    let centers: BTreeSet<_> = staying().map(|server| &server.data_center).collect();
    let apart = if racks.len() > centers.len() { 10 } else { 100 };
    let wanted = ReplicaPlacement::from_byte(apart + placement.same_rack() - 1);
    let has_own_setting = |config: &VolumeConfig| state.placements.contains_key(&config.collection);
    let is_covered = |other: &&VolumeConfig| {
        other.collection == config.collection
            || !(has_own_setting(config) || has_own_setting(other))
    };
    // The command also applies to the uploads of the other disk types.
    for disk in BTreeSet::from_iter(state.configs().filter(is_covered).map(|other| &other.disk)) {
        check_servers(state, topology, disk, wanted).ok()?;
    }
    Some(if has_own_setting(config) {
        ShellCommand::new("dulse collection replication")
            .arg(config.collection.as_str())
            .arg(wanted.to_string())
            .flag("--yes")
    } else {
        ShellCommand::new("dulse cluster set-replication").arg(wanted.to_string())
    })
}
