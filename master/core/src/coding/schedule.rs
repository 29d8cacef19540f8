//! Which volumes are encoded without an operator: coded ones with garbage, those whose code no longer matches
//! their replication setting, full ones, and those that were forced to a narrower code.

use std::{collections::BTreeMap, time::Duration};

use dulse_master_raft::cluster_state::{ClusterState, Recoding};
use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
    wire::{
        CodingStage, Condition, ErasureCode, ErasurePolicy, FeatureLevel, Generation, VolumeConfig,
        VolumeReport, VolumeState,
    },
};

use super::{
    begin::{ClusterView, check_kind},
    recycle::recycle,
    repair::is_rebuilding,
    sites::Sites,
    stalled_decoding::StalledDecoding,
};
use crate::{
    cluster::boards::{CodingBoard, CodingSettings, Survey},
    placement::is_forgotten,
    volume_layout::NEARLY_FULL_PERCENT,
};

/// How long a volume rests after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// One volume is encoded at a time for this many servers.
const SERVERS_PER_ENCODING: usize = 4;

/// What the leader remembers between two rounds.
#[derive(Default)]
pub(super) struct Schedule {
    full_since: BTreeMap<VolumeId, BootTime>,
}

impl Schedule {
    /// The next encoding or decoding. One at a time, so that each sees the space that the last one takes.
    pub(super) fn next(
        &mut self,
        cluster_view: ClusterView<'_>,
        survey: &Survey,
        board: &CodingBoard,
        wanted: &BTreeMap<VolumeId, ErasureCode>,
        limit_bytes: u64,
        clock: &Clock,
    ) -> Option<Recoding> {
        let settings = board.settings();
        let now = clock.boot();
        self.note_full(cluster_view, settings, limit_bytes, now);
        if !has_capacity(cluster_view, survey) {
            return None;
        }
        let has_rested = |config: &VolumeConfig, pause| board.has_rested(config.id, pause, now);
        let coded = survey.volumes.keys().filter_map(|id| cluster_view.state.volume(*id));
        let reencodings = coded
            .filter(|config| has_rested(config, RETRY_PAUSE))
            .filter_map(|config| Some((config.id, reencoding(cluster_view, survey, config)?)));
        let may_begin = is_complete(cluster_view, settings, now);
        let due = self.full_since.iter().filter(|_| may_begin).filter_map(|(id, since)| {
            let config = cluster_view.state.volume(*id)?;
            let modified_at_secs = cluster_view.topology.last_report_of(config)?.modified_at_secs;
            let unchanged = Duration::from_secs(clock.wall_secs().saturating_sub(modified_at_secs));
            // Deletes count as changes, but a full volume takes no uploads.
            let is_due = unchanged.max(now.since(*since)) >= settings.erasure_after;
            let pause = settings.erasure_after.clamp(Duration::from_secs(2), RETRY_PAUSE);
            (is_due && has_rested(config, pause)).then_some(config)
        });
        let widest = due.clone().filter_map(|config| {
            let code = deserved_code(cluster_view, settings.policy(cluster_view.state), config)?;
            Some((config.id, cluster_view.encode(config, Some(code))))
        });
        // A conversion that is under way may be about to free the space for the widest code.
        let may_narrow = settings.policy(cluster_view.state) == ErasurePolicy::Auto
            && !is_converting(cluster_view);
        let narrower =
            due.filter(|_| may_narrow).filter_map(|config| cluster_view.encode(config, None).ok());
        let widenings = wanted.iter().filter(|_| may_begin).filter_map(|(id, code)| {
            let config =
                cluster_view.state.volume(*id).filter(|config| has_rested(config, RETRY_PAUSE))?;
            let is_allowed = config.coding.is_some()
                || settings.policy(cluster_view.state) != ErasurePolicy::Off;
            widening(cluster_view, survey, config, *code).filter(|_| is_allowed)
        });

        let mut obstacles = Vec::new();
        let next = reencodings
            .chain(widest)
            .find_map(|(id, planned)| planned.map_err(|error| obstacles.push((id, error))).ok())
            .or_else(|| narrower.chain(widenings).next())
            .or_else(|| recycle(cluster_view, survey));
        for (id, error) in obstacles {
            board.note_obstacle(id, error, now);
        }
        next
    }

    fn note_full(
        &mut self,
        cluster_view: ClusterView<'_>,
        settings: CodingSettings,
        limit_bytes: u64,
        now: BootTime,
    ) {
        let ClusterView { state, topology } = cluster_view;
        let policy = settings.policy(state);
        let qualifies = |config: &&VolumeConfig| {
            let is_meant = match policy {
                ErasurePolicy::Off => false,
                // A single replica is smaller than any code.
                ErasurePolicy::Auto => config.placement.copies() > 1,
                ErasurePolicy::Code(_) => true,
            };
            let has_filled = || {
                topology.reports_of(config).any(|(_, report)| is_full(state, report, limit_bytes))
            };
            is_meant
                && config.coding.is_none()
                && !state.replicated.contains(&config.id)
                && check_kind(config).is_ok()
                && has_filled()
        };
        let since = |id| self.full_since.get(&id).copied().unwrap_or(now);
        self.full_since =
            state.configs().filter(qualifies).map(|config| (config.id, since(config.id))).collect();
    }
}

