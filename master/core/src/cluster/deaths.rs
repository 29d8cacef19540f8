//! Ends the wait for a volume server once this master has declared it dead.
//!
//! A frozen process or a machine without power closes no connection, so a request to it never fails by itself.
//! The waits poll: most requests end before the first check, and take no lock.

use std::time::Duration;

use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
};

use super::Cluster;
use crate::topology::{SILENCE_LIMIT, Topology, VolumeServer};

/// The interval between checks for a server's death. It is small compared with the heartbeat
/// timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The silence after which the leader no longer chooses a server. If the leader still chooses one
/// that this master has not heard from for this long, the server is alive, and only its heartbeats
/// to this master are lost.
const OWN_LINK_SILENCE: Duration = SILENCE_LIMIT.saturating_mul(2);

/// Resolves with the dead server's address once `server` or any member of `volume` is dead, because
/// a write needs them all. Call it right after the leader has chosen them.
pub(crate) async fn member_dies(cluster: &Cluster, volume: VolumeId, server: ServerId) -> String {
    let chosen_at = cluster.clock.boot();
    let mut servers = vec![server];
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let dead = cluster.read(|state, topology| {
            // A follower may learn of the volume late, and a failover drops the dead member from it.
            let members = state.volume(volume).into_iter().flat_map(|config| &config.members);
            for member in members {
                if !servers.contains(&member.server) {
                    servers.push(member.server);
                }
            }
            let dead = servers.iter().find(|id| has_died(topology, **id, chosen_at));
            dead.map(|server| topology.name_of(*server))
        });
        if let Some(address) = dead {
            return address;
        }
    }
}

/// Resolves once `server` is dead or stalled, or another of its disks stalls. Call it right after the leader has
/// chosen it.
pub(crate) async fn server_dies(cluster: &Cluster, server: ServerId) {
    let chosen_at = cluster.clock.boot();
    let stalled_before =
        cluster.read(|_, topology| topology.server(server).map_or(0, VolumeServer::stalled_disks));
    let has_stalled = |it: &VolumeServer| it.is_stalled() || it.stalled_disks() > stalled_before;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if cluster.read(|_, topology| {
            has_died(topology, server, chosen_at)
                || topology.server(server).is_some_and(has_stalled)
        }) {
            return;
        }
    }
}

fn has_died(topology: &Topology, server: ServerId, chosen_at: BootTime) -> bool {
    topology.server(server).is_some_and(|server| {
        server.loss.is_some() && chosen_at < server.last_seen.plus(OWN_LINK_SILENCE)
    })
}
