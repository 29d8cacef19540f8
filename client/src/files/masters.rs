//! Asking the masters: the one that answered last comes first, the others in turn.
//!
//! Those that were named are where it begins. The first that answers names the others, and so does
//! the next one that answers after one failed.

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

use crate::{error::ClientError, retry::Backoff};

/// A master answers from memory.
const STATUS_LIMIT: Duration = Duration::from_secs(3);

/// The masters a client knows.
#[derive(Debug)]
pub(crate) struct Masters {
    http: PeerClient,
    /// As they were named; never empty.
    named: Vec<ServerAddress>,
    /// Where they are asked, `host:port`, in this order.
    places: Mutex<Vec<String>>,
    /// No master failed since one named them all.
    is_complete: AtomicBool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    #[serde(default)]
    peers: Vec<String>,
}

impl Masters {
    /// `texts` are `host`, `host:port` or `host:port.clusterport`.
    pub(crate) fn new<T: AsRef<str>>(http: PeerClient, texts: &[T]) -> Result<Self, ClientError> {
        let named = texts.iter().map(|text| master_address(text.as_ref().trim()));
        let named = named.collect::<Result<Vec<_>, _>>()?;
        if named.is_empty() {
            return Err(ClientError::NoMasters);
        }
        let places = Mutex::new(named.iter().map(ServerAddress::public).collect());
        Ok(Self { http, named, places, is_complete: AtomicBool::new(false) })
    }

    /// `GET path` on a master that can answer. All are tried, several times with pauses,
    /// unless one gives an answer that the others would give too.
    pub(crate) async fn fetch<A: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<A, ClientError> {
        let mut backoff = Backoff::default();
        loop {
            let mut last_error = ClientError::NoMasters;
            for place in self.places() {
                match self.http.fetch(&place, path, limit).await.map_err(ClientError::from) {
                    Ok(answer) => {
                        self.learn_from(&place).await;
                        return Ok(answer);
                    }
                    Err(error) if !is_worth_repeating(&error) => return Err(error),
                    // What another master said tells more than that this one does not answer.
                    Err(ClientError::Peer(PeerError::Unreachable { .. }))
                        if !matches!(last_error, ClientError::NoMasters) => {}
                    Err(error) => last_error = error,
                }
                self.is_complete.store(false, Ordering::Relaxed);
            }
            let Some(pause) = backoff.next_pause(rand::random()) else {
                return Err(self.describe(last_error));
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Has the master that answered asked first from now on, then those that it names.
    async fn learn_from(&self, place: &str) {
        if self.is_complete.swap(true, Ordering::Relaxed) {
            return;
        }
        let status = self.http.fetch::<Status>(place, "/cluster/status", STATUS_LIMIT).await;
        // Without an answer those that were named are left.
        let peers = status.map(|status| status.peers).unwrap_or_default();
        let mut seen = BTreeSet::new();
        let named = self.named.iter().map(ServerAddress::public);
        let places = [place.to_owned()].into_iter().chain(peers).chain(named);
        *self.places.lock() = places.filter(|place| seen.insert(place.clone())).collect();
    }

    /// Where they are asked, `host:port`.
    pub(crate) fn places(&self) -> Vec<String> {
        self.places.lock().clone()
    }

    /// `host:port` of the cluster ports of those that were named.
    pub(crate) fn cluster_addresses(&self) -> impl Iterator<Item = String> {
        self.named.iter().map(ServerAddress::cluster)
    }

    pub(crate) fn describe(&self, error: ClientError) -> ClientError {
        match error {
            ClientError::Peer(PeerError::Unreachable { source, .. }) => {
                let tried = self.named.iter().map(ServerAddress::public).collect::<Vec<_>>();
                ClientError::NoMasterAnswers { tried: tried.join(", "), reason: source.to_string() }
            }
            other => other,
        }
    }
}

/// A master that found no room has waited for it already, and knows as much as the others.
fn is_worth_repeating(error: &ClientError) -> bool {
    let is_final = matches!(error.code(), Some(Code::NoWritableVolume | Code::VolumeNotFound));
    error.is_passing() && !is_final
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A master that answers every request so.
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
    async fn a_master_that_is_busy_is_passed_over_and_the_others_are_learned_from_one_that_answers()
    {
        let busy = serve("503 Busy", String::new()).await;
        let good = serve("200 OK", r#"{"Peers":["10.0.0.1:9333"]}"#.to_owned()).await;
        // The ports may be too high for a cluster port of their own.
        let named = [&busy, &good].map(|master| format!("{master}.1"));
        let masters = Masters::new(PeerClient::new(None), &named).unwrap();
        let limit = Duration::from_secs(5);
        masters.fetch::<Status>("/a", limit).await.unwrap();
        assert_eq!(masters.places(), [good, "10.0.0.1:9333".to_owned(), busy]);
    }
}
