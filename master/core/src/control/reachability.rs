//! Calls each volume server at the addresses that it advertises: before its first heartbeat counts, and then
//! periodically. A heartbeat proves only that the server can reach the master.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::{
    net::{peer::PeerClient, routes},
    wire::{Heartbeat, Member, ServerIdentity},
};
use futures_util::{StreamExt, future::join, stream};
use tokio::{net::TcpStream, time::timeout};

use crate::{cluster::Cluster, topology::Unreachable};

const INTERVAL: Duration = Duration::from_secs(2);
/// A follower that can reach every server probes them only once in this many rounds, because only
/// the leader assigns fids and assesses health.
const FOLLOWER_ROUNDS: u64 = 15;
/// The probe interval per server, which lengthens the time between rounds in a large cluster.
const PAUSE_PER_SERVER: Duration = Duration::from_millis(10);
const LIMIT: Duration = Duration::from_secs(2);
/// The timeout for a server's first probe. The heartbeat that waits for it times out after two
/// seconds.
const FIRST_LIMIT: Duration = Duration::from_secs(1);
/// The number of consecutive failed probes after which a server counts as unreachable. It is above
/// one, so that a busy server keeps getting uploads.
const MAX_MISSES: u32 = 3;
const CALLS_AT_ONCE: usize = 64;

struct Target {
    member: Member,
    url: String,
    cluster_url: String,
}

/// Probes the sender of a heartbeat, if this is its run's first. Returns `None` if the run has
/// reported before, and `Some(None)` if it is reachable.
pub(crate) async fn probe_newcomer(
    cluster: &Cluster,
    peers: &PeerClient,
    heartbeat: &Heartbeat,
) -> Option<Option<Unreachable>> {
    let member = Member { server: heartbeat.server, run: heartbeat.incarnation };
    let is_known = heartbeat.since != 0
        || cluster.read(|_, topology| {
            topology
                .server(member.server)
                .is_some_and(|it| it.seq > 0 && it.incarnation == member.run)
        });
    if is_known {
        return None;
    }
    let url = heartbeat.url.clone();
    let cluster_url = heartbeat.cluster_url.clone();
    Some(probe(cluster, peers, &Target { member, url, cluster_url }, FIRST_LIMIT).await)
}

pub(crate) async fn run(cluster: Arc<Cluster>, peers: PeerClient) {
    let mut misses = HashMap::new();
    let mut pause = INTERVAL;
    for number in 0..=u64::MAX {
        // A failed probe is confirmed only after a whole pause.
        let is_confirming = !misses.is_empty();
        tokio::time::sleep(if is_confirming { pause } else { cluster.clock.until_tick(pause) })
            .await;
        let reaches_all = misses.is_empty()
            && cluster.read(|_, topology| topology.alive().all(|it| it.unreachable.is_none()));
        if reaches_all && !cluster.log.leads() && !number.is_multiple_of(FOLLOWER_ROUNDS) {
            continue;
        }
        let count = round(&cluster, &peers, &mut misses).await;
        pause = INTERVAL.max(PAUSE_PER_SERVER * count);
    }
}

/// Probes every running server once, records the results, and returns the number of servers probed.
async fn round(cluster: &Cluster, peers: &PeerClient, misses: &mut HashMap<Member, u32>) -> u32 {
    let targets: Vec<Target> = cluster.read(|_, topology| {
        let running = topology.alive().filter(|server| !server.stopping);
        let targets = running.map(|server| Target {
            member: Member { server: server.id, run: server.incarnation },
            url: server.url.clone(),
            cluster_url: server.cluster_url.clone(),
        });
        targets.collect()
    });
    let count = u32::try_from(targets.len()).unwrap_or(u32::MAX);
    let calls = stream::iter(targets)
        .map(|target| async move { (target.member, probe(cluster, peers, &target, LIMIT).await) });
    let mut outcomes: Vec<_> = calls.buffer_unordered(CALLS_AT_ONCE).collect().await;
    let before = std::mem::take(misses);
    outcomes.retain(|(member, unreachable)| {
        if unreachable.is_none() {
            return true;
        }
        let missed = before.get(member).map_or(1, |missed| missed.saturating_add(1));
        misses.insert(*member, missed);
        missed >= MAX_MISSES
    });
    cluster.update_topology(|topology, _| ((), topology.note_reachability(outcomes)));
    count
}

async fn probe(
    cluster: &Cluster,
    peers: &PeerClient,
    Target { member, url, cluster_url }: &Target,
    limit: Duration,
) -> Option<Unreachable> {
    let expected = ServerIdentity { server: member.server, incarnation: member.run };
    let cluster_port = async {
        match peers.fetch(cluster_url, routes::IDENTITY, limit).await {
            Ok(found) if found == expected => None,
            Ok(_) => Some(format!("another server responds at its cluster port {cluster_url}")),
            Err(error) => Some(error.to_string()),
        }
    };
    // Only open a connection, because this master may not trust the public port's certificate.
    let public_port = async {
        if cluster.convergence.settings().s3_only {
            return None;
        }
        match timeout(limit, TcpStream::connect(url)).await {
            Ok(Ok(_)) => None,
            Ok(Err(error)) => Some(format!("cannot connect to {url}: {error}")),
            Err(_) => Some(format!("the connection to {url} timed out")),
        }
    };
    match join(cluster_port, public_port).await {
        (Some(reason), _) => Some(Unreachable { reason, is_cluster_port: true }),
        (None, reason) => reason.map(|reason| Unreachable { reason, is_cluster_port: false }),
    }
}
