//! The requests to the `/changes` route. Any volume server can serve the changes of all volumes, so
//! one server is used until it fails.

use std::time::Duration;

use axum::{
    body::{Body, to_bytes},
    http::{Request, header},
};
use dulse_client::files::client::Client;
use dulse_shared::id::{Collection, VolumeId};
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep, timeout};

/// The timeout of a `/changes` request. It is longer than a server waits for a volume's primary.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// The maximum number of servers to try for one request, which bounds the load that an unavailable
/// volume causes.
const SERVERS_PER_REQUEST: usize = 3;
/// How often to ask the masters whether the server of a pending request is still alive.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum size of a `/changes` response, enough for a list of a million volumes.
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
    /// The cursor is no longer valid, so changes were missed. Holds the server's reason.
    Missed(String),
    /// The server rejected the request, and repeating it would not help.
    Refused(String),
    Unavailable(String),
}

pub(super) struct Feed<'a> {
    client: &'a Client,
    token: &'a str,
    servers: Mutex<ServerRotation>,
}

#[derive(Default)]
struct ServerRotation {
    /// The addresses of the live volume servers. The first is in use, and a server that fails moves
    /// to the end.
    alive: Vec<String>,
    asked_at: Option<Instant>,
    /// Whether any server has accepted the token. After that, a rejection is treated as the fault
    /// of the rejecting server.
    was_admitted: bool,
}

impl<'a> Feed<'a> {
    pub(super) fn new(client: &'a Client, token: &'a str) -> Self {
        Self { client, token, servers: Mutex::default() }
    }

    pub(super) async fn volumes(&self) -> Result<Vec<ListedVolume>, FeedError> {
        if self.servers.lock().alive.is_empty() {
            self.find_servers().await?;
        }
        self.fetch::<VolumeList>("/changes").await.map(|list| list.volumes)
    }

    pub(super) async fn page(&self, volume: VolumeId, cursor: &str) -> Result<Page, FeedError> {
        self.fetch(&format!("/changes?volume={volume}&cursor={cursor}")).await
    }

    async fn fetch<T: DeserializeOwned>(&self, path: &str) -> Result<T, FeedError> {
        let mut candidates = self.servers.lock().alive.clone();
        // Try several servers, because one may lack the token, its replica, or a connection to the
        // masters.
        if self.servers.lock().was_admitted {
            candidates.truncate(SERVERS_PER_REQUEST);
        }
        let mut failure = FeedError::Unavailable("no volume server is connected".to_owned());
        for server in &candidates {
            let result = self.fetch_from(server, path).await;
            let mut servers = self.servers.lock();
            servers.was_admitted |= result.is_ok();
            failure = match result {
                Ok(_) | Err(FeedError::Missed(_)) => return result,
                Err(FeedError::Refused(message)) if servers.was_admitted => {
                    FeedError::Unavailable(message)
                }
                Err(error) => error,
            };
            servers.alive.sort_by_key(|other| other == server);
        }
        self.refresh_servers().await;
        Err(failure)
    }

    async fn fetch_from<T: DeserializeOwned>(
        &self,
        server: &str,
        path: &str,
    ) -> Result<T, FeedError> {
        let cause = tokio::select! {
            response = timeout(CALL_LIMIT, self.call(server, path)) => match response {
                Ok(Ok((status, body))) => return interpret(status, &body),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("the request to {server} timed out"),
            },
            () = self.await_death(server) => format!("volume server {server} is unreachable"),
        };
        Err(FeedError::Unavailable(cause))
    }

    async fn await_death(&self, server: &str) {
        while self.servers.lock().alive.iter().any(|other| other == server) {
            sleep(REFRESH_INTERVAL).await;
            self.refresh_servers().await;
        }
    }

    /// Refreshes the list of live servers, unless that was done recently. Keeps the old list if no
    /// master responds.
    async fn refresh_servers(&self) {
        if self.servers.lock().asked_at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL) {
            drop(self.find_servers().await);
        }
    }

    async fn find_servers(&self) -> Result<(), FeedError> {
        self.servers.lock().asked_at = Some(Instant::now());
        let health = self.client.health().await;
        let health = health.map_err(|error| FeedError::Unavailable(error.to_string()))?;
        let alive = health.servers.into_iter().filter(|server| server.is_alive());
        let mut alive: Vec<String> = alive.map(|server| server.public_url).collect();
        let mut servers = self.servers.lock();
        alive.sort_by_cached_key(|server| {
            servers.alive.iter().position(|known| known == server).unwrap_or(usize::MAX)
        });
        servers.alive = alive;
        Ok(())
    }

    async fn call(&self, server: &str, path: &str) -> Result<(u16, bytes::Bytes), axum::BoxError> {
        let request = Request::get(path)
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token).as_bytes());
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
        // A 404 is not final: the next list of volumes shows whether the volume was deleted.
        _ => FeedError::Unavailable(message),
    })
}
