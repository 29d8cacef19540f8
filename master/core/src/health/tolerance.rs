//! How many more servers, disks, machines and masters the cluster can lose.

use dulse_shared::wire::{MasterReport, MasterRole};
use serde::{Deserialize, Serialize};

use crate::{
    cluster::boards::CodingSurvey,
    coding::{
        ClusterView, DomainKind, DomainMap, VolumeHoldings, has_unrecorded_data, may_hold_data,
    },
    topology::users_by_file_system,
};

/// How many more servers, disks or machines can fail at once while every volume stays readable.
/// Each is `None` if it is unknown, or there are no volumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Tolerance {
    pub servers: Option<usize>,
    pub(crate) disks: Option<usize>,
    pub(crate) machines: Option<usize>,
    /// How many more masters can fail while a quorum remains.
    pub masters: usize,
    pub(crate) of: Totals,
}

/// The numbers of running volume servers that are not being drained, of their disks and machines,
/// and of voting masters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) servers: usize,
    pub(crate) disks: usize,
    pub(crate) machines: usize,
    pub(crate) masters: usize,
}

impl Tolerance {
    pub(super) fn of(
        cluster_view: ClusterView<'_>,
        survey: &CodingSurvey,
        masters: &[MasterReport],
        tolerated_masters: usize,
    ) -> Self {
        let ClusterView { state, topology } = cluster_view;
        let scopes = [DomainKind::Server, DomainKind::Disk, DomainKind::Machine]
            .map(|scope| DomainMap::new(topology, scope));
        let mut least = [None; 3];
        for config in state.configs().filter(|config| may_hold_data(state, topology, config)) {
            let holdings = VolumeHoldings::of(config, topology, survey);
            for (least, domains) in least.iter_mut().zip(&scopes) {
                let tolerated = holdings.tolerates(domains).unwrap_or(0);
                *least = Some(least.map_or(tolerated, |least: usize| least.min(tolerated)));
            }
        }
        if has_unrecorded_data(state, topology) {
            least = least.map(|known| known.and(Some(0)));
        }
        let staying = || topology.alive().filter(|server| !state.leaving.contains(&server.id));
        let [servers, _, machines] =
            scopes.map(|domains| domains.count(staying().map(|server| server.id)));
        let disks = users_by_file_system(staying()).len();
        let voters = masters.iter().filter(|master| master.role != MasterRole::Learner).count();
        let of = Totals { servers, disks, machines, masters: voters };
        let [servers, disks, machines] = least;
        Self { servers, disks, machines, masters: tolerated_masters, of }
    }

    pub(super) const fn unknown(self) -> Self {
        Self { servers: None, disks: None, machines: None, ..self }
    }
}
