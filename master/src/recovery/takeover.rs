//! Recovers the cluster state from the volume servers, after all masters have lost it.
//!
//! Any master can do a dry run. The leader of a cluster without volumes takes the lost cluster's
//! id, resumes allocation far above its ids, and commits the volumes in batches of a few hundred.
//! Nothing is ever replaced, so an interrupted recovery can be repeated.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_core::{
    assign::Assigner,
    cluster::{Cluster, upgrade::restore_level},
    plan::recovery::{CodingDefault, RecoveryPlan, plan_recovery},
};
use dulse_master_raft::{
    catalog::mark_outdated,
    cluster_state::{Command, Outcome, desired::DesiredChange},
};
use dulse_shared::{
    id::ServerId,
    net::{
        address::ServerAddress,
        feature_level::fetch_levels,
        peer::{PeerClient, PeerError},
        routes,
    },
    wire::{
        AbsentServer, Code, FeatureLevel, HeldVolumes, Problem, RecoveryOutcome, RecoveryReport,
        ServerLevels, StartRecovery, Timeline, VolumeConfig, WithSettings,
    },
};
use futures_util::future::{try_join, try_join_all};

/// The timeout for listing a server's volumes. It is long because the server reads a file for each
/// volume.
pub(crate) const HELD_LIMIT: Duration = Duration::from_secs(60);
/// The time within which every running volume server sends a heartbeat.
const REPORT_WAIT: Duration = Duration::from_millis(700);
/// The maximum bytes of volume configurations in one Raft command: half the limit for a log entry.
const MAX_BYTES_AT_ONCE: usize = 256 << 10;

/// Recovers the cluster state from the volume servers. Requires leadership, except for a dry run,
/// which only reports what would be recovered.
pub(crate) async fn recover(
    cluster: &Cluster,
    assigner: &Assigner,
    peers: &PeerClient,
    asked: &StartRecovery,
) -> Result<RecoveryOutcome, Problem> {
    if !asked.dry_run && (!cluster.log.is_elected() || cluster.log.is_recovering()) {
        return Err(cluster.log.not_leading(cluster.log.leadership().leader));
    }
    let Takeover { plan, level, coding, timeline } = plan(cluster, peers, &asked.from).await?;
    let notices = Vec::from_iter(coding.notice().map(str::to_owned));
    if asked.dry_run {
        return Ok(RecoveryOutcome::new(plan.report, notices));
    }
    // Restore the feature level first, so that the recovered cluster is never at a lower one.
    restore_level(cluster, peers, level).await?;
    // Block admissions, or foreign volumes could take the ids of those being recovered.
    let _admissions = cluster.admissions.write().await;
    if timeline > cluster.log.desired().timeline {
        // Take the cluster's id and timeline in one entry, because a master of this cluster on a
        // lower timeline would stop.
        let change = DesiredChange::RecoverOnTimeline { recovery: plan.recovery, timeline };
        cluster.log.propose_desired(change).await?;
    }
    propose(cluster, Command::RecoverCluster(plan.recovery)).await?;
    if coding == CodingDefault::Restored {
        propose(cluster, Command::CodeByDefault).await?;
    }
    // This master's key range may be from the cluster that it belonged to until now.
    let granted = cluster.log.read(|state| state.next_key);
    assigner.keys.keep_above(granted.saturating_sub(1));
    // Mark the catalog as outdated here, because volume servers of earlier releases store no
    // catalog position that would reveal it.
    let is_unknown = |config: &VolumeConfig| {
        cluster
            .log
            .read(|state| state.volume(config.id).is_none() && !state.deleted.contains(config.id))
    };
    if plan.volumes.iter().any(|config| config.collection.is_s3() && is_unknown(config)) {
        propose(cluster, mark_outdated()).await?;
    }
    let mut restored = 0;
    for batch in batches(&plan.volumes) {
        let command =
            Command::RecoverVolumes { cluster: plan.recovery.cluster, volumes: batch.to_vec() };
        restored += propose(cluster, command).await?;
    }
    cluster.refresh();
    tokio::time::sleep(REPORT_WAIT).await;
    let absent = absent(cluster, &plan.report);
    let (next_key, next_volume_id) = cluster.log.read(|s| (s.next_key, s.next_volume_id));
    let report = RecoveryReport { restored, absent, next_key, next_volume_id, ..plan.report };
    let outcome = RecoveryOutcome::new(report, notices);
    log_outcome(&outcome);
    Ok(outcome)
}

/// Lists the servers that `--from` omitted, although they are members of recovered volumes or
/// report to this master.
fn absent(cluster: &Cluster, report: &RecoveryReport) -> Vec<AbsentServer> {
    let asked: Vec<ServerId> = report.servers.iter().map(|asked| asked.server).collect();
    cluster.read(|_, topology| {
        let url = |id| topology.server(id).map(|server| server.url.clone());
        let holding = report.absent.iter().map(|absent| absent.server);
        let alive = topology.alive().map(|server| server.id).filter(|id| !asked.contains(id));
        let absent: BTreeSet<ServerId> = holding.chain(alive).collect();
        absent.into_iter().map(|server| AbsentServer { server, url: url(server) }).collect()
    })
}

