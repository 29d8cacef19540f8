//! Completes the recovery of a surviving master: polls the volume servers until all required ones
//! have responded, adopts their volume configurations, and lets the master lead. Every step is
//! idempotent, so after a restart the recovery simply begins again.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_master_core::{cluster::Cluster, topology::addresses::servers_at};
use dulse_master_raft::{
    catalog::mark_outdated,
    cluster_state::{Command, desired::DesiredChange},
    raft::Raft,
};
use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    net::{peer::PeerClient, routes, tasks::Tasks},
    wire::{Code, CopiesChanged, HeldVolumes, Incarnation, LEASE, Problem, WithSettings},
};
use futures_util::future::join_all;

use super::plan::{Adoption, ContinuationPlan, plan};
use crate::{
    commands::response::{completed, unconfirmed},
    recovery::takeover::{HELD_LIMIT, batches},
};

const ROUND_PAUSE: Duration = Duration::from_millis(500);

struct Controller {
    cluster: Arc<Cluster>,
    raft: Raft,
    peers: PeerClient,
    began: BootTime,
    /// When each server was first seen on the new timeline.
    joined: BTreeMap<ServerId, BootTime>,
}

/// Spawns the task that completes a surviving master's recovery. The task ends at once unless a
/// recovery is pending.
pub fn spawn(cluster: Arc<Cluster>, raft: Raft, peers: PeerClient, tasks: &Tasks) {
    tasks.spawn_in_background(run(cluster, raft, peers, tasks.clone()));
}

async fn run(cluster: Arc<Cluster>, raft: Raft, peers: PeerClient, tasks: Tasks) {
    let began = cluster.clock.boot();
    let mut controller = Controller { cluster, raft, peers, began, joined: BTreeMap::new() };
    while controller.cluster.log.is_recovering() && tasks.pause(ROUND_PAUSE).await {
        tokio::select! {
            () = tasks.stopped() => {}
            result = controller.round() => if let Err(problem) = result {
                tracing::warn!("cannot complete the recovery yet, will retry: {problem}");
            },
        }
    }
}

impl Controller {
    async fn round(&mut self) -> Result<(), Problem> {
        let id = self.cluster.cluster_id()?;
        let asked_at = self.cluster.clock.boot();
        let (responses, silent) = self.ask_servers().await;
        for (_, held) in &responses {
            self.joined.entry(held.server).or_insert_with(|| self.cluster.clock.boot());
        }
        let joined: Vec<_> = responses.iter().map(|(url, held)| (url.as_str(), held)).collect();
        let planned = self.cluster.log.read(|state| plan(state, id, &joined));
        let adoption = match planned {
            ContinuationPlan::Await(servers) => {
                self.report(servers);
                return Ok(());
            }
            ContinuationPlan::Adopt(adoption) => adoption,
        };
        self.report(BTreeMap::new());
        // Wait one lease period after the last server joined. By then no server holds a lease from
        // the old masters, and those masters have stopped or given the server up.
        let last_join = self.joined.values().copied().fold(self.began, BootTime::max);
        if asked_at.since(last_join) < LEASE {
            return Ok(());
        }
        match silent.into_iter().next() {
            Some(problem) => Err(problem),
            None => self.adopt(adoption).await,
        }
    }

    /// Fetches the volumes of every running server. Returns the responses of the servers that have
    /// stored the new timeline, and an error for each of the others.
    async fn ask_servers(&self) -> (Vec<(String, HeldVolumes)>, Vec<Problem>) {
        let timeline = self.cluster.log.desired().timeline;
        let servers: Vec<(String, String)> = self.cluster.read(|_, topology| {
            topology.alive().map(|it| (it.url.clone(), it.cluster_url.clone())).collect()
        });
        let asked = servers.into_iter().map(|(url, address)| async move {
            let held = self.peers.fetch(&address, routes::VOLUMES, HELD_LIMIT).await;
            let why = match held {
                Ok(WithSettings { message, timeline: stored, .. }) if stored == timeline => {
                    return Ok((url, message));
                }
                Ok(_) => "it has not stored the new timeline".to_owned(),
                Err(error) => error.to_string(),
            };
            Err(Problem::new(Code::NotReady, format!("volume server {url}: {why}")))
        });
        let mut responses = Vec::new();
        let mut silent = Vec::new();
        for response in join_all(asked).await {
            match response {
                Ok(response) => responses.push(response),
                Err(problem) => silent.push(problem),
            }
        }
        (responses, silent)
    }

    fn report(&self, servers: BTreeMap<ServerId, Incarnation>) {
        let names: Vec<String> = self
            .cluster
            .read(|_, topology| servers.keys().map(|id| topology.name_of(*id)).collect());
        let obstacle = (!names.is_empty()).then(|| {
            format!(
                "the recovery of this master waits for the volume servers {}: start them, or give up \
                 each lost one with `dulse cluster forget SERVER --yes`",
                names.join(", ")
            )
        });
        if let Some(why) = &obstacle {
            tracing::warn!("{why}");
        }
        self.raft.note_recovery_obstacle(obstacle);
        *self.cluster.awaited_servers.lock() = servers;
    }

    async fn adopt(&self, Adoption { ids, volumes, left_out }: Adoption) -> Result<(), Problem> {
        let log = &self.cluster.log;
        log.propose(Command::RecoverCluster(ids)).await?;
        for batch in batches(&volumes) {
            log.propose_desired(DesiredChange::AdoptVolumes { volumes: batch.to_vec() }).await?;
        }
        log.propose(mark_outdated()).await?;
        log.propose_desired(DesiredChange::FinishContinuation).await?;
        self.cluster.refresh();
        for what in left_out {
            tracing::warn!("a volume was not recovered: {what}");
        }
        tracing::warn!(
            "the recovery is complete, with {} volume configurations from the volume servers; if the \
             cluster serves S3, run `dulse s3 rebuild --replace` next",
            volumes.len()
        );
        Ok(())
    }
}

/// Lets a pending recovery continue without the named server. No volume is deleted, because its
/// other replicas may not be known yet.
pub(crate) async fn forget(
    cluster: &Cluster,
    named: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let awaited = cluster.awaited_servers.lock().clone();
    let found: Vec<_> = cluster.read(|_, topology| {
        let servers = servers_at(topology, named);
        let is_named =
            |id: ServerId| named.parse() == Ok(id) || servers.iter().any(|server| server.id == id);
        awaited.into_iter().filter(|(id, _)| is_named(*id)).collect()
    });
    if found.is_empty() {
        let message =
            format!("the recovery does not wait for {named}: name a server as `dulse status` does");
        return Err(Problem::new(Code::BadRequest, message));
    }
    if !is_sure {
        let summary = format!(
            "{named} may have writes that no other server has, which are lost if the recovery goes on \
             without it"
        );
        return Ok(unconfirmed(summary));
    }
    for (server, run) in found {
        cluster.log.propose(Command::ForgetServer { server, run }).await?;
    }
    Ok(completed(format!(
        "the recovery goes on without {named}; if `dulse status` then reports volumes that only this \
         server had, repeat this command to give them up"
    )))
}