/// On full disks, vacuums keep volumes just below the limit, and uploads cannot take them there again. Coding
/// those is what frees the disks.
fn is_full(state: &ClusterState, report: &VolumeReport, limit_bytes: u64) -> bool {
    let is_held_back = matches!(report.condition, Condition::LowSpace | Condition::NoRoom)
        && report.size_bytes >= limit_bytes / 100 * NEARLY_FULL_PERCENT
        && state.feature_level >= FeatureLevel::CONVERGENCE;
    report.condition == Condition::Full || is_held_back
}

/// Whether another volume may be encoded or decoded. Each takes a volume's worth of space and traffic.
pub(super) fn has_capacity(cluster_view: ClusterView<'_>, survey: &Survey) -> bool {
    let stages = cluster_view.state.configs().filter_map(|config| {
        let stage = config.coding.as_deref()?.stage;
        // One that waits for a replica or for space must not hold up the others.
        let is_waiting = config.members.len() < config.placement.copies()
            || StalledDecoding::of(cluster_view, survey, config).is_some();
        (!is_waiting).then_some(stage)
    });
    let busy =
        stages.filter(|stage| matches!(stage, CodingStage::Encoding | CodingStage::Decoding));
    busy.count() < (cluster_view.topology.alive().count() / SERVERS_PER_ENCODING).max(1)
}

/// Whether no server has only just gone or stalled: the code would be chosen for too few domains.
pub(crate) fn is_complete(
    cluster_view: ClusterView<'_>,
    settings: CodingSettings,
    now: BootTime,
) -> bool {
    let ClusterView { state, topology } = cluster_view;
    topology.servers().all(|server| {
        (server.is_alive && !server.is_stalled())
            || state.leaving.contains(&server.id)
            || now.since(server.last_seen) >= settings.shard_repair_delay
            || is_forgotten(state, topology, server.id)
            || topology.alive().any(|other| other.url == server.url)
    })
}

fn is_converting(cluster_view: ClusterView<'_>) -> bool {
    let mut codings = cluster_view.state.configs().filter_map(|config| {
        config.coding.as_deref().filter(|_| config.members.len() >= config.placement.copies())
    });
    codings.any(|coding| coding.stage != CodingStage::Coded)
}

/// The code of a first encoding if space is no concern. `None` if the policy leaves the volume replicated.
pub(super) fn deserved_code(
    cluster_view: ClusterView<'_>,
    policy: ErasurePolicy,
    config: &VolumeConfig,
) -> Option<ErasureCode> {
    match policy {
        ErasurePolicy::Off => None,
        ErasurePolicy::Code(code) => Some(code),
        ErasurePolicy::Auto => {
            Sites::of(cluster_view.state, cluster_view.topology, config).widest_code()
        }
    }
}

/// The return to the code that a volume was forced to give up, once that has domains and space again.
fn widening(
    cluster_view: ClusterView<'_>,
    survey: &Survey,
    config: &VolumeConfig,
    code: ErasureCode,
) -> Option<Recoding> {
    let is_due = match config.coding.as_deref() {
        Some(coding) => {
            let is_narrower = coding.active()?.code.total_shards() < code.total_shards();
            is_narrower && coding.stage == CodingStage::Coded && survey.view(config).is_settled()
        }
        // A closed volume never fills.
        None if config.closed => true,
        // One that a vacuum has made writable again takes uploads first.
        None => cluster_view
            .topology
            .reports_of(config)
            .any(|(_, report)| report.condition == Condition::Full),
    };
    is_due.then(|| cluster_view.encode(config, Some(code)).ok())?
}

/// A new generation for a coded volume, if it needs one.
fn reencoding(
    cluster_view: ClusterView<'_>,
    survey: &Survey,
    config: &VolumeConfig,
) -> Option<Result<Recoding, String>> {
    let coding = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded)?;
    let active = coding.active()?;
    let view = survey.view(config);
    if !is_strong_enough(config, active.code) {
        return Some(
            cluster_view.encode(config, None).or_else(|_| cluster_view.decode(config, coding)),
        );
    }
    let mut replicas = view.facts.replicas.values();
    let wants_vacuum =
        replicas.any(|replica| replica.wants_vacuum && replica.base == Some(active.id));
    // Another epoch would void the rebuild.
    let is_under_repair = view.facts.jobs.iter().any(|(_, job)| is_rebuilding(job));
    if is_under_repair || (!wants_vacuum && survives_racks(cluster_view, config, active)) {
        return None;
    }
    // It is still busy with the last step.
    if config.state != VolumeState::Writable {
        return None;
    }
    Some(cluster_view.encode(config, Some(active.code)).or_else(|error| {
        // A vacuum gives up its code for a holder that is full, but waits for one that is unreachable.
        let sites = Sites::of(cluster_view.state, cluster_view.topology, config);
        if wants_vacuum && sites.place(active.code, 0).is_err() {
            Err(error)
        } else {
            cluster_view.encode(config, None).map_err(|_| error)
        }
    }))
}

/// Whether the replication setting, which may have been raised, asks for no more than the code gives.
pub(super) fn is_strong_enough(config: &VolumeConfig, code: ErasureCode) -> bool {
    code.parity_shards() + 1 >= config.placement.copies() && check_kind(config).is_ok()
}

fn survives_racks(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    generation: &Generation,
) -> bool {
    let holders =
        generation.holders.iter().filter_map(|holder| cluster_view.topology.server(*holder));
    config.placement.other_racks() == 0
        || Sites::of(cluster_view.state, cluster_view.topology, config)
            .survives_racks(generation.code, holders.map(|server| &*server.rack))
}