fn log_outcome(RecoveryOutcome { report, notices, .. }: &RecoveryOutcome) {
    let RecoveryReport { cluster, restored, servers, next_key, next_volume_id, .. } = report;
    tracing::warn!(
        "recovered {restored} volumes of cluster {cluster} from {} volume servers; the next \
         needle key is {next_key} and the next volume ID is {next_volume_id}",
        servers.len()
    );
    for what in &report.left_out {
        tracing::warn!("a volume was not recovered: {what}");
    }
    for notice in notices {
        tracing::warn!("{notice}");
    }
}

/// The plan of a takeover: the volumes to recover, and the cluster settings to continue with.
struct Takeover {
    plan: RecoveryPlan,
    level: FeatureLevel,
    coding: CodingDefault,
    timeline: Timeline,
}

async fn plan(cluster: &Cluster, peers: &PeerClient, from: &[String]) -> Result<Takeover, Problem> {
    let held = try_join_all(from.iter().map(|address| held_by(peers, address))).await?;
    let (held, levels): (Vec<_>, Vec<_>) = held.into_iter().unzip();
    refuse_copies(from, &held)?;
    let lost_level = levels.iter().map(|levels| levels.active).max().unwrap_or_default();
    let level = lost_level.max(cluster.feature_level());
    level.admit("this master", FeatureLevel::HIGHEST)?;
    for (address, levels) in from.iter().zip(levels) {
        level.admit(format_args!("volume server {address}"), levels.supported)?;
    }
    let timeline = held.iter().map(|held| held.timeline).max().unwrap_or_default();
    let stored: Vec<Option<bool>> = held.iter().map(|held| held.codes_by_default).collect();
    let held: Vec<_> =
        from.iter().cloned().zip(held.into_iter().map(|held| held.message)).collect();
    cluster.log.read(|state| {
        let plan = plan_recovery(state, &held)?;
        let coding =
            CodingDefault::plan(state, plan.recovery.cluster, lost_level, stored.into_iter());
        Ok(Takeover { plan, level, coding, timeline })
    })
}

/// Fails if two servers run on copies of one data directory. Only the lost masters knew which copy
/// is current, and otherwise the first to report would win.
fn refuse_copies(from: &[String], held: &[WithSettings<HeldVolumes>]) -> Result<(), Problem> {
    let mut seen = BTreeMap::new();
    for (address, held) in from.iter().zip(held) {
        if let Some((other, process)) = seen.insert(held.message.server, (address, held.process))
            && process != held.process
        {
            let message = format!(
                "nothing was recovered: {other} and {address} run on copies of one data directory. \
                 Stop the one whose volume files are older, and repeat the recovery without it"
            );
            return Err(Problem::new(Code::Conflict, message));
        }
    }
    Ok(())
}

async fn held_by(
    peers: &PeerClient,
    given: &str,
) -> Result<(WithSettings<HeldVolumes>, ServerLevels), Problem> {
    let parsed = given.parse::<ServerAddress>();
    let address = parsed
        .map_err(|error| Problem::new(Code::BadRequest, format!("invalid --from: {error}")))?;
    let address = address.cluster();
    let held = peers.fetch(&address, routes::VOLUMES, HELD_LIMIT);
    try_join(held, fetch_levels(peers, &address)).await.map_err(|error: PeerError| {
        let message = format!(
            "nothing was recovered: cannot list the volumes of server {given}: {error}. Start it, \
             or omit it and repeat the recovery when it is available"
        );
        Problem::new(Code::NotReady, message)
    })
}

/// Commits a command, and returns how many volumes it added.
async fn propose(cluster: &Cluster, command: Command) -> Result<u64, Problem> {
    match cluster.log.propose(command).await? {
        Outcome::Volumes { configs } => Ok(configs.len() as u64),
        Outcome::Refused { refusal } => Err(Problem::new(Code::OtherCluster, refusal.to_string())),
        _ => Ok(0),
    }
}

/// Splits volumes so that each batch fits into one log entry.
pub(crate) fn batches(mut rest: &[Arc<VolumeConfig>]) -> Vec<&[Arc<VolumeConfig>]> {
    let mut batches = Vec::new();
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(fitting(rest).max(1));
        batches.push(batch);
        rest = later;
    }
    batches
}

/// Returns how many volumes from the start of the slice fit into one Raft command.
fn fitting(volumes: &[Arc<VolumeConfig>]) -> usize {
    let mut bytes = 0;
    let fits = |config: &&Arc<VolumeConfig>| {
        bytes += serde_json::to_vec(config).map_or(0, |json| json.len());
        bytes <= MAX_BYTES_AT_ONCE
    };
    volumes.iter().take_while(fits).count()
}
