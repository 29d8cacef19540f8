//! The cluster's other volume servers, as a master last listed them. Reads search them while no
//! master is reachable.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    net::gateway::ServerPorts,
    wire::{Neighbour, route},
};
use parking_lot::Mutex;

use super::state::{HttpSettings, PublicPort};

const FETCH_LIMIT: Duration = Duration::from_secs(3);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The refresh interval per volume server in the cluster. It limits the masters to 20 such requests
/// per second, whatever the cluster's size.
const INTERVAL_PER_SERVER: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct ServerDirectory(Mutex<Arc<[ServerPorts]>>);

impl ServerDirectory {
    pub(super) fn servers(&self) -> Arc<[ServerPorts]> {
        self.0.lock().clone()
    }

    /// Replaces the list of servers with the union of the last two listings, because a master that
    /// has just started knows only some servers.
    fn replace(&self, listed: &[ServerPorts], listed_before: Vec<ServerPorts>) {
        let mut servers: Vec<_> = listed.iter().cloned().chain(listed_before).collect();
        servers.sort_by(|one, other| one.public.cmp(&other.public));
        servers.dedup_by(|one, other| one.public == other.public);
        *self.0.lock() = servers.into();
    }
}

impl PublicPort {
    /// Periodically refreshes the list of the cluster's other volume servers from a master.
    pub(crate) async fn follow_directory(self) {
        let mut listed = Vec::new();
        loop {
            if let Some(fetched) = fetch(&self.settings).await {
                let before = std::mem::replace(&mut listed, fetched);
                self.directory.replace(&listed, before);
            }
            tokio::time::sleep(MIN_INTERVAL.max(INTERVAL_PER_SERVER * listed.len() as u32)).await;
        }
    }
}

async fn fetch(settings: &HttpSettings) -> Option<Vec<ServerPorts>> {
    for master in settings.masters.reachable() {
        let peers = &settings.links.peers;
        match peers
            .fetch::<Vec<Neighbour>>(&master.cluster(), route::VOLUME_SERVERS, FETCH_LIMIT)
            .await
        {
            Ok(servers) => {
                let others = servers.into_iter().filter(|server| server.url != settings.url);
                return Some(others.map(super::forward::neighbour_ports).collect());
            }
            // Masters of feature level 2 lack the route.
            Err(error) => tracing::debug!("cannot list the volume servers: {error}"),
        }
    }
    None
}
