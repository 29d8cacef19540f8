//! Relays an upload to a volume server, unchanged and in bounded memory.
//!
//! A body is buffered if there is memory for it, and otherwise spooled while it is streamed. Either
//! can therefore be sent to another volume if the first one fails.
//!
//! Each layer of a route copies the handler's future, so the parts that a small local upload does
//! not need are boxed.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, Request, header},
};
use bytes::Bytes;
use dulse_shared::{
    disk::progress::DiskProgress,
    id::Fid,
    memory::Pool,
    net::{
        gateway::TRUSTED_PREFIX,
        incoming::piped,
        peer::{PeerClient, PeerError},
        public_tls::Authorities,
    },
    wire::{Code, Problem, SUBMIT_QUERY, UploadResponse, chunk_mark::UploadId},
};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{sleep, timeout},
};

use super::{
    body_copy::copied_pieces,
    client_body::ClientBody,
    local_server::{LocalServer, unknown_outcome},
    spool::SpoolDir,
};
use crate::volume_layout::ServerLocation;

/// The maximum size of a body that may take the last of the memory budget. It covers most files.
const MAX_SMALL_BYTES: usize = 1 << 20;
/// The maximum size of a body that is buffered in memory. It covers a camera's photos, and the
/// chunks of a large file.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// How long a body may take to arrive before it gives up its buffer, if memory is short.
const BUFFER_PATIENCE: Duration = Duration::from_secs(1);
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
    /// The size of `memory`.
    memory_bytes: usize,
    pub(super) spools: Arc<SpoolDir>,
    stall_limit: Duration,
}

/// The body of an upload.
pub enum Upload<'a> {
    /// A whole body, which holds its share of the memory budget until its last clone is dropped.
    Buffered(Bytes),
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
            Self::Buffered(bytes) => Some(bytes.len() as u64),
            Self::Streamed { length, .. } => *length,
        }
    }

    pub(super) fn is_small(&self) -> bool {
        self.length().is_some_and(|length| length <= MAX_SMALL_BYTES as u64)
    }

    /// Returns a closure that tells whether the upload could still be restarted. It can be called
    /// while the upload is being sent.
    pub(super) fn rewind_test(&self) -> impl Fn() -> bool + use<> {
        let copy = match self {
            Self::Buffered(_) => None,
            Self::Streamed { body, .. } => Some(body.copy_token()),
        };
        move || copy.as_ref().is_none_or(|copy| copy.strong_count() > 0)
    }

    /// Prepares to send the upload again from its first byte, and returns whether that is possible.
    pub(super) async fn rewind(&mut self) -> bool {
        match self {
            Self::Buffered(_) => true,
            Self::Streamed { body, .. } => body.rewind().await,
        }
    }
}

