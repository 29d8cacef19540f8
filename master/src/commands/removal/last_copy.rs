//! Protects the last copy of a volume, if it is on a server that the volume is not assigned to.

use dulse_master_core::topology::Topology;
use dulse_shared::wire::{Code, Problem, VolumeConfig};

/// Fails if deleting these volumes would destroy files that the operator has not been told of: a server moves
/// every file of a deleted volume to its trash, also those that were copied there by hand.
pub(super) fn check_no_last_copy<'a>(
    configs: impl Iterator<Item = &'a VolumeConfig>,
    topology: &Topology,
) -> Result<(), Problem> {
    for config in configs.filter(|config| topology.reports_of(config).next().is_none()) {
        let id = config.id;
        let mut reports = topology.alive().filter_map(|server| topology.live_report(server.id, id));
        if let Some((server, _)) = reports.find(|(_, report)| report.live_needles > 0) {
            let message = format!(
                "{} has an unassigned copy of volume {id}, which may be the last and would be deleted \
                 too: put it in service or discard it as `dulse status` says, or stop that server and move \
                 the volume's files to a new directory, from which `dulse export` reads them",
                server.url
            );
            return Err(Problem::new(Code::Conflict, message));
        }
    }
    Ok(())
}
