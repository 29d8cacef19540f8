//! The leader's routes for backup and restore, on the cluster port.
//!
//! A restored volume is assigned to its server before the files are sent, and admitted by that
//! server's next heartbeat. In between, it is an ordinary lost volume, so an interrupted restore
//! can simply be repeated.

use axum::{Json, Router, extract::State};
use dulse_master_core::{
    cluster::{Cluster, rollback::unknown_volumes},
    health::{backups, file_systems, mirrors},
    http::{
        cluster::{JsonBody, parsed},
        render::JsonReply,
        state::HttpState,
    },
    plan::restore::{RestorePlan, plan_restore},
};
use dulse_master_raft::cluster_state::{
    Command, Outcome, Recovery, RestoredVolume, desired::DesiredChange,
};
use dulse_shared::{
    id::VolumeId,
    net::{route::TypedRouter, routes},
    wire::{
        ClusterIntent, ClusterSettings, Code, Inventory, NextIds, Problem, RestoreTarget,
        RestoreVolume, RestoredSetting,
        status::{BackupReport, DestinationReport, FileSystem, SharedFileSystem},
    },
};

use crate::commands::restore::set_aside_unused_replicas;

pub(super) fn routes() -> Router<HttpState> {
    Router::new()
        .post(routes::BACKUP_REPORT, report_backup)
        .post(routes::BACKUP_FILE_SYSTEM, find_file_system)
        .post(routes::INTENT, intent)
        .post(routes::INVENTORY, inventory)
        .post(routes::MIRROR, report_mirror)
        .post(routes::RESERVE_IDS, reserve_ids)
        .post(routes::RESTORE_SETTINGS, restore_settings)
        .post(routes::RESTORE_VOLUME, restore_volume)
}

async fn inventory(State(http): State<HttpState>) -> JsonReply<Inventory> {
    http.cluster.log.require_leadership()?;
    let cluster = http.cluster.cluster_id()?;
    Ok(Json(http.cluster.read(|state, topology| {
        let settings = ClusterSettings {
            feature_level: state.feature_level,
            next_ids: NextIds { needle_key: state.next_key, volume_id: state.next_volume_id },
            replication: state.placements.clone(),
        };
        let created = state
            .configs()
            .filter(|config| !state.unmade.contains(&config.id) || topology.has_replica(config));
        let unknown = unknown_volumes(state, topology).into_iter().collect();
        Inventory { cluster, settings, volumes: created.map(Into::into).collect(), unknown }
    })))
}

async fn intent(
    State(http): State<HttpState>,
    body: JsonBody<Vec<VolumeId>>,
) -> JsonReply<ClusterIntent> {
    let retained = parsed(body, "list of volumes")?;
    let cluster = &*http.cluster;
    cluster.log.require_leadership()?;
    let desired = cluster.log.desired();
    let mut intent = ClusterIntent::default();
    intent.default_replication = Some(http.default_replication());
    intent.deleted = retained.into_iter().filter(|id| desired.discarded.contains(*id)).collect();
    intent.codes = cluster.log.read(|state| {
        let codes = state.configs().filter_map(|config| {
            let active = config.coding.as_deref().and_then(|coding| coding.active());
            let code = desired.wanted_codes.get(&config.id).copied().or(active.map(|it| it.code));
            Some((config.id, code.filter(|_| !state.replicated.contains(&config.id))?))
        });
        codes.collect()
    });
    Ok(Json(intent))
}

async fn restore_settings(
    State(http): State<HttpState>,
    body: JsonBody<Vec<RestoredSetting>>,
) -> JsonReply<()> {
    let settings = parsed(body, "list of settings")?;
    let cluster = &*http.cluster;
    if settings.len() > RestoredSetting::MAX_PER_REQUEST {
        let message = format!("a request can have {} settings", RestoredSetting::MAX_PER_REQUEST);
        return Err(Problem::new(Code::BadRequest, message));
    }
    cluster.log.require_leadership()?;
    let _alone = cluster.decisions.lock().await;
    cluster.change_default(DesiredChange::RestoreSettings { settings }).await?;
    Ok(Json(()))
}

async fn report_backup(
    State(http): State<HttpState>,
    body: JsonBody<BackupReport>,
) -> JsonReply<()> {
    backups::record(&http.cluster, parsed(body, "backup report")?).await.map(Json)
}

async fn find_file_system(
    State(http): State<HttpState>,
    body: JsonBody<FileSystem>,
) -> JsonReply<Option<SharedFileSystem>> {
    let file_system = parsed(body, "file system")?;
    http.cluster.log.require_leadership()?;
    Ok(Json(http.cluster.read(|_, topology| file_systems::shared_with(topology, &file_system))))
}

async fn report_mirror(
    State(http): State<HttpState>,
    body: JsonBody<DestinationReport>,
) -> JsonReply<()> {
    mirrors::record(&http.cluster, parsed(body, "mirror report")?).await.map(Json)
}

async fn reserve_ids(State(http): State<HttpState>, body: JsonBody<NextIds>) -> JsonReply<()> {
    let NextIds { needle_key, volume_id } = parsed(body, "ID reservation")?;
    http.cluster.log.require_leadership()?;
    let cluster = http.cluster.cluster_id()?;
    let recovery = Recovery { cluster, next_key: needle_key, next_volume_id: volume_id };
    http.cluster.log.propose(Command::RecoverCluster(recovery)).await?;
    http.assigner.keys.keep_above(needle_key.saturating_sub(1));
    Ok(Json(()))
}

async fn restore_volume(
    State(http): State<HttpState>,
    body: JsonBody<RestoreVolume>,
) -> JsonReply<RestoreTarget> {
    let request = parsed(body, "volume restore")?;
    let cluster = &*http.cluster;
    cluster.log.require_leadership()?;
    let _alone = cluster.decisions.lock().await;
    let wall_ms = cluster.clock.wall_ns() / 1_000_000;
    cluster.read(|state, topology| {
        if cluster.awaits_members(state, topology) {
            let message =
                "the leader has just started and is waiting for volume servers: try again";
            return Err(Problem::new(Code::NoLeader, message));
        }
        Ok(())
    })?;
    set_aside_unused_replicas(cluster, &http.peers, &request).await?;
    let plan = cluster.read(|state, topology| {
        plan_restore(state, topology, &request, wall_ms, &mut rand::rng())
    })?;
    match plan {
        RestorePlan::Present(url) => Ok(Json(RestoreTarget::Present { url })),
        RestorePlan::Assign(restored) => assign(cluster, restored).await.map(Json),
    }
}

async fn assign(cluster: &Cluster, restored: RestoredVolume) -> Result<RestoreTarget, Problem> {
    let id = restored.volume.id;
    let server = restored.member.server;
    let changed = || {
        Problem::new(
            Code::Conflict,
            format!("volume {id} changed while the restore was being prepared: try again"),
        )
    };
    let addresses = cluster.read(|_, topology| {
        topology.server(server).map(|server| (server.url.clone(), server.cluster_url.clone()))
    });
    let (url, cluster_url) = addresses.ok_or_else(changed)?;
    let outcome = cluster.log.propose(Command::RestoreVolume(restored)).await?;
    let Outcome::Volumes { mut configs } = outcome else { return Err(changed()) };
    let config = configs.pop().ok_or_else(changed)?;
    cluster.refresh();
    tracing::info!("volume {id} is being restored from a backup on {url}");
    Ok(RestoreTarget::Assigned { url, cluster_url, cluster: cluster.cluster_id()?, config })
}
