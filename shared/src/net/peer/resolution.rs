//! Notices that a server's name has moved to another address.
//!
//! A connection that was opened while DNS lagged may reach the wrong server, and never ends while
//! it is in use. So a name is resolved again after a response that the wrong server would give, and
//! now and then besides, because some requests succeed at any server. Connections are given up only
//! if DNS contradicts them, so they outlast an outage of DNS.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{net::lookup_host, runtime::Handle, time::Instant};

/// The minimum time between lookups that refusals cause, because refusals can be frequent.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between lookups of a name that is in use. It is long because every server may call
/// every other.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(30);

/// The IP addresses that connections to one `name:port` have reached.
#[derive(Debug)]
pub struct Resolution {
    address: String,
    connected: Mutex<BTreeSet<IpAddr>>,
    /// When the last lookup ended. `None` while one runs, so that slow DNS occupies one thread.
    looked_up: Mutex<Option<Instant>>,
    is_outdated: AtomicBool,
}

impl Resolution {
    pub(super) fn new(address: &str) -> Arc<Self> {
        Arc::new(Self {
            address: address.to_owned(),
            connected: Mutex::default(),
            looked_up: Mutex::new(Some(Instant::now())),
            is_outdated: AtomicBool::new(false),
        })
    }

    /// Whether the name has left an address that a connection reached. No connection that was
    /// opened until then may get another request.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed)
    }

    /// Records a request, which causes a lookup now and then.
    pub fn note_request(self: &Arc<Self>) {
        self.look_up_after(ROUTINE_INTERVAL);
    }

    /// Records a refusal that may have come from the wrong server.
    pub fn note_refusal(self: &Arc<Self>) {
        self.look_up_after(REFUSAL_INTERVAL);
    }

    pub(super) fn note_connection(&self, peer: SocketAddr) {
        self.connected.lock().insert(peer.ip().to_canonical());
    }

    fn look_up_after(self: &Arc<Self>, interval: Duration) {
        if self.looked_up.lock().take_if(|at| at.elapsed() >= interval).is_none() {
            return;
        }
        let lookup = Lookup(self.clone());
        // The task holds nothing that a shutdown must wait for.
        if let Ok(runtime) = Handle::try_current() {
            drop(runtime.spawn(lookup.run()));
        }
    }
}

/// A running lookup. Dropping it allows the next, also if its runtime has stopped.
struct Lookup(Arc<Resolution>);

impl Lookup {
    async fn run(self) {
        let Resolution { address, connected, is_outdated, .. } = &*self.0;
        let Ok(found) = lookup_host(address).await else { return };
        let current: BTreeSet<IpAddr> = found.map(|at| at.ip().to_canonical()).collect();
        if let Some(left) = connected.lock().difference(&current).next() {
            tracing::debug!("{address} no longer resolves to {left}: reconnecting");
            is_outdated.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        *self.0.looked_up.lock() = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn is_outdated(address: &str, connected: &str) -> bool {
        let resolution = Resolution::new(address);
        resolution.note_connection(connected.parse().unwrap());
        Lookup(resolution.clone()).run().await;
        resolution.is_outdated()
    }

    #[tokio::test]
    async fn only_a_successful_lookup_of_another_address_outdates_connections() {
        assert!(is_outdated("localhost:1", "127.0.0.9:1").await);
        assert!(!is_outdated("localhost:1", "127.0.0.1:1").await);
        // This lookup fails without asking DNS, because the address has no port.
        assert!(!is_outdated("localhost", "127.0.0.9:1").await);
    }
}
