//! Tells a volume whose copy has failed from one that lacks a target. Another server would not help
//! the first if its source is at fault. Does no I/O.

use dulse_shared::{
    plural::listed,
    wire::{FindingCode, VolumeConfig},
};

use super::{Topology, VolumeServer};

/// The maximum number of sources, and of targets, in the message.
const MAX_NAMED: usize = 3;

/// Says between which servers the copying of a volume has failed, if it has. The target of a move
/// reports its failure. That of a repair only keeps an unfinished replica, which counts if a member
/// has a fault.
pub fn failed_copy(topology: &Topology, config: &VolumeConfig) -> Option<String> {
    let has_faulty_source = topology.reports_of(config).any(|(server, report)| {
        report.has_bad_needles
            || server.warnings.iter().any(|it| it.code == FindingCode::DiskWorn.as_str())
    });
    let log_end = topology.reports_of(config).map(|(_, report)| report.log_end).max()?;
    let is_unfinished = |server: &VolumeServer| {
        !config.has_member(server.id)
            && server.volumes.get(&config.id).is_some_and(|report| report.log_end < log_end)
    };
    let has_failed = |server: &&VolumeServer| {
        topology.staged.failures.contains(&(config.id, server.id))
            || (has_faulty_source && is_unfinished(server))
    };
    let targets: Vec<_> = topology.alive().filter(has_failed).map(|server| &server.url).collect();
    if targets.is_empty() {
        return None;
    }
    let sources: Vec<_> = topology.reports_of(config).map(|(server, _)| &server.url).collect();
    Some(format!(
        "copying from {} to {} has failed",
        listed(&sources, MAX_NAMED, ", "),
        listed(&targets, MAX_NAMED, ", ")
    ))
}
