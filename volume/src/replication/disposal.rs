//! The leader's orders that take a replica out of service, or prepare its return.

use std::{io, time::Duration};

use axum::{Json, extract::State};
use dulse_shared::{
    id::VolumeId,
    net::{heartbeat::Orders, json_request::JsonRequest},
    wire::{
        Code, Problem, VolumeScrub,
        replicas::{ChosenReplica, NamedReplica, SurplusReplica},
    },
};
use tokio::time::timeout;

use super::{
    member_scrub::{MemberScrub, MemberScrubs},
    send::Replicator,
    transfer::{self, FileQuery, download},
};
use crate::{
    engine::log::Snapshot,
    io::blocking::on_blocking_pool,
    replica::{Disposal, LogExtent},
    store::{
        Store,
        disposal::{self, Expendable, MemberState},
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
    let Ok(mut scrubs) = replicator.removing.clone().try_lock_owned() else { return };
    let is_foreign = |id| replicator.store.open_volume(id).is_some_and(|it| it.is_foreign());
    let (foreign, orders): (Vec<_>, Vec<_>) =
        with_tail.chain(contained).partition(|(order, _)| is_foreign(order.mark.volume));
    for (order, _) in foreign {
        let id = order.mark.volume;
        if scrubs.get(&id).is_none_or(|scrub| scrub.order.member != order.member) {
            scrubs.insert(id, MemberScrub::new(order));
        }
    }
    scrubs.retain(|id, _| is_foreign(*id));
    if orders.is_empty() && scrubs.is_empty() {
        return;
    }
    let tasks = &replicator.tasks;
    let replicator = replicator.clone();
    tasks.spawn_in_background(async move {
        let is_running = || !replicator.tasks.is_stopping();
        for (order, expendable) in orders.into_iter().take_while(|_| is_running()) {
            let id = order.mark.volume;
            log_failure(id, remove_one(&replicator, order, expendable, None).await);
        }
        let ids: Vec<VolumeId> = scrubs.keys().copied().collect();
        for id in ids.into_iter().take_while(|_| is_running()) {
            log_failure(id, remove_foreign(&replicator, &mut scrubs, id).await);
        }
    });
}

fn log_failure(id: VolumeId, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!("cannot remove the surplus replica of volume {id}, will retry: {error}");
    }
}

/// Advances the scrub that a foreign replica awaits, and removes the replica if it has ended.
async fn remove_foreign(
    replicator: &Replicator,
    scrubs: &mut MemberScrubs,
    id: VolumeId,
) -> io::Result<()> {
    let Some(awaited) = scrubs.get_mut(&id) else { return Ok(()) };
    match awaited.advance(&replicator.peers, &replicator.store.shared().clock).await {
        Ok(None) => Ok(()),
        Ok(scrub) => {
            remove_one(replicator, awaited.order.clone(), Expendable::Nothing, scrub).await
        }
        Err(error) => {
            if error.kind() == io::ErrorKind::NotFound {
                scrubs.remove(&id);
            }
            Err(error)
        }
    }
}

async fn remove_one(
    replicator: &Replicator,
    order: SurplusReplica,
    expendable: Expendable,
    scrub: Option<VolumeScrub>,
) -> io::Result<()> {
    let log = member_log(replicator, &order.member, order.mark.volume).await?;
    let member = MemberState { log, scrub };
    let store = replicator.store.clone();
    on_blocking_pool(move || disposal::remove_surplus(&store, &order, expendable, &member)).await
}

/// Fetches the extent of a volume's log from the server whose cluster port is `member`.
pub(crate) async fn member_log(
    replicator: &Replicator,
    member: &str,
    id: VolumeId,
) -> io::Result<LogExtent> {
    let route = transfer::ROUTE.with(&FileQuery::snapshot_of(id));
    let (snapshot, _): (Snapshot, _) =
        timeout(COMPARISON_TIMEOUT, download(replicator, member, route)).await??;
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
