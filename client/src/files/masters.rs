//! Master discovery and failover: requests go to the last master known to work, then to the others in turn.
//!
//! The configured addresses are seeds. The full list is fetched after the first successful request,
//! and again after each failure.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_shared::{
    net::{
        address::{ServerAddress, master_address},
        peer::{PeerClient, PeerError},
    },
    wire::Code,
};
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{error::ClientError, retry::BACKOFF};

/// The timeout for discovering the other masters. It is short, because the response is served from
/// memory.
const STATUS_LIMIT: Duration = Duration::from_secs(3);

/// The masters a client knows.
#[derive(Debug)]
pub(crate) struct Masters {
    http: PeerClient,
    /// The configured seed addresses; never empty.
    seeds: Vec<ServerAddress>,
    /// The `host:port` of all known masters, in the order to try them.
    addresses: Mutex<Vec<String>>,
    /// Whether the list of known masters is current: no request has failed since the last
    /// discovery.
    is_complete: AtomicBool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    #[serde(default)]
    peers: Vec<String>,
}

impl Masters {
    /// Parses the seed addresses in `texts`, each `host`, `host:port` or `host:port.clusterport`.
    pub(crate) fn new<T: AsRef<str>>(http: PeerClient, texts: &[T]) -> Result<Self, ClientError> {
        let seeds = texts.iter().map(|text| master_address(text.as_ref().trim()));
        let seeds = seeds.collect::<Result<Vec<_>, _>>()?;
        if seeds.is_empty() {
            return Err(ClientError::NoMasters);
        }
        let addresses = Mutex::new(seeds.iter().map(ServerAddress::public).collect());
        Ok(Self { http, seeds, addresses, is_complete: AtomicBool::new(false) })
    }

    /// Sends `GET path` with failover across all masters, and retries with backoff. An error that
    /// every master would return is not retried.
    pub(crate) async fn fetch<A: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<A, ClientError> {
        let mut backoff = BACKOFF;
        loop {
            let mut last_error = ClientError::NoMasters;
            for address in self.addresses() {
                match self.http.fetch_api(&address, path, limit).await.map_err(ClientError::from) {
                    Ok(answer) => {
                        self.discover(&address).await;
                        return Ok(answer);
                    }
                    Err(error) if !is_worth_repeating(&error) => {
                        // The request goes on to the cluster ports, this master's first.
                        if error.code() == Some(Code::Untrusted) {
                            self.discover(&address).await;
                        }
                        return Err(error);
                    }
                    // Keep an earlier error, which is at least as informative as an unreachable master.
                    Err(ClientError::Peer(PeerError::Unreachable { .. }))
                        if !matches!(last_error, ClientError::NoMasters) => {}
                    Err(error) => last_error = error,
                }
                self.is_complete.store(false, Ordering::Relaxed);
            }
            if !backoff.pause().await {
                return Err(self.describe(last_error));
            }
        }
    }

    /// Refreshes the list of masters from the one at `address`, and puts that one first. Does so only
    /// on first use and after a failure.
    async fn discover(&self, address: &str) {
        if self.is_complete.swap(true, Ordering::Relaxed) {
            return;
        }
        let status = self.http.fetch_api::<Status>(address, "/cluster/status", STATUS_LIMIT).await;
        // If discovery fails, fall back to the seeds.
        let peers = status.map(|status| status.peers).unwrap_or_default();
        let mut seen = BTreeSet::new();
        let seeds = self.seeds.iter().map(ServerAddress::public);
        let addresses = [address.to_owned()].into_iter().chain(peers).chain(seeds);
        *self.addresses.lock() = addresses.filter(|address| seen.insert(address.clone())).collect();
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.addresses.lock().clone()
    }

    /// The cluster addresses of the configured masters.
    pub(crate) fn cluster_addresses(&self) -> impl Iterator<Item = String> {
        self.seeds.iter().map(ServerAddress::cluster)
    }

    /// All known masters. One that was not configured is taken to have the default cluster port.
    pub(super) fn with_cluster_ports(&self) -> Vec<ServerAddress> {
        let with_port = |public: String| {
            let seed = self.seeds.iter().find(|seed| seed.public() == public);
            seed.cloned().or_else(|| public.parse().ok())
        };
        self.addresses().into_iter().filter_map(with_port).collect()
    }

    pub(crate) fn describe(&self, error: ClientError) -> ClientError {
        match error {
            ClientError::Peer(PeerError::Unreachable { source, .. }) => {
                let tried = self.seeds.iter().map(ServerAddress::public).collect::<Vec<_>>();
                ClientError::NoMasterAnswers { tried: tried.join(", "), reason: source.to_string() }
            }
            other => other,
        }
    }
}

/// Whether to retry a request after `error`. An unknown volume is final, because all masters share
/// one view of the volumes. So is a lack of writable volumes, because the master has already waited
/// for free space.
pub(super) fn is_worth_repeating(error: &ClientError) -> bool {
    let is_final = matches!(error.code(), Some(Code::NoWritableVolume | Code::VolumeNotFound));
    error.is_passing() && !is_final
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A mock master with a fixed response.
    async fn serve(status: &str, body: String) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let length = body.len();
        let answer = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        #[expect(clippy::disallowed_methods, reason = "it ends with its test")]
        tokio::spawn(async move {
            loop {
                let (mut connection, _) = listener.accept().await.unwrap();
                let mut head = [0; 4096];
                let _ = connection.read(&mut head).await;
                let _ = connection.write_all(answer.as_bytes()).await;
            }
        });
        address
    }

    #[tokio::test]
    async fn a_busy_master_is_skipped_and_the_others_are_discovered() {
        let busy = serve("503 Busy", String::new()).await;
        let good = serve("200 OK", r#"{"Peers":["10.0.0.1:9333"]}"#.to_owned()).await;
        // An ephemeral port may be too high to have a default cluster port.
        let seeds = [&busy, &good].map(|master| format!("{master}.1"));
        let masters = Masters::new(PeerClient::new(None), &seeds).unwrap();
        let limit = Duration::from_secs(5);
        masters.fetch::<Status>("/a", limit).await.unwrap();
        assert_eq!(masters.addresses(), [good, "10.0.0.1:9333".to_owned(), busy]);
    }
}
