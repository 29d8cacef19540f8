//! Decides which volumes are encoded automatically: coded volumes with garbage, those whose code no
//! longer matches their replication setting, full volumes, and those that were forced to a narrower
//! code.

use std::{collections::BTreeMap, time::Duration};

use dulse_master_raft::cluster_state::Recoding;
use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
    wire::{
        CodingStage, Condition, ErasureCode, ErasurePolicy, Generation, VolumeConfig, VolumeReport,
        VolumeState,
    },
};

use super::{
    begin::check_kind, cluster_view::ClusterView, recycle::recycle, sites::ShardSites,
    stalled_decoding::StalledDecoding,
};
use crate::{
    cluster::boards::{CodingBoard, CodingSettings, CodingSurvey, is_rebuilding},
    placement::is_forgotten,
    volume_layout::NEARLY_FULL_PERCENT,
};

/// The initial backoff after a failed attempt to encode a volume.
const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The number of live servers that each concurrent encoding or decoding requires. One is always
/// allowed.
const SERVERS_PER_ENCODING: usize = 4;

/// Schedules automatic erasure coding, and remembers since when each volume has been full.
#[derive(Default)]
pub(super) struct Schedule {
    full_since: BTreeMap<VolumeId, BootTime>,
}

impl Schedule {
    /// Plans the next encoding or decoding. Only one begins per round, so that each sees the space
    /// that the previous one takes.
    pub(super) fn next(
        &mut self,
        cluster_view: ClusterView<'_>,
        survey: &CodingSurvey,
        board: &CodingBoard,
        wanted: &BTreeMap<VolumeId, ErasureCode>,
        limit_bytes: u64,
        clock: &Clock,
    ) -> Option<Recoding> {
        let settings = board.settings();
        let now = clock.boot();
        self.note_full(cluster_view, settings, limit_bytes, now);
        if !may_begin_conversion(cluster_view, survey) {
            return None;
        }
        let is_backoff_over =
            |config: &VolumeConfig, pause| board.is_backoff_over(config.id, pause, now);
        let coded = survey.volumes.keys().filter_map(|id| cluster_view.state.volume(*id));
        let reencodings = coded
            .filter(|config| is_backoff_over(config, RETRY_PAUSE))
            .filter_map(|config| Some((config.id, reencoding(cluster_view, survey, config)?)));
        let may_begin = is_membership_stable(cluster_view, settings, now);
        let due = self.full_since.iter().filter(|_| may_begin).filter_map(|(id, since)| {
            let config = cluster_view.state.volume(*id)?;
            let modified_at_secs = cluster_view.topology.last_report_of(config)?.modified_at_secs;
            let unchanged = Duration::from_secs(clock.wall_secs().saturating_sub(modified_at_secs));
            // Deletes update the modification time, so the time since the volume filled counts too.
            let is_due = unchanged.max(now.since(*since)) >= settings.erasure_after;
            let pause = settings.erasure_after.clamp(Duration::from_secs(2), RETRY_PAUSE);
            (is_due && is_backoff_over(config, pause)).then_some(config)
        });
        let widest = due.clone().filter_map(|config| {
            let code = policy_code(cluster_view, settings.policy(cluster_view.state), config)?;
            Some((config.id, cluster_view.encode(config, Some(code))))
        });
        // A conversion that is under way may be about to free the space for the widest code.
        let may_narrow = settings.policy(cluster_view.state) == ErasurePolicy::Auto
            && !is_converting(cluster_view);
        let narrower =
            due.filter(|_| may_narrow).filter_map(|config| cluster_view.encode(config, None).ok());
        let widenings = wanted.iter().filter(|_| may_begin).filter_map(|(id, code)| {
            let config = cluster_view
                .state
                .volume(*id)
                .filter(|config| is_backoff_over(config, RETRY_PAUSE))?;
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
                // An unreplicated volume would grow under any code.
                ErasurePolicy::Auto => config.placement.copies() > 1,
                ErasurePolicy::Code(_) => true,
            };
            let has_filled =
                || topology.reports_of(config).any(|(_, report)| is_full(report, limit_bytes));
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

/// Whether a volume is full enough to be erasure-coded. A nearly full volume on a full disk counts
/// too: vacuums keep it just below the limit, uploads cannot fill it again, and encoding it is what
/// frees the disk.
fn is_full(report: &VolumeReport, limit_bytes: u64) -> bool {
    let is_held_back = matches!(report.condition, Condition::LowSpace | Condition::NoRoom)
        && report.size_bytes >= limit_bytes / 100 * NEARLY_FULL_PERCENT;
    report.condition == Condition::Full || is_held_back
}

/// Whether another encoding or decoding may begin now. Each takes a volume's worth of space and
/// traffic.
pub(super) fn may_begin_conversion(cluster_view: ClusterView<'_>, survey: &CodingSurvey) -> bool {
    let stages = cluster_view.state.configs().filter_map(|config| {
        let stage = config.coding.as_deref()?.stage;
        // A conversion that waits for a replica or for space must not hold up the others.
        let is_waiting = config.members.len() < config.placement.copies()
            || StalledDecoding::of(cluster_view, survey, config).is_some();
        (!is_waiting).then_some(stage)
    });
    let busy =
        stages.filter(|stage| matches!(stage, CodingStage::Encoding | CodingStage::Decoding));
    busy.count() < (cluster_view.topology.alive().count() / SERVERS_PER_ENCODING).max(1)
}

/// Whether the set of servers is stable: none has recently gone down or stalled. Otherwise a code
/// would be chosen for too few failure domains.
pub(crate) fn is_membership_stable(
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

/// The code that the policy calls for in a volume's first encoding, ignoring free space. `None` if
/// the policy leaves the volume replicated.
pub(super) fn policy_code(
    cluster_view: ClusterView<'_>,
    policy: ErasurePolicy,
    config: &VolumeConfig,
) -> Option<ErasureCode> {
    match policy {
        ErasurePolicy::Off => None,
        ErasurePolicy::Code(code) => Some(code),
        ErasurePolicy::Auto => {
            ShardSites::of(cluster_view.state, cluster_view.topology, config).widest_code()
        }
    }
}

/// Plans the return to the `code` that a volume was forced to give up, once there are enough
/// failure domains and space for it again.
fn widening(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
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
        // A volume that a vacuum has made writable again is filled first.
        None => cluster_view
            .topology
            .reports_of(config)
            .any(|(_, report)| report.condition == Condition::Full),
    };
    is_due.then(|| cluster_view.encode(config, Some(code)).ok())?
}

/// Plans a new shard generation for a coded volume that needs a vacuum, or whose code or placement
/// no longer satisfies its replication setting. `None` if none is due, and an error if it cannot
/// begin.
fn reencoding(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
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
    // A new epoch would invalidate the rebuild.
    let is_under_repair = view.facts.jobs.iter().any(|(_, job)| is_rebuilding(job));
    if is_under_repair || (!wants_vacuum && survives_racks(cluster_view, config, active)) {
        return None;
    }
    // The volume is still busy with the previous step.
    if config.state != VolumeState::Writable {
        return None;
    }
    Some(cluster_view.encode(config, Some(active.code)).or_else(|error| {
        // A vacuum falls back to another code if a holder is full, but waits for an unreachable
        // holder.
        let sites = ShardSites::of(cluster_view.state, cluster_view.topology, config);
        if wants_vacuum && sites.place(active.code, 0).is_err() {
            Err(error)
        } else {
            cluster_view.encode(config, None).map_err(|_| error)
        }
    }))
}

/// Whether `code` tolerates as many failures as the volume's replication setting, which may have
/// been raised, and that volume may be erasure-coded at all.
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
        || ShardSites::of(cluster_view.state, cluster_view.topology, config)
            .survives_racks(generation.code, holders.map(|server| &*server.rack))
}
