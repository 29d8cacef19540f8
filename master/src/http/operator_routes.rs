//! The routes of the cluster port that serve operator commands.

use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, State},
};
use dulse_master_core::{
    cluster::{boards::Colocations, upgrade},
    coding::conversion,
    http::{
        cluster::{JsonBody, MAX_SMALL_BYTES, masters, parsed},
        render::JsonReply,
        state::{HandlerContext, HttpState},
    },
};
use dulse_shared::{
    net::{route::TypedRouter, routes},
    wire::{
        ChangeCluster, ChangeCoding, ChangeCopies, ChangeMasters, CodingStatus, CopiesChanged,
        FinalizedUpgrade, Masters, RecoveryOutcome, StartRecovery,
        status::{CommandReport, LineDelivery},
    },
};

use super::actions::{self, MAX_ACTION_BYTES};
use crate::{
    commands::{
        announcement::{self, announce_result},
        colocation::{self, COLOCATIONS, MOVE_MASTER},
        dispatch,
    },
    recovery::{continuation, takeover},
};

/// The maximum size of a command report. Its access log line has up to about 128 KiB of changes,
/// which the report's JSON escapes once more.
const MAX_REPORT_BYTES: usize = 1 << 20;

pub fn operator_routes() -> Router<HttpState> {
    let actions = Router::new().post(actions::LEADER_ROUTE, actions::act_as_leader);
    let reports = Router::new().post(routes::COMMAND_REPORT, report_command);
    Router::new()
        .post(routes::CHANGE_MASTERS, change_masters)
        .post(MOVE_MASTER, move_master)
        .get(COLOCATIONS, colocations)
        .post(routes::RECOVER, recover)
        .post(routes::CHANGE_REPLICAS, change_replicas)
        .post(routes::CHANGE_PROGRESS, progress)
        .post(routes::CHANGE_CLUSTER, change_cluster)
        .post(routes::CHANGE_CODING, change_coding)
        .post(routes::FINALIZE_UPGRADE, finalize_upgrade)
        .post(announcement::ROUTE, receive_announcement)
        .merge(super::backup::routes())
        .merge(super::restart::cluster_routes())
        .layer(DefaultBodyLimit::max(MAX_SMALL_BYTES))
        .merge(actions.layer(DefaultBodyLimit::max(MAX_ACTION_BYTES)))
        .merge(reports.layer(DefaultBodyLimit::max(MAX_REPORT_BYTES)))
}

async fn receive_announcement(
    State(state): State<HttpState>,
    body: JsonBody<String>,
) -> JsonReply<()> {
    let text: String = parsed(body, "announcement")?;
    announcement::record(&state.cluster, &text);
    Ok(Json(()))
}

async fn report_command(
    State(state): State<HttpState>,
    body: JsonBody<CommandReport>,
) -> JsonReply<LineDelivery> {
    let report = parsed(body, "command report")?;
    announcement::report_command(&state.cluster, &state.peers, report).await.map(Json)
}

async fn move_master(State(state): State<HttpState>, body: JsonBody<String>) -> JsonReply<()> {
    colocation::permit_move(&state.cluster, &parsed(body, "master move")?).await.map(Json)
}

async fn colocations(State(state): State<HttpState>) -> JsonReply<Colocations> {
    // A master that has just started may not know its colocated servers yet.
    state.cluster.cluster_id()?;
    Ok(Json(state.cluster.colocations.own.lock().clone()))
}

async fn finalize_upgrade(
    State(state): State<HttpState>,
    body: JsonBody<()>,
) -> JsonReply<FinalizedUpgrade> {
    parsed(body, "upgrade finalization")?;
    let HandlerContext { cluster, peers, .. } = &*state;
    // Check leadership first: its error has the same code as an unknown outcome, and must not be
    // announced as one.
    cluster.log.require_leadership()?;
    let result = upgrade::finalize(cluster, peers).await;
    let is_raised = |done: &FinalizedUpgrade| done.feature_level != done.previous_level;
    announce_result(cluster, peers, "finalize the upgrade", result, is_raised).await.map(Json)
}

/// Adds or removes a master, or transfers leadership. The request is not forwarded, because
/// operator commands find the leader themselves.
async fn change_masters(
    State(state): State<HttpState>,
    body: JsonBody<ChangeMasters>,
) -> JsonReply<Masters> {
    let request = parsed(body, "membership change")?;
    let removal = match &request {
        ChangeMasters::Remove(address) => Some(format!("remove master {}", address.public())),
        ChangeMasters::Add(_) | ChangeMasters::Transfer(_) => None,
    };
    let was_elected = state.cluster.log.is_elected();
    let mut result = state.cluster.log.change_masters(request).await;
    if let Some(command) = removal.filter(|_| was_elected || result.is_ok()) {
        result = announce_result(&state.cluster, &state.peers, &command, result, |_| true).await;
    }
    result?;
    Ok(masters(State(state)).await)
}

async fn change_replicas(
    State(state): State<HttpState>,
    body: JsonBody<ChangeCopies>,
) -> JsonReply<CopiesChanged> {
    let request = parsed(body, "replica change")?;
    if let ChangeCopies::Forget { server, is_sure } = &request
        && state.cluster.log.is_recovering()
    {
        let HandlerContext { cluster, peers, .. } = &*state;
        let result = continuation::forget(cluster, server, *is_sure).await;
        let command = format!("forget {server}");
        return announce_result(cluster, peers, &command, result, |it| !it.is_asked)
            .await
            .map(Json);
    }
    state.cluster.log.require_leadership()?;
    dispatch::change(&state.cluster, &state.peers, &request).await.map(Json)
}

async fn progress(
    State(state): State<HttpState>,
    body: JsonBody<ChangeCopies>,
) -> JsonReply<CopiesChanged> {
    let request = parsed(body, "progress request")?;
    state.cluster.log.require_leadership()?;
    dispatch::progress(&state.cluster, &state.peers, &request).await.map(Json)
}

async fn change_cluster(
    State(state): State<HttpState>,
    body: JsonBody<ChangeCluster>,
) -> JsonReply<CopiesChanged> {
    let request = parsed(body, "cluster change")?;
    state.cluster.log.require_leadership()?;
    dispatch::change_cluster(&state.cluster, &state.peers, &request).await.map(Json)
}

async fn change_coding(
    State(state): State<HttpState>,
    body: JsonBody<Option<ChangeCoding>>,
) -> JsonReply<CodingStatus> {
    let request = parsed(body, "erasure coding")?;
    state.cluster.log.require_leadership()?;
    if let Some(change) = request {
        conversion::change_coding(&state.cluster, change).await?;
    }
    Ok(Json(state.coding_status().await))
}

async fn recover(
    State(state): State<HttpState>,
    body: JsonBody<StartRecovery>,
) -> JsonReply<RecoveryOutcome> {
    let request: StartRecovery = parsed(body, "recovery")?;
    let HandlerContext { cluster, assigner, peers, .. } = &*state;
    let may_recover = cluster.log.is_elected() && !cluster.log.is_recovering();
    let result = takeover::recover(cluster, assigner, peers, &request).await;
    if request.dry_run || (!may_recover && result.is_err()) {
        return result.map(Json);
    }
    let command = "recover the masters' state from the volume servers";
    announce_result(cluster, peers, command, result, |_| true).await.map(Json)
}
