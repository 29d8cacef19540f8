//! The leader's orders that take a replica out of service, or prepare its return.

use std::{io, time::Duration};

use axum::{Json, extract::State};
use dulse_protocol::{
    heartbeat::Orders,
    json_request::JsonRequest,
    replicas::{ChosenReplica, NamedReplica, SurplusReplica},
};
use dulse_shared::{
    id::VolumeId,
    wire::{Code, Problem},
};
use tokio::time::timeout;

use super::{send::Replicator, transfer::download};
use crate::{
    engine::log::Snapshot,
    io::blocking::on_blocking_pool,
    replica::{Disposal, LogExtent},
    store::{
        Store,
        disposal::{self, Expendable},
    },
};

/// The timeout for fetching a member's description of its log, which it can give only between two
/// commits.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);

/// Compares surplus replicas with their members and removes them, in the background. Each heartbeat repeats the
/// orders that remain.
pub(crate) fn remove_surplus(replicator: &Replicator, orders: &Orders) {
    let with_tail =
        orders.surplus_replicas.iter().map(|it| (it.clone(), Expendable::UncommittedTail));
    let contained = orders.surplus_if_contained.iter().map(|it| (it.clone(), Expendable::Nothing));
    let orders: Vec<_> = with_tail.chain(contained).collect();
    if orders.is_empty() {
        return;
    }
    let Ok(turn) = replicator.removing.clone().try_lock_owned() else { return };
    let tasks = &replicator.tasks;
    let replicator = replicator.clone();
    tasks.spawn_in_background(async move {
        for (order, expendable) in
            orders.into_iter().take_while(|_| !replicator.tasks.is_stopping())
        {
            let id = order.mark.volume;
            if let Err(error) = remove_one(&replicator, order, expendable).await {
                tracing::warn!(
                    "cannot remove the surplus replica of volume {id}, will retry: {error}"
                );
            }
        }
        drop(turn);
    });
}

async fn remove_one(
    replicator: &Replicator,
    order: SurplusReplica,
    expendable: Expendable,
) -> io::Result<()> {
    let member = member_log(replicator, &order.member, order.mark.volume).await?;
    let store = replicator.store.clone();
    on_blocking_pool(move || disposal::remove_surplus(&store, &order, expendable, &member)).await
}

/// Fetches the extent of a volume's log from the server whose cluster port is `member`.
pub(crate) async fn member_log(
    replicator: &Replicator,
    member: &str,
    id: VolumeId,
) -> io::Result<LogExtent> {
    let path = format!("/replica/file?volume={id}&snapshot_only=true");
    let (snapshot, _): (Snapshot, _) =
        timeout(COMPARISON_TIMEOUT, download(replicator, member, &path)).await??;
    Ok(snapshot.log)
}

pub(super) async fn choose(
    State(replicator): State<Replicator>,
    JsonRequest(named): JsonRequest<NamedReplica>,
) -> Result<Json<ChosenReplica>, Problem> {
    act_on(replicator.store, named, disposal::choose).await
}

pub(super) async fn trash(
    State(replicator): State<Replicator>,
    JsonRequest(named): JsonRequest<NamedReplica>,
) -> Result<Json<()>, Problem> {
    act_on(replicator.store, named, disposal::trash).await
}

pub(super) async fn set_aside(
    State(replicator): State<Replicator>,
    JsonRequest(named): JsonRequest<NamedReplica>,
) -> Result<Json<()>, Problem> {
    let action = |store: &Store, named: &NamedReplica| {
        disposal::take_out(store, named.volume, Disposal::SetAside)
    };
    act_on(replicator.store, named, action).await
}

async fn act_on<T: Send + 'static>(
    store: Store,
    named: NamedReplica,
    action: fn(&Store, &NamedReplica) -> io::Result<T>,
) -> Result<Json<T>, Problem> {
    store.check_cluster(named.cluster)?;
    let result = on_blocking_pool(move || action(&store, &named)).await;
    result.map(Json).map_err(|error| Problem::new(Code::Conflict, error.to_string()))
}
