//! Relays an upload to a volume server, unchanged and in bounded memory.
//!
//! A small body is buffered, and a larger one is spooled while it is streamed. Either can therefore
//! be sent to another volume if the first one fails.
//!
//! Each layer of a route copies the handler's future, so the parts that a small local upload does
//! not need are boxed.

use std::{
    path::PathBuf,
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, Request, header},
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    memory::Pool,
    net::{
        gateway::TRUSTED_PREFIX,
        incoming::piped,
        peer::{PeerClient, PeerError},
        public_tls::Authorities,
    },
    protocol::{chunk_mark::UploadId, disk_progress::DiskProgress},
    wire::{Code, Problem, SUBMIT_QUERY, UploadResponse},
};
use futures_util::StreamExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{
    sync::{Semaphore, SemaphorePermit, mpsc},
    time::{sleep, timeout},
};

use super::{
    client_body::ClientBody,
    local_server::{LocalServer, unknown_outcome},
    spool::SpoolDir,
};
use crate::volume_layout::ServerLocation;

/// The maximum size of a body that is buffered in memory. It covers most files.
const MAX_BUFFERED_BYTES: u32 = 1 << 20;
/// How long a volume server may neither read nor respond before the upload fails. It exceeds the
/// server's own wait for capacity. A whole upload has no deadline, because it may be large and its
/// link slow.
const STALL_LIMIT: Duration = Duration::from_secs(120);

/// Sends uploads to volume servers.
pub struct Relay {
    pub http: PeerClient,
    /// The volume server in this process. Uploads prefer it, and buffered ones reach it without a
    /// connection.
    local: OnceLock<LocalServer>,
    /// The memory budget for buffered bodies, and for copies that cannot be spooled, with one
    /// permit for each byte. Bodies that do not fit are streamed.
    memory: Arc<Semaphore>,
    pub(super) spools: Arc<SpoolDir>,
    stall_limit: Duration,
}

/// The body of an upload.
pub enum Upload<'a> {
    Buffered {
        bytes: Bytes,
        /// The body's share of the memory budget.
        _permit: SemaphorePermit<'a>,
    },
    /// A body that is still arriving from the client.
    Streamed {
        body: &'a mut ClientBody,
        /// The body's length according to `Content-Length`.
        length: Option<u64>,
    },
}

impl Upload<'_> {
    pub(super) fn length(&self) -> Option<u64> {
        match self {
            Self::Buffered { bytes, .. } => Some(bytes.len() as u64),
            Self::Streamed { length, .. } => *length,
        }
    }

    /// Returns a closure that tells whether the upload could still be restarted. It can be called
    /// while the upload is being sent.
    pub(super) fn rewind_test(&self) -> impl Fn() -> bool + use<> {
        let copy = match self {
            Self::Buffered { .. } => None,
            Self::Streamed { body, .. } => Some(body.copy_token()),
        };
        move || copy.as_ref().is_none_or(|copy| copy.strong_count() > 0)
    }

    /// Prepares to send the upload again from its first byte, and returns whether that is possible.
    pub(super) async fn rewind(&mut self) -> bool {
        match self {
            Self::Buffered { .. } => true,
            Self::Streamed { body, .. } => body.rewind().await,
        }
    }
}

impl Relay {
    /// Creates a relay that spools large uploads in `spool_dir`. `authorities` are the CAs of the
    /// volume servers' certificates.
    pub fn new(
        authorities: Option<&Authorities>,
        spool_dir: PathBuf,
        progress: DiskProgress,
    ) -> Self {
        Self {
            http: PeerClient::for_public_ports(authorities),
            local: OnceLock::new(),
            memory: Pool::relay_permits(),
            spools: SpoolDir::new(spool_dir, progress),
            stall_limit: STALL_LIMIT,
        }
    }

    /// Registers the volume server in this process. Only the first call has an effect.
    pub fn attach(&self, server: LocalServer) {
        drop(self.local.set(server));
    }

    /// The address of the volume server in this process, if any. An upload to it does not cross the
    /// network again.
    pub(super) fn local_url(&self) -> Option<String> {
        self.local.get().map(|local| local.url.clone())
    }

