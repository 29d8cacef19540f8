//! Reports the space that erasure coding saves and the failures that it tolerates, as numbers and
//! as health findings.

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    id::VolumeId,
    wire::{
        CodedVolume, Coding, CodingFailure, CodingJobState, CodingProgress, CodingStatus,
        FindingCode, Generation, ShardState, ShardStatus, VolumeConfig,
    },
};

use super::{
    sites::Domains,
    tolerance::{DomainKind, DomainMap, VolumeHoldings, has_unrecorded_data, may_hold_data},
};
use crate::{
    cluster::{Cluster, boards::CodingSurvey},
    plan::coding::CodingView,
    topology::Topology,
};

/// The maximum number of failures that one notice quotes.
const MAX_QUOTED: usize = 3;

/// The status of erasure coding as of this master's latest poll. It ignores master failures, which
/// the health assessment adds.
pub fn coding_status(cluster: &Cluster) -> CodingStatus {
    let survey = cluster.coding.survey();
    let mut status = cluster.read(|state, topology| {
        let scope = if Domains::of(state, topology).are_machines() {
            DomainKind::Machine
        } else {
            DomainKind::Server
        };
        let domains = DomainMap::new(topology, scope);
        let mut status = CodingStatus::new(cluster.coding.settings().policy(state));
        let running = topology.alive().map(|server| server.id);
        status.failure_domains = domains.count(running.filter(|id| !state.leaving.contains(id)));
        for config in state
            .configs()
            .filter(|config| config.coding.is_some() || may_hold_data(state, topology, config))
        {
            let tolerated = VolumeHoldings::of(config, topology, &survey).tolerates(&domains);
            if let Some(volume) = coded_volume(config, topology, &survey, tolerated) {
                status.saved_bytes += saved_bytes(config, topology, &survey).unwrap_or(0);
                status.volumes.push(volume);
                status.failures.extend(failed_job(&survey.view(config)));
            }
            let tolerated = tolerated.unwrap_or(0);
            status.tolerated_failures =
                Some(status.tolerated_failures.map_or(tolerated, |least| least.min(tolerated)));
        }
        if has_unrecorded_data(state, topology) {
            status.tolerated_failures = status.tolerated_failures.and(Some(0));
        }
        status
    });
    status.coded_volumes = status.volumes.len();
    let failures = cluster.coding.failures.lock();
    let noted = failures
        .iter()
        .map(|(id, failure)| CodingFailure { volume: *id, error: failure.error.clone() });
    status.failures.extend(noted);
    status
}

/// The bytes that a coded volume saves over replication. All its shards and stubs are counted, so
/// that a lost shard does not look like a saving.
fn saved_bytes(config: &VolumeConfig, topology: &Topology, survey: &CodingSurvey) -> Option<i64> {
    let coding = config.coding.as_deref().filter(|_| config.has_stubs())?;
    let generation = coding.active()?;
    let report = topology.last_report_of(config)?;
    let mut shards = survey.view(config).facts.shards.iter();
    let (_, shard) = shards.find(|(_, shard)| shard.id.generation == generation.id)?;
    let coded_bytes = shard.size_bytes * generation.code.total_shards() as u64
        + report.size_bytes * config.log_copies() as u64;
    let replicated_bytes = report.logical_bytes() * config.placement.copies() as u64;
    Some(replicated_bytes.cast_signed() - coded_bytes.cast_signed())
}

fn coded_volume(
    config: &VolumeConfig,
    topology: &Topology,
    survey: &CodingSurvey,
    tolerated_failures: Option<usize>,
) -> Option<CodedVolume> {
    let coding = config.coding.as_deref()?;
    let view = survey.view(config);
    let shards = coding
        .active()
        .map_or_else(Vec::new, |generation| shard_states(&view, generation, topology, survey));
    let replica_bytes: u64 = topology.reports_of(config).map(|(_, report)| report.size_bytes).sum();
    let running = view.facts.jobs.iter().find_map(|(_, job)| match job.state {
        CodingJobState::Running { done_bytes, total_bytes } => {
            Some(CodingProgress { task: job.task, done_bytes, total_bytes })
        }
        _ => None,
    });
    Some(CodedVolume {
        id: config.id,
        collection: config.collection.clone(),
        stage: coding.stage,
        code: coding.generations.last()?.code,
        shards,
        log_replicas: topology.reports_of(config).count(),
        wanted_log_replicas: config.log_copies(),
        tolerated_failures,
        logical_bytes: topology.last_report_of(config).map_or(0, |report| report.logical_bytes()),
        stored_bytes: replica_bytes + survey.shard_bytes_of(config.id),
        progress: running,
    })
}

