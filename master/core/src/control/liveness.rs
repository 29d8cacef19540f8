//! Fast failure detection. Every volume server holds a *watch* request open at every master.
//!
//! The master responds when it has an update for the server, which then sends a heartbeat at once.
//! If the server's process dies, its connection closes and the handler is dropped. That alone
//! proves nothing, because a request can be cancelled for other reasons, so the master probes the
//! server's cluster port:
//!
//! - The connection is refused, or another run responds: the server is declared dead now.
//! - The same run responds: it is alive.
//! - Nothing responds in time: the heartbeat timeout decides, as for a machine that lost power.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    id::ServerId,
    net::{
        peer::{PeerClient, PeerError},
        routes,
        tasks::Tasks,
    },
    wire::{Code, Incarnation, Problem, ServerIdentity, Watch, WatchAnswer},
};
use tokio::{sync::Semaphore, time::Instant};

use super::heartbeat::{deleted_volumes, newer_configs};
use crate::cluster::Cluster;

/// The maximum number of open watch requests: one for each server that the topology can hold.
const MAX_WATCHES: usize = 10_000;
/// How long a watch request is held open without an update.
const HOLD: Duration = Duration::from_secs(30);
/// The timeout for probing a server. A live server responds within it, even on a busy machine.
const PROBE_LIMIT: Duration = Duration::from_millis(300);
/// The pause before an inconclusive probe is repeated. While a process dies, its port may still
/// accept a connection and then reset it.
const PROBE_PAUSE: Duration = Duration::from_millis(10);

/// The watch requests that volume servers hold open at this master. Cheap to clone.
#[derive(Clone)]
pub struct Watches {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    tasks: Tasks,
    permits: Arc<Semaphore>,
}

/// Starts a probe of a volume server if its watch request is dropped before the response.
struct WatchGuard {
    watches: Watches,
    server: ServerId,
    incarnation: Incarnation,
    has_responded: bool,
}

/// What a probe shows about one run of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Liveness {
    Alive,
    Dead,
    Unclear,
}

impl Watches {
    pub fn new(cluster: Arc<Cluster>, peers: PeerClient, tasks: Tasks) -> Self {
        Self { cluster, peers, tasks, permits: Arc::new(Semaphore::new(MAX_WATCHES)) }
    }

    /// Responds once there is an update for the server, after `HOLD`, or when this master stops.
    pub async fn hold(&self, watch: Watch) -> Result<WatchAnswer, Problem> {
        let _permit = self.permits.try_acquire().map_err(|_| {
            let message = format!(
                "cannot accept the volume server's watch connection: the limit of {MAX_WATCHES} \
                 is reached"
            );
            Problem::new(Code::Overloaded, message)
        })?;
        let Watch { server, incarnation, since } = watch;
        let mut guard =
            WatchGuard { watches: self.clone(), server, incarnation, has_responded: false };
        tokio::select! {
            () = self.await_update(server, since) => {}
            () = tokio::time::sleep(HOLD) => {}
            () = self.tasks.stopped() => {}
        }
        guard.has_responded = true;
        let version = *self.cluster.watch_layouts_index().borrow();
        Ok(WatchAnswer { version })
    }

    /// Waits until the layouts have moved on from the index `since`, and the server's next
    /// heartbeat would return new configurations or deletions.
    async fn await_update(&self, server: ServerId, since: Option<u64>) {
        let Some(since) = since else { return };
        let mut layouts_index = self.cluster.watch_layouts_index();
        loop {
            let version = *layouts_index.borrow_and_update();
            if (version != since && self.has_update(server))
                || layouts_index.changed().await.is_err()
            {
                return;
            }
        }
    }

    fn has_update(&self, server: ServerId) -> bool {
        self.cluster.read_marks(|state, topology, marks| {
            topology.server(server).is_some_and(|server| {
                let unsettled = self.cluster.unsettled(state, server);
                !newer_configs(state, server.id, &unsettled).is_empty()
                    || !deleted_volumes(state, marks, &unsettled).is_empty()
            })
        })
    }

    async fn probe(self, server: ServerId, incarnation: Incarnation) {
        let address = self.cluster.read(|_, topology| {
            let known = topology.server(server)?;
            let is_watched = known.is_alive && known.incarnation == incarnation;
            is_watched.then(|| known.cluster_url.clone())
        });
        let Some(address) = address else { return };
        let liveness =
            self.probe_until_conclusive(&address, ServerIdentity { server, incarnation }).await;
        tracing::debug!("lost the watch connection of volume server {server}: {liveness:?}");
        if liveness == Liveness::Dead {
            self.cluster.update_topology(|topology, _| {
                let change = topology.declare_dead(server, incarnation);
                ((), change)
            });
            // Rebuild whatever the budget: no more writes may be assigned to that server.
            self.cluster.rebuild_if_stale();
        }
    }