    /// Buffers a small body if there is memory for it, and otherwise leaves it to be streamed.
    pub async fn receive<'a>(&'a self, body: &'a mut ClientBody) -> Result<Upload<'a>, Problem> {
        let length = body.length()?;
        if let Some(length) = length.and_then(|length| u32::try_from(length).ok())
            && length <= MAX_BUFFERED_BYTES
            && let Ok(permit) = self.memory.try_acquire_many(length)
        {
            let bytes = body.read_whole(permit.num_permits()).await?;
            return Ok(Upload::Buffered { bytes, _permit: permit });
        }
        Box::pin(body.begin_copy(&self.spools, self.memory.clone())).await;
        Ok(Upload::Streamed { body, length })
    }

    /// Sends an upload from its first byte. Dropping the future cancels the request.
    pub async fn send(
        &self,
        target: &Target<'_>,
        upload: &mut Upload<'_>,
    ) -> Result<UploadResponse, Problem> {
        let url = &target.place.url;
        let (client, address) = match &target.cluster_port {
            Some((client, address)) => (*client, address),
            None => (&self.http, url),
        };
        let call = async |body, length, limit| {
            let response =
                Box::pin(client.call(address, target.request(body, length), limit)).await;
            response.map_err(|error| failure(url, error))
        };
        match upload {
            Upload::Buffered { bytes, .. } => {
                let Some(local) = self.local.get().filter(|local| local.url == *address) else {
                    return call(bytes.clone().into(), None, self.stall_limit).await;
                };
                let request = target.request(bytes.clone().into(), Some(bytes.len() as u64));
                let stored =
                    timeout(self.stall_limit, local.upload(request.map_err(unknown_outcome)?));
                stored.await.unwrap_or_else(|_| Err(stalled(url, self.stall_limit)))
            }
            Upload::Streamed { body, length } => {
                let (sender, receiver) = mpsc::channel(1);
                tokio::select! {
                    response = call(piped(receiver), *length, Duration::MAX) => response,
                    problem = Box::pin(self.feed(body, sender, url)) => Err(problem),
                }
            }
        }
    }

    /// Passes the body to [`piped`]. Returns only if the client fails, or the volume server stalls.
    async fn feed(
        &self,
        body: &mut ClientBody,
        sender: mpsc::Sender<Option<Bytes>>,
        url: &str,
    ) -> Problem {
        let mut chunks = pin!(body.chunks());
        loop {
            let chunk = match chunks.next().await.transpose() {
                Ok(chunk) => chunk,
                Err(problem) => return problem,
            };
            let has_ended = chunk.is_none();
            match timeout(self.stall_limit, sender.send(chunk)).await {
                Ok(Ok(())) if !has_ended => continue,
                // The request takes no more data, so only wait for its response.
                Ok(_) => sleep(self.stall_limit).await,
                Err(_) => {}
            }
            return stalled(url, self.stall_limit);
        }
    }
}

/// The destination and metadata of an upload.
pub struct Target<'a> {
    pub place: &'a ServerLocation,
    pub fid: Fid,
    /// The file's modification time, in seconds since 1970, exactly as the client sent it.
    pub stamp: Option<&'a str>,
    pub chunk_of: Option<UploadId>,
    /// The whole query string of the client's request.
    pub query: &'a str,
    pub headers: &'a HeaderMap,
    /// The token for the volume server, if it needs one.
    pub token: Option<(HeaderName, HeaderValue)>,
    /// A client and the address of the volume server's cluster port, if its public port takes no
    /// untrusted uploads.
    pub cluster_port: Option<(&'a PeerClient, String)>,
}

impl Target<'_> {
    /// Builds the upload request to the volume server. `length` is the length of a streamed body,
    /// if the client gave it.
    fn request(&self, body: Body, length: Option<u64>) -> axum::http::Result<Request<Body>> {
        let Self { fid, stamp, chunk_of, query: client_query, headers, token, .. } = self;
        let encoded = |stamp| utf8_percent_encode(stamp, NON_ALPHANUMERIC);
        let mut parameters = Vec::from_iter(stamp.map(|stamp| format!("ts={}", encoded(stamp))));
        parameters.extend(chunk_of.map(UploadId::parameter));
        let query = if parameters.is_empty() {
            String::new()
        } else {
            format!("?{}", parameters.join("&"))
        };
        let prefix = if self.cluster_port.is_some() { TRUSTED_PREFIX } else { "" };
        let mut request = Request::post(format!("{prefix}/{fid}{query}"))
            .header(SUBMIT_QUERY, client_query.as_bytes());
        let relayed = headers.iter().filter(|(name, _)| is_relayed(name));
        for (name, value) in relayed.chain(token.iter().map(|(name, value)| (name, value))) {
            request = request.header(name, value);
        }
        if let Some(length) = length {
            request = request.header(header::CONTENT_LENGTH, length);
        }
        request.body(body)
    }
}