fn shard_states(
    view: &CodingView<'_>,
    generation: &Generation,
    topology: &Topology,
    survey: &CodingSurvey,
) -> Vec<ShardStatus> {
    let is_polled = survey.volumes.contains_key(&view.config.id);
    let status = |(number, holder)| {
        let is_alive = topology.server(holder).is_some_and(|server| server.is_alive);
        let state = match view.shard(generation, number).filter(|_| is_alive) {
            Some(shard) if shard.is_intact() => ShardState::Intact,
            Some(_) => ShardState::Corrupt,
            None if is_alive && is_polled && survey.responded.contains(&holder) => {
                ShardState::Missing
            }
            None => ShardState::Unreachable,
        };
        ShardStatus { server: topology.name_of(holder), state }
    };
    generation.holders.iter().copied().enumerate().map(status).collect()
}

/// The error of a failed coding job whose result the volume still needs, if there is one.
fn failed_job(view: &CodingView<'_>) -> Option<CodingFailure> {
    let active = view.config.coding.as_deref().and_then(Coding::active)?;
    let mut jobs =
        view.facts.jobs.iter().filter(|(_, job)| job.generation == active.id && !view.is_settled());
    jobs.find_map(|(_, job)| match &job.state {
        CodingJobState::Failed { error } => {
            Some(CodingFailure { volume: job.volume, error: error.clone() })
        }
        _ => None,
    })
}

pub(crate) fn findings(status: &CodingStatus) -> Vec<Finding> {
    let is_degraded =
        |volume: &&CodedVolume| volume.shards.iter().any(|shard| shard.state != ShardState::Intact);
    let (degraded, lost): (Vec<&CodedVolume>, Vec<&CodedVolume>) = status
        .volumes
        .iter()
        .filter(is_degraded)
        .partition(|volume| volume.tolerated_failures.is_some());
    let (unreported, degraded): (Vec<&CodedVolume>, Vec<&CodedVolume>) =
        degraded.into_iter().partition(|volume| {
            volume.shards.iter().all(|shard| shard.state == ShardState::Unreachable)
        });
    let names = |volumes: &[&CodedVolume]| {
        named(volumes.iter().map(|volume| volume.id).collect::<Vec<VolumeId>>())
    };
    let mut findings = Vec::new();
    if !lost.is_empty() {
        let sentence = format!(
            "too few shards or replicas of erasure-coded {} are reachable: restart the unreachable \
             servers, or give the volume up with `dulse cluster forget` and restore it from a backup",
            names(&lost)
        );
        findings.push(Finding::new(FindingCode::VolumeShardsLost, sentence));
    }
    if let Some(least) = degraded.iter().filter_map(|volume| volume.tolerated_failures).min() {
        let sentence = format!(
            "shards of erasure-coded {} are missing or corrupt (further failures tolerated: {least}); \
             restart their servers, or forget them and add a failure domain with free space; see `dulse volume shards`",
            names(&degraded)
        );
        findings.push(Finding::new(FindingCode::VolumeDegraded, sentence));
    }
    if !unreported.is_empty() {
        let sentence = format!(
            "no shard of erasure-coded {} has been reported yet: a master asks for them within seconds \
             of its start; see `dulse volume shards`",
            names(&unreported)
        );
        findings.push(Finding::new(FindingCode::VolumeDegraded, sentence).in_progress());
    }
    findings
}

/// Returns notices about what keeps volumes from being erasure-coded. None of these puts data at
/// risk.
pub(crate) fn notices(cluster: &Cluster, status: &CodingStatus) -> Vec<Finding> {
    let mut notices = Vec::new();
    let survey = cluster.coding.survey();
    let unknown: Vec<VolumeId> = cluster.log.read(|state| {
        let with_shards =
            survey.volumes.iter().filter(|(_, facts)| !facts.shards.is_empty()).map(|(id, _)| *id);
        with_shards
            .filter(|id| state.volume(*id).is_none() && !state.deleted.contains(*id))
            .collect()
    });
    if !unknown.is_empty() {
        let sentence = format!(
            "the masters do not know {}, of which there are shards: include a server with its stub in \
             `dulse cluster recover`, or save its files with `dulse export --may-lose`",
            named(unknown)
        );
        notices.push(Finding::new(FindingCode::ShardsUnknown, sentence));
    }
    if !status.failures.is_empty() {
        let quote =
            |failure: &CodingFailure| format!("volume {}: {}", failure.volume, failure.error);
        let quoted: Vec<String> = status.failures.iter().take(MAX_QUOTED).map(quote).collect();
        let sentence = format!(
            "erasure coding work has failed or cannot begin ({}), so the volumes keep their present form: \
             remove that cause, and the work is retried",
            quoted.join("; ")
        );
        notices.push(Finding::new(FindingCode::ErasureCodingFailed, sentence));
    }
    notices
}