    async fn probe_until_conclusive(&self, address: &str, watched: ServerIdentity) -> Liveness {
        let until = Instant::now() + PROBE_LIMIT;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Liveness::Unclear;
            }
            let found = self.peers.fetch(address, routes::IDENTITY, left).await;
            let liveness = classify(&found, watched);
            if liveness != Liveness::Unclear {
                return liveness;
            }
            tokio::time::sleep(PROBE_PAUSE).await;
        }
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        if self.has_responded || self.watches.tasks.is_stopping() {
            return;
        }
        let probe = self.watches.clone().probe(self.server, self.incarnation);
        self.watches.tasks.spawn_in_background(probe);
    }
}

fn classify(found: &Result<ServerIdentity, PeerError>, watched: ServerIdentity) -> Liveness {
    match found {
        Ok(found) if *found == watched => Liveness::Alive,
        Ok(_) => Liveness::Dead,
        Err(error) if error.is_refused_connection() => Liveness::Dead,
        Err(_) => Liveness::Unclear,
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{Command, Deletion};
    use dulse_shared::{clock::Clock, wire::Epoch};

    use super::*;
    use crate::{
        control::heartbeat::{HeartbeatSender, receive},
        testing::{InMemoryLog, LIMIT, heartbeat, plain_layout, report, server, volume},
    };

    const RUN: Incarnation = Incarnation(1);

    fn watches() -> Watches {
        let log = Arc::new(InMemoryLog::founded(true));
        let cluster = Arc::new(Cluster::new(log, Some(LIMIT), Clock::System));
        Watches::new(cluster, PeerClient::new(None), Tasks::new())
    }

    async fn commit(watches: &Watches, command: Command) {
        watches.cluster.log.propose(command).await.unwrap();
        watches.cluster.refresh();
    }

    fn create(holder: u128) -> Command {
        let layout = plain_layout();
        Command::CreateVolumes {
            collection: layout.collection,
            placement: layout.placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(holder), RUN)]],
        }
    }

    fn is_held(watches: &Watches, since: Option<u64>) -> bool {
        let watch = Watch { server: server(1), incarnation: RUN, since };
        let mut guard = Box::pin(watches.hold(watch));
        futures_util::FutureExt::now_or_never(guard.as_mut()).is_none()
    }

    async fn delete(watches: &Watches, id: u32) {
        let volumes = vec![Deletion { id: volume(id), epoch: Epoch(1) }];
        commit(watches, Command::DeleteVolumes { volumes }).await;
    }

    #[tokio::test]
    async fn a_server_hears_of_its_own_volumes_only() {
        let watches = watches();
        commit(&watches, create(1)).await;
        commit(&watches, create(2)).await;
        let mut beat = heartbeat(1, vec![report(1)]);
        beat.cluster_url = "127.0.0.1:9".to_owned();
        receive(&watches.cluster, beat, HeartbeatSender::default()).await.unwrap();
        assert!(!is_held(&watches, None), "at first");
        let since = Some(*watches.cluster.watch_layouts_index().borrow());
        assert!(is_held(&watches, since));
        delete(&watches, 2).await;
        assert!(is_held(&watches, since), "of another server");
        delete(&watches, 1).await;
        assert!(!is_held(&watches, since));
    }

    #[test]
    fn a_probe_classifies_a_server_as_alive_dead_or_unclear() {
        let watched = ServerIdentity { server: server(1), incarnation: RUN };
        let next = ServerIdentity { incarnation: Incarnation(2), ..watched };
        assert_eq!(classify(&Ok(watched), watched), Liveness::Alive);
        assert_eq!(classify(&Ok(next), watched), Liveness::Dead);
        let unclear = PeerError::Refused {
            url: String::new(),
            status: 503,
            code: Some(Code::NotReady),
            message: String::new(),
        };
        assert_eq!(classify(&Err(unclear), watched), Liveness::Unclear);
    }

    #[tokio::test]
    async fn a_request_that_breaks_off_has_a_server_that_is_gone_declared_dead() {
        let watches = watches();
        let nobody = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut beat = heartbeat(1, Vec::new());
        beat.cluster_url = nobody.local_addr().unwrap().to_string();
        drop(nobody);
        receive(&watches.cluster, beat, HeartbeatSender::default()).await.unwrap();
        let is_alive =
            || watches.cluster.read(|_, topology| topology.server(server(1)).unwrap().is_alive);
        assert!(is_alive());
        assert!(is_held(&watches, Some(0)), "and dropped");
        for _ in 0..500 {
            if !is_alive() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("nobody noticed");
    }
}
