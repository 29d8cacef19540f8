//! Tells a volume whose copy fails or does not advance from one that lacks a target. Another server
//! would not help the first if its source is at fault. Does no I/O.

use dulse_shared::{
    id::ServerId,
    plural::listed,
    terminal::prose,
    wire::{FindingCode, VolumeConfig, bounded_sentence, pending_copies::STALL_LIMIT},
};

use super::{Topology, VolumeServer};

/// The maximum number of sources, and of targets, in the message.
const MAX_NAMED: usize = 3;
/// The number of targets that the leader gives up before a volume needs an operator.
const MAX_FAILURES: u32 = 2;
/// The number of times that a copy may lose what it had before it needs an operator. A vacuum or a
/// restart causes one.
const MAX_SETBACKS: u32 = 4;

/// Says why the copying of a volume needs an operator, if it does: it fails again and again, or does
/// not advance.
pub fn stuck_copy(topology: &Topology, config: &VolumeConfig) -> Option<String> {
    let trouble = topology.troubled_copies.get(&config.id)?;
    let outcome = if trouble.failures >= MAX_FAILURES || trouble.setbacks >= MAX_SETBACKS {
        "keeps failing".to_owned()
    } else if trouble.is_stalled {
        format!("has not advanced for {} minutes", STALL_LIMIT.as_secs() / 60)
    } else {
        return None;
    };
    Some(describe(topology, config, &Vec::from_iter(trouble.target), &outcome))
}

/// Says between which servers the copying of a volume has failed, if it has. The target of a move
/// reports its failure. That of a repair may only keep an unfinished replica, which counts if a member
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
    let trouble = topology.troubled_copies.get(&config.id).filter(|it| it.failures > 0);
    let has_failed = |server: &&VolumeServer| {
        topology.staged.failures.contains(&(config.id, server.id))
            || (is_unfinished(server)
                && (has_faulty_source || trouble.is_some_and(|it| it.target == Some(server.id))))
    };
    let targets: Vec<_> = topology.alive().filter(has_failed).map(|server| server.id).collect();
    (!targets.is_empty()).then(|| describe(topology, config, &targets, "has failed"))
}

/// Names both ends of the copy, and quotes the error of a target, or else of a source.
fn describe(
    topology: &Topology,
    config: &VolumeConfig,
    targets: &[ServerId],
    outcome: &str,
) -> String {
    let sources: Vec<ServerId> = topology.reports_of(config).map(|(server, _)| server.id).collect();
    let names = |ids: &[ServerId]| {
        listed(&Vec::from_iter(ids.iter().map(|id| topology.name_of(*id))), MAX_NAMED, ", ")
    };
    let mut text = format!("copying from {}", names(&sources));
    if !targets.is_empty() {
        text += &format!(" to {}", names(targets));
    }
    text += &format!(" {outcome}");
    let error_of = |id: &ServerId| {
        Some((*id, topology.server(*id)?.details.copy_state(config.id)?.error.as_deref()?))
    };
    let of_shards = || {
        let (server, error) = topology.troubled_copies.get(&config.id)?.shard_error.as_ref()?;
        Some((*server, error.as_str()))
    };
    if let Some((server, error)) =
        targets.iter().chain(&sources).find_map(error_of).or_else(of_shards)
    {
        text += &format!(
            ", and {} reports \"{}\"",
            topology.name_of(server),
            prose(bounded_sentence(error))
        );
    }
    text
}
