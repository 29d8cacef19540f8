//! Asks the other masters about their processes, and records their arrivals and failures
//! as events. Raft cannot tell a follower about other followers, and no decision depends on this.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_shared::{
    net::{address::ServerAddress, peer::PeerClient, route::Get},
    wire::EventKind,
};
use futures_util::future::join_all;

use crate::cluster::{Cluster, boards::MasterProbe};

pub(crate) const PROCESS_ROUTE: Get<MasterProbe> = Get::new("/process");
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of rounds between probes while all masters respond, and nothing suggests a change.
const ROUNDS_PER_IDLE_PROBE: u64 = 5;
const LIMIT: Duration = Duration::from_secs(2);
/// The number of consecutive failed probes after which a master counts as unreachable.
const MAX_MISSES: u32 = 3;

pub(crate) async fn run(cluster: Arc<Cluster>, peers: PeerClient) {
    let mut prober = Prober { cluster, peers, misses: BTreeMap::new() };
    let mut last_signs = None;
    for number in 0..=u64::MAX {
        let is_confirming = prober.misses.values().any(|&misses| misses > 0);
        let pause =
            if is_confirming { INTERVAL } else { prober.cluster.clock.until_tick(INTERVAL) };
        tokio::time::sleep(pause).await;
        let signs = Some(Signs::of(&prober.cluster));
        let has_changed = last_signs != signs;
        last_signs = signs;
        if is_confirming || has_changed || number.is_multiple_of(ROUNDS_PER_IDLE_PROBE) {
            prober.round().await;
        }
    }
}

/// What usually changes when a master starts or stops.
#[derive(PartialEq)]
struct Signs {
    leader: Option<ServerAddress>,
    /// The applied Raft index, which changes with the list of masters, and when a volume server
    /// beside one restarts.
    applied: u64,
    live_servers: usize,
}

impl Signs {
    fn of(cluster: &Cluster) -> Self {
        Self {
            leader: cluster.log.leadership().leader,
            applied: cluster.log.applied(),
            live_servers: cluster.read(|_, topology| topology.alive().count()),
        }
    }
}

struct Prober {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    /// The number of consecutive failed probes of each master, by address.
    misses: BTreeMap<String, u32>,
}

impl Prober {
    async fn round(&mut self) {
        let others: Vec<String> = self.cluster.log.other_masters().map(|it| it.address).collect();
        let infos = join_all(others.iter().map(|address| self.probe(address))).await;
        let mut before = std::mem::take(&mut self.misses);
        for (address, info) in others.into_iter().zip(infos) {
            let misses = self.note(&address, info, before.remove(&address).unwrap_or(0));
            self.misses.insert(address, misses);
        }
        for address in before.keys() {
            self.cluster.masters.others.lock().remove(address);
            self.record(EventKind::MasterRemoved, address, "was removed from the cluster");
        }
    }

    async fn probe(&self, address: &str) -> Option<MasterProbe> {
        let address = address.parse::<ServerAddress>().ok()?.cluster();
        self.peers.fetch(&address, PROCESS_ROUTE, LIMIT).await.ok()
    }

    /// Records the result of probing a master, and returns its new number of consecutive failures.
    fn note(&self, address: &str, info: Option<MasterProbe>, misses: u32) -> u32 {
        let mut known = self.cluster.masters.others.lock();
        let Some(info) = info else {
            if misses == MAX_MISSES - 1 {
                known.remove(address);
                self.record(EventKind::MasterLeft, address, "is unreachable");
            }
            return misses.saturating_add(1);
        };
        let is_new = known.insert(address.to_owned(), info).is_none();
        if misses >= MAX_MISSES {
            self.record(EventKind::MasterReturned, address, "is reachable again");
        } else if is_new {
            self.record(EventKind::MasterJoined, address, "joined");
        }
        0
    }

    fn record(&self, kind: EventKind, address: &str, what: &str) {
        let text = format!("master {address} {what}");
        self.cluster.events.record_activity(kind, address, text, self.cluster.wall_ms());
    }
}
