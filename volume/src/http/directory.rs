//! The cluster's other volume servers, as a master last listed them. Reads search them while no
//! master is reachable.

use std::{sync::Arc, time::Duration};

use dulse_shared::net::{gateway::ServerPorts, routes};
use parking_lot::Mutex;

use super::state::{HttpSettings, PublicPort};

const FETCH_LIMIT: Duration = Duration::from_secs(3);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The refresh interval per volume server in the cluster. It limits the masters to 20 such requests
/// per second, whatever the cluster's size.
const INTERVAL_PER_SERVER: Duration = Duration::from_millis(50);
/// The rounds after a change of the cluster state in which the list is fetched. The master that is
/// asked may lag, and a listing is merged with the one before.
const ROUNDS_AFTER_CHANGE: u32 = 3;
/// The rounds between two fetches while the cluster state stays the same.
const ROUNDS_PER_IDLE_FETCH: u32 = 30;

/// Decides in which rounds the list of servers is fetched.
#[derive(Debug, Default)]
struct FetchSchedule {
    applied_index: Option<u64>,
    rounds_since_change: u32,
}

impl FetchSchedule {
    /// Counts a round. Without the leader's `applied_index`, a fetch is always due.
    fn is_due(&mut self, applied_index: Option<u64>) -> bool {
        let has_changed =
            std::mem::replace(&mut self.applied_index, applied_index) != applied_index;
        self.rounds_since_change =
            if has_changed { 0 } else { self.rounds_since_change.wrapping_add(1) };
        applied_index.is_none()
            || self.rounds_since_change < ROUNDS_AFTER_CHANGE
            || self.rounds_since_change.is_multiple_of(ROUNDS_PER_IDLE_FETCH)
    }
}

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
        let mut schedule = FetchSchedule::default();
        loop {
            let applied_index = *self.settings.masters.applied_index.lock();
            if schedule.is_due(applied_index) {
                match fetch(&self.settings).await {
                    Some(fetched) => {
                        let before = std::mem::replace(&mut listed, fetched);
                        self.directory.replace(&listed, before);
                    }
                    None => schedule = FetchSchedule::default(),
                }
            }
            let interval = INTERVAL_PER_SERVER * listed.len() as u32;
            // The servers of a large cluster must not all ask at the same moment.
            let pause = if interval > MIN_INTERVAL {
                interval
            } else {
                self.settings.clock.until_tick(MIN_INTERVAL)
            };
            tokio::time::sleep(pause).await;
        }
    }
}

async fn fetch(settings: &HttpSettings) -> Option<Vec<ServerPorts>> {
    for master in settings.masters.reachable() {
        let peers = &settings.links.peers;
        match peers.fetch(&master.cluster(), routes::VOLUME_SERVERS, FETCH_LIMIT).await {
            Ok(servers) => {
                let others = servers.into_iter().filter(|server| server.url != settings.url);
                return Some(others.map(super::forward::neighbour_ports).collect());
            }
            Err(error) => tracing::debug!("cannot list the volume servers: {error}"),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_fetched_after_a_change_and_otherwise_rarely() {
        let mut schedule = FetchSchedule::default();
        let mut due_rounds = |index| (0..40).filter(|_| schedule.is_due(index)).collect::<Vec<_>>();
        assert_eq!(due_rounds(Some(7)), [0, 1, 2, 30]);
        assert_eq!(due_rounds(Some(8)), [0, 1, 2, 30]);
        assert_eq!(due_rounds(None).len(), 40);
    }
}