/// Whether a header describes the file, and so is passed on. Other headers concern the connection
/// or this server.
pub(super) fn is_relayed(name: &HeaderName) -> bool {
    let is_about_body = name.as_str().starts_with("content-") && *name != header::CONTENT_LENGTH;
    is_about_body || name.as_str().starts_with("seaweed-")
}

/// Converts a failed upload to the client's error. If no connection was made, nothing was stored.
/// Otherwise the outcome is unknown, unless the volume server refused it.
fn failure(url: &str, error: PeerError) -> Problem {
    match error {
        PeerError::Refused { code: Some(code), message, .. } => Problem::new(code, message),
        PeerError::Unreachable { source, .. } if source.is_connect() => {
            let message = format!(
                "volume server {url} is unreachable ({source}); nothing was stored: retry the \
                 upload"
            );
            Problem::new(Code::VolumeUnavailable, message)
        }
        error => unknown_outcome(error),
    }
}

/// The error for an upload that made no progress. Its outcome is unknown, because the server may
/// have stored all of it.
fn stalled(url: &str, limit: Duration) -> Problem {
    let message = format!(
        "the upload to volume server {url} made no progress for {} seconds: upload the file again \
         to get a new fid",
        limit.as_secs()
    );
    Problem::new(Code::WriteUnknown, message)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use axum::{Json, Router, http::StatusCode, routing::post};
    use dulse_shared::net::{incoming::Incoming, tasks::Tasks};
    use futures_util::stream;
    use http_body_util::BodyExt;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(400);

    fn slow_body() -> ClientBody {
        let pieces = stream::iter(0..10).then(|_| async {
            tokio::time::sleep(LIMIT / 4).await;
            Ok::<_, std::io::Error>("0123456789")
        });
        let headers = HeaderMap::new();
        ClientBody::new(&headers, Incoming::new(&headers, Body::from_stream(pieces)), 1 << 20)
    }

    #[tokio::test]
    async fn an_upload_may_take_long_but_a_volume_server_may_not_be_silent() {
        static IS_DEAF: AtomicBool = AtomicBool::new(false);
        let take = |body: Body| async {
            if IS_DEAF.load(Ordering::SeqCst) {
                tokio::time::sleep(10 * LIMIT).await;
            }
            let size = body.collect().await.unwrap().to_bytes().len() as u64;
            (StatusCode::CREATED, Json(UploadResponse { size, ..UploadResponse::default() }))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = listener.local_addr().unwrap().to_string();
        let routes = Router::new().route("/{fid}", post(take));
        Tasks::new().spawn_contained(async move { axum::serve(listener, routes).await.unwrap() });
        let relay = Relay {
            stall_limit: LIMIT,
            ..Relay::new(None, std::env::temp_dir(), DiskProgress::default())
        };
        let place = ServerLocation {
            server: dulse_shared::id::ServerId::from(1),
            public_url: url.clone(),
            follows_request_host: false,
            url,
            data_center: String::new(),
            rack: String::new(),
        };
        let fid = "3,01637037d6".parse().unwrap();
        let headers = HeaderMap::new();
        let target = Target {
            place: &place,
            fid,
            stamp: None,
            chunk_of: None,
            query: "",
            headers: &headers,
            token: None,
            cluster_port: None,
        };
        let mut slow = slow_body();
        let mut upload = relay.receive(&mut slow).await.unwrap();
        let stored = relay.send(&target, &mut upload).await.unwrap();
        assert_eq!(stored.size, 100);
        IS_DEAF.store(true, Ordering::SeqCst);
        assert!(upload.rewind().await);
        let Err(problem) = relay.send(&target, &mut upload).await else {
            panic!("it never answered");
        };
        assert_eq!(problem.code, Code::WriteUnknown);
        assert!(problem.message.contains("made no progress"), "{problem}");
    }
}
