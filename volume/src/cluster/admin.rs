//! The volume server's cluster port: the routes that masters and operators call.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{Query, State},
    http::HeaderMap,
};
use dulse_shared::{
    net::{
        feature_level::{LEVELS, caller_level},
        json_request::JsonRequest,
        route::TypedRouter,
        routes,
    },
    wire::{
        Code, CreateVolume, FeatureLevel, HeldVolumes, Incarnation, LineageOffer, LineageReply,
        Problem, ScrubReport, ServerIdentity, ServerLevels, StartScrub, StartVacuum, VacuumReport,
        VolumeReport, WithSettings, queries::JobQuery,
    },
};

use super::{masters::Masters, second_copies};
use crate::{
    io::blocking::on_blocking_pool,
    maintenance::Maintenance,
    replication::{self, Replicator},
    store::{Store, StoreError, StoredLineage},
};

pub(crate) fn cluster_routes(
    replicator: Replicator,
    maintenance: Maintenance,
    masters: Arc<Masters>,
    incarnation: Incarnation,
) -> Router {
    let store = replicator.store.clone();
    let jobs = Router::new()
        .get(routes::SCRUB_REPORT, scrub_report)
        .post(routes::START_SCRUB, start_scrub)
        .get(routes::VACUUM_REPORT, vacuum_report)
        .post(routes::START_VACUUM, start_vacuum)
        .with_state(maintenance);
    let identity = ServerIdentity { server: store.server(), incarnation };
    let second_copy_routes = second_copies::routes(replicator.clone());
    let replication_routes = replication::routes(replicator);
    let held =
        Router::new().get(routes::VOLUMES, held_volumes).with_state((store.clone(), masters));
    Router::new()
        .get(routes::IDENTITY, async move |_: State<Store>| Json(identity))
        .get(LEVELS, levels)
        .post(routes::LINEAGE, store_lineage)
        .post(routes::CREATE_VOLUME, create_volume)
        .with_state(store)
        .merge(jobs)
        .merge(held)
        .merge(replication_routes)
        .merge(second_copy_routes)
}

async fn levels(State(store): State<Store>) -> Json<ServerLevels> {
    Json(ServerLevels { active: store.level().active(), supported: FeatureLevel::HIGHEST })
}

async fn store_lineage(
    State(store): State<Store>,
    JsonRequest(offer): JsonRequest<LineageOffer>,
) -> Result<Json<LineageReply>, Problem> {
    if (store.cluster(), store.server()) != (Some(offer.cluster), offer.server) {
        return Err(Problem::new(Code::NotReady, "the lineage is meant for another volume server"));
    }
    let reply = on_blocking_pool(move || Ok(StoredLineage::of(&store).consider(&offer))).await;
    reply.map(Json).map_err(|error| Problem::new(Code::Internal, error.to_string()))
}

async fn start_scrub(
    State(maintenance): State<Maintenance>,
    JsonRequest(request): JsonRequest<StartScrub>,
) -> Json<ScrubReport> {
    Json(maintenance.start_scrub(request.volume))
}

async fn scrub_report(
    State(maintenance): State<Maintenance>,
    Query(query): Query<JobQuery>,
) -> Json<ScrubReport> {
    Json(maintenance.scrub_report(query.volume))
}

async fn start_vacuum(
    State(maintenance): State<Maintenance>,
    JsonRequest(request): JsonRequest<StartVacuum>,
) -> Result<Json<VacuumReport>, Problem> {
    // It reads the disk to estimate the expired data.
    let report = on_blocking_pool(move || Ok(maintenance.start_vacuum(request))).await;
    report
        .map(Json)
        .map_err(|error| Problem::new(Code::Internal, format!("internal error: {error}")))
}

async fn vacuum_report(
    State(maintenance): State<Maintenance>,
    Query(query): Query<JobQuery>,
) -> Json<VacuumReport> {
    Json(maintenance.vacuum_report(query.volume))
}

/// Reads every volume's sidecar, for the recovery of the masters.
async fn held_volumes(
    State((store, masters)): State<(Store, Arc<Masters>)>,
    headers: HeaderMap,
) -> Result<Json<WithSettings<HeldVolumes>>, Problem> {
    // Refuse older masters, which would recover the cluster at their own, lower feature level.
    store.level().active().admit("the caller", caller_level(&headers))?;
    let masters = masters.reachable().iter().map(ToString::to_string).collect();
    let held = on_blocking_pool(move || {
        // Read the timeline first: the volumes are then as the old masters left them.
        let timeline = store.level().timeline();
        let coding = store.level().codes_by_default();
        let mut held = WithSettings::new(store.held_volumes(masters), coding).on(timeline);
        held.process = Some(store.shared().run);
        Ok(held)
    });
    held.await.map(Json).map_err(|error| Problem::new(Code::Internal, error.to_string()))
}

async fn create_volume(
    State(store): State<Store>,
    JsonRequest(CreateVolume { cluster, config, servers }): JsonRequest<CreateVolume>,
) -> Result<Json<VolumeReport>, Problem> {
    store.neighbours().meet(servers);
    let created = on_blocking_pool(move || Ok(store.create(cluster, config)));
    let created = created.await.map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    Ok(Json(created?.report()))
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        let code = match error {
            StoreError::NoCluster => Code::NotReady,
            StoreError::OtherCluster { .. } => Code::OtherCluster,
            StoreError::NoRoom(_) => Code::VolumeFull,
            StoreError::Exists(_) => Code::Conflict,
            StoreError::Disk(_) => Code::Internal,
        };
        Self::new(code, error.to_string())
    }
}
