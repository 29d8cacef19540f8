//! The requests to `/changes`. Any volume server answers for all volumes, so one is used until it fails.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, header};
use dulse_shared::id::{Collection, VolumeId};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use crate::client::Client;

/// Longer than a server waits for a volume's primary.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// Bounds how long an unavailable volume delays the others.
const SERVERS_PER_REQUEST: usize = 3;
/// The list of a million volumes.
const MAX_RESPONSE_BYTES: usize = 128 << 20;

#[derive(Deserialize)]
pub(super) struct Page {
    pub(super) changes: Vec<Map<String, Value>>,
    pub(super) cursor: String,
    pub(super) more: bool,
}

#[derive(Deserialize)]
pub(super) struct ListedVolume {
    pub(super) id: VolumeId,
    pub(super) collection: Collection,
}

#[derive(Deserialize)]
struct VolumeList {
    volumes: Vec<ListedVolume>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    error: String,
    reason: String,
}

pub(super) enum FeedError {
    /// The cursor is no longer valid, for this reason.
    Missed(String),
    /// Repeating the request would not help.
    Refused(String),
    Unavailable(String),
}

pub(super) struct Feed<'a> {
    client: &'a Client,
    token: &'a str,
    /// The addresses that have not failed yet. The last is in use.
    servers: Vec<String>,
    /// Whether some server has accepted the token. Refusals are then the fault of the others.
    was_admitted: bool,
}

impl<'a> Feed<'a> {
    pub(super) fn new(client: &'a Client, token: &'a str) -> Self {
        Self { client, token, servers: Vec::new(), was_admitted: false }
    }

    pub(super) async fn volumes(&mut self) -> Result<Vec<ListedVolume>, FeedError> {
        self.fetch::<VolumeList>("/changes").await.map(|list| list.volumes)
    }

    pub(super) async fn page(&mut self, volume: VolumeId, cursor: &str) -> Result<Page, FeedError> {
        self.fetch(&format!("/changes?volume={volume}&cursor={cursor}")).await
    }

    async fn fetch<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, FeedError> {
        if self.servers.is_empty() {
            self.find_servers().await?;
        }
        let mut failure = FeedError::Unavailable("no volume server is connected".to_owned());
        // One server may lack the token, its replica, or a way to the masters.
        for _ in 0..SERVERS_PER_REQUEST {
            let Some(server) = self.servers.last() else { break };
            let result = match tokio::time::timeout(CALL_LIMIT, self.call(server, path)).await {
                Ok(Ok((status, body))) => interpret(status, &body),
                Ok(Err(error)) => Err(FeedError::Unavailable(error.to_string())),
                Err(_) => Err(FeedError::Unavailable(format!("the request to {server} timed out"))),
            };
            self.was_admitted |= result.is_ok();
            failure = match result {
                Ok(_) | Err(FeedError::Missed(_)) => return result,
                Err(FeedError::Refused(message)) if self.was_admitted || self.servers.len() > 1 => {
                    FeedError::Unavailable(message)
                }
                Err(error) => error,
            };
            self.servers.pop();
        }
        Err(failure)
    }

    async fn find_servers(&mut self) -> Result<(), FeedError> {
        let health = self.client.health().await;
        let health = health.map_err(|error| FeedError::Unavailable(error.to_string()))?;
        let alive = health.servers.into_iter().filter(|server| server.state == "alive");
        self.servers = alive.map(|server| server.public_url).collect();
        Ok(())
    }

    async fn call(&self, server: &str, path: &str) -> Result<(u16, bytes::Bytes), axum::BoxError> {
        let request =
            Request::get(path).header(header::AUTHORIZATION, format!("Bearer {}", self.token));
        let response = self.client.http().forward(server, request.body(Body::empty())?).await?;
        let status = response.status().as_u16();
        Ok((status, to_bytes(Body::new(response.into_body()), MAX_RESPONSE_BYTES).await?))
    }
}

fn interpret<T: DeserializeOwned>(status: u16, body: &[u8]) -> Result<T, FeedError> {
    if status == 200 {
        let invalid = |error| FeedError::Unavailable(format!("invalid response: {error}"));
        return serde_json::from_slice(body).map_err(invalid);
    }
    let ErrorBody { error, reason } = serde_json::from_slice(body).unwrap_or_default();
    let message = format!("/changes returned {status}: {error}");
    Err(match status {
        410 => FeedError::Missed(reason),
        400 | 401 | 403 => FeedError::Refused(message),
        // After a 404, the next list of volumes decides.
        _ => FeedError::Unavailable(message),
    })
}