/// Ties a share of the memory budget to the data that it pays for.
fn held(data: impl AsRef<[u8]> + Send + 'static, permit: OwnedSemaphorePermit) -> Bytes {
    struct Held<T> {
        data: T,
        _permit: OwnedSemaphorePermit,
    }

    impl<T: AsRef<[u8]>> AsRef<[u8]> for Held<T> {
        fn as_ref(&self) -> &[u8] {
            self.data.as_ref()
        }
    }

    Bytes::from_owner(Held { data, _permit: permit })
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
            memory_bytes: Pool::Relay.bytes() as usize,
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

    /// Buffers a body if there is memory for it, and otherwise leaves it to be streamed.
    pub async fn receive<'a>(&self, body: &'a mut ClientBody) -> Result<Upload<'a>, Problem> {
        self.receive_at_most(body.length()?, body).await
    }

    /// Like [`Self::receive`], for a body that is known not to exceed `max_bytes`, even if its length
    /// is unknown. Without that bound, a body is always streamed.
    pub(super) async fn receive_at_most<'a>(
        &self,
        max_bytes: Option<u64>,
        body: &'a mut ClientBody,
    ) -> Result<Upload<'a>, Problem> {
        let mut start = None;
        if let Some(permit) = max_bytes.and_then(|max_bytes| self.reserve(max_bytes)) {
            let mut data = Vec::new();
            let is_whole = tokio::select! {
                biased;
                read = body.read_whole(&mut data, permit.num_permits()) => match read? {
                    Some(only_chunk) => return Ok(Upload::Buffered(held(only_chunk, permit))),
                    None => true,
                },
                () = self.wants_memory_back() => false,
            };
            if is_whole {
                return Ok(Upload::Buffered(held(data, permit)));
            }
            start = Some((data, permit));
        }
        let copy = Box::pin(body.begin_copy(&self.spools, self.memory.clone())).await;
        if let Some((data, permit)) = start {
            Box::pin(copy.adopt(data, permit)).await;
        }
        Ok(Upload::Streamed { length: body.announced_length(), body })
    }

    /// Takes the memory for a body, without waiting. Large bodies leave half of it to small ones.
    fn reserve(&self, length: u64) -> Option<OwnedSemaphorePermit> {
        let length = usize::try_from(length).ok().filter(|it| *it <= MAX_BUFFERED_BYTES)?;
        let spared = if length <= MAX_SMALL_BYTES { 0 } else { self.memory_bytes / 2 };
        if self.memory.available_permits() < length + spared {
            return None;
        }
        self.memory.clone().try_acquire_many_owned(u32::try_from(length).ok()?).ok()
    }

    /// Resolves once a sender has proved slow, while more than a quarter of the memory is taken.
    async fn wants_memory_back(&self) {
        loop {
            sleep(BUFFER_PATIENCE).await;
            if self.memory.available_permits() < self.memory_bytes / 4 * 3 {
                return;
            }
        }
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
        let length = upload.length();
        let is_small = upload.is_small();
        let chunks = match upload {
            Upload::Buffered(bytes) => {
                if let Some(local) = self.local.get().filter(|local| local.url == *address) {
                    let request = target.request(bytes.clone().into(), length);
                    let stored =
                        timeout(self.stall_limit, local.upload(request.map_err(unknown_outcome)?));
                    return stored.await.unwrap_or_else(|_| Err(stalled(url, self.stall_limit)));
                }
                if is_small {
                    return call(bytes.clone().into(), None, self.stall_limit).await;
                }
                stream::iter(copied_pieces(bytes.clone())).map(Ok).boxed()
            }
            Upload::Streamed { body, .. } => body.chunks().boxed(),
        };
        let (sender, receiver) = mpsc::channel(1);
        tokio::select! {
            response = call(piped(receiver), length, Duration::MAX) => response,
            problem = Box::pin(self.feed(chunks, sender, url)) => Err(problem),
        }
    }

    /// Passes the body to [`piped`]. Returns only if the client fails, or the volume server stalls.
    async fn feed(
        &self,
        mut chunks: BoxStream<'_, Result<Bytes, Problem>>,
        sender: mpsc::Sender<Option<Bytes>>,
        url: &str,
    ) -> Problem {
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
    use http_body_util::BodyExt;

    use super::*;
    use crate::http::body_copy::PIECE_BYTES;

    const LIMIT: Duration = Duration::from_millis(400);

    fn slow_body() -> ClientBody {
        let pieces = stream::iter(0..10).then(|_| async {
            tokio::time::sleep(LIMIT / 4).await;
            Ok::<_, std::io::Error>("0123456789")
        });
        let headers = HeaderMap::new();
        ClientBody::new(&headers, Incoming::new(&headers, Body::from_stream(pieces)), 1 << 20)
    }

    /// A body of `length` bytes, whose last eighth arrives only after `delay`.
    fn delayed_body(length: usize, delay: Duration) -> (ClientBody, Vec<u8>) {
        let data: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        let (start, end) = data.split_at(length / 8 * 7);
        let pieces = [(Duration::ZERO, start.to_vec()), (delay, end.to_vec())];
        let pieces = stream::iter(pieces).then(|(delay, piece)| async move {
            tokio::time::sleep(delay).await;
            Ok::<_, std::io::Error>(piece)
        });
        let headers = HeaderMap::from_iter([(header::CONTENT_LENGTH, length.into())]);
        let incoming = Incoming::new(&headers, Body::from_stream(pieces));
        (ClientBody::new(&headers, incoming, 256 << 20), data)
    }

    fn relay_with(memory_bytes: usize) -> Relay {
        Relay {
            memory: Semaphore::new(memory_bytes).into(),
            memory_bytes,
            ..Relay::new(None, std::env::temp_dir(), DiskProgress::default())
        }
    }

    fn place_at(url: String) -> ServerLocation {
        ServerLocation {
            server: dulse_shared::id::ServerId::from(1),
            public_url: url.clone(),
            follows_request_host: false,
            url,
            data_center: String::new(),
            rack: String::new(),
        }
    }

    fn target_at<'a>(place: &'a ServerLocation, headers: &'a HeaderMap) -> Target<'a> {
        Target {
            place,
            fid: "3,01637037d6".parse().unwrap(),
            stamp: None,
            chunk_of: None,
            query: "",
            headers,
            token: None,
            cluster_port: None,
        }
    }

    #[tokio::test]
    async fn a_photo_is_buffered_if_it_leaves_half_of_the_memory() {
        for (memory_bytes, is_buffered) in [(6 << 20, true), (5 << 20, false)] {
            let relay = relay_with(memory_bytes);
            let (mut body, data) = delayed_body(3 << 20, Duration::ZERO);
            let upload = relay.receive(&mut body).await.unwrap();
            assert_eq!(matches!(&upload, Upload::Buffered(bytes) if *bytes == data), is_buffered);
            drop(upload);
            assert_eq!(relay.memory.available_permits(), memory_bytes);
        }
    }

    #[tokio::test]
    async fn a_body_without_a_length_is_buffered_if_it_has_a_bound() {
        let relay = relay_with(64 << 20);
        let mut body = slow_body();
        let upload = relay.receive_at_most(Some(3 << 20), &mut body).await.unwrap();
        assert!(matches!(&upload, Upload::Buffered(bytes) if *bytes == "0123456789".repeat(10)));
        drop(upload);
        assert_eq!(relay.memory.available_permits(), 64 << 20);
    }

    #[tokio::test]
    async fn the_bound_of_a_streamed_body_is_not_taken_for_its_length() {
        let mut body = slow_body();
        let upload = relay_with(4 << 20).receive_at_most(Some(3 << 20), &mut body).await.unwrap();
        assert!(matches!(upload, Upload::Streamed { length: None, .. }));
    }

    #[tokio::test]
    async fn a_slow_sender_gives_up_its_buffer_if_memory_is_short() {
        let relay = relay_with(8 << 20);
        let (mut body, data) = delayed_body(3 << 20, 4 * BUFFER_PATIENCE);
        let Upload::Streamed { body, .. } = relay.receive(&mut body).await.unwrap() else {
            panic!("it held the memory until its end");
        };
        for _ in 0..2 {
            let chunks: Vec<_> = body.chunks().map(|it| it.unwrap().to_vec()).collect().await;
            assert!(chunks.concat() == data);
            assert_eq!(relay.memory.available_permits(), 8 << 20);
            assert!(body.rewind().await);
        }
    }

    #[tokio::test]
    async fn a_slow_sender_keeps_its_retry_without_a_spool() {
        let scratch = tempfile::tempdir().unwrap();
        let spools = SpoolDir::new(scratch.path().join("missing"), DiskProgress::default());
        let relay = Relay { spools, ..relay_with(8 << 20) };
        let (mut body, data) = delayed_body(7 << 19, 4 * BUFFER_PATIENCE);
        let Upload::Streamed { body, .. } = relay.receive(&mut body).await.unwrap() else {
            panic!("it held the memory until its end");
        };
        for _ in 0..2 {
            let chunks: Vec<_> = body.chunks().map(|it| it.unwrap().to_vec()).collect().await;
            assert!(chunks.concat() == data);
            assert_eq!(chunks[0].len(), PIECE_BYTES, "a slow link must show progress");
            assert!(body.rewind().await);
        }
    }

    #[tokio::test]
    async fn a_hung_server_holds_no_memory_of_a_failed_upload() {
        let never_reads = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let place = place_at(never_reads.local_addr().unwrap().to_string());
        let relay = Relay { stall_limit: LIMIT, ..relay_with(64 << 20) };
        let (mut body, _) = delayed_body(32 << 20, Duration::ZERO);
        let mut upload = relay.receive(&mut body).await.unwrap();
        assert!(matches!(upload, Upload::Buffered(_)));
        let sent = relay.send(&target_at(&place, &HeaderMap::new()), &mut upload).await;
        assert!(sent.is_err_and(|problem| problem.code == Code::WriteUnknown));
        drop(upload);
        assert_eq!(relay.memory.available_permits(), 64 << 20);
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
        let place = place_at(url);
        let headers = HeaderMap::new();
        let target = target_at(&place, &headers);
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
