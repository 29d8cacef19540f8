//! Relays an upload to a volume server, unchanged and in bounded memory.
//!
//! A small body is buffered, so that another volume can be tried if the first refuses it. A larger
//! one is streamed, and sent only once.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderName, HeaderValue, Request, header},
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    net::{
        incoming::{broke_off, max_body_bytes, too_large},
        peer::{PeerClient, PeerError},
        public_tls::Authorities,
    },
    wire::{Code, Problem, SUBMIT_QUERY, UploadResponse},
};
use futures_util::TryStreamExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::client_body::{ClientBody, Passage};
use crate::volume_layout::ServerLocation;

/// Bodies up to this size are buffered, which covers most files.
const MAX_KEPT_BYTES: u64 = 1 << 20;
/// Concurrently buffered bodies, 64 MiB in total. Further ones are streamed.
const MAX_KEPT_BODIES: usize = 64;
/// A volume server that neither reads nor responds for this long has failed. It exceeds both the
/// server's own wait for capacity and the longest pause that a client may make. A whole upload has
/// no deadline, because it may be large and its link slow.
const STALL_LIMIT: Duration = Duration::from_secs(120);

/// Sends uploads to volume servers.
pub(crate) struct Relay {
    pub(super) http: PeerClient,
    kept: Arc<Semaphore>,
    stall_limit: Duration,
}

/// The body of an upload.
pub(super) enum Upload {
    /// Buffered, so it can be sent more than once.
    Kept {
        bytes: Bytes,
        /// Its share of the buffer memory.
        _permit: OwnedSemaphorePermit,
    },
    /// Still arriving from the client, so it can be sent once.
    Streamed {
        /// From `Content-Length`.
        length: Option<u64>,
    },
}

impl Relay {
    /// `authorities` are the CAs of the volume servers' certificates.
    pub(crate) fn new(authorities: Option<&Authorities>) -> Self {
        let kept = Arc::new(Semaphore::new(MAX_KEPT_BODIES));
        let http = PeerClient::for_public_ports(authorities);
        Self { http, kept, stall_limit: STALL_LIMIT }
    }

    /// Buffers a small body if there is memory for it, and otherwise leaves it to be streamed.
    pub(super) async fn receive(
        &self,
        headers: &HeaderMap,
        body: &ClientBody,
        max_needle_bytes: u64,
    ) -> Result<Upload, Problem> {
        let length = content_length(headers);
        if length.is_some_and(|length| length > max_body_bytes(max_needle_bytes)) {
            return Err(too_large(max_needle_bytes));
        }
        let is_small = length.is_some_and(|length| length <= MAX_KEPT_BYTES);
        let permit = self.kept.clone().try_acquire_owned();
        match permit {
            Ok(permit) if is_small => {
                Ok(Upload::Kept { bytes: read_whole(body).await?, _permit: permit })
            }
            _ => Ok(Upload::Streamed { length }),
        }
    }

    /// Sends a body. `length` is that of a streamed one, if the client gave it.
    pub(super) async fn send(
        &self,
        target: &Target<'_>,
        body: Body,
        length: Option<u64>,
        passage: &Passage,
    ) -> Result<UploadResponse, Problem> {
        let Target { place, fid, stamp, query: client_query, headers, token } = target;
        let encoded = |stamp| utf8_percent_encode(stamp, NON_ALPHANUMERIC);
        let query = stamp.map(|stamp| format!("?ts={}", encoded(stamp))).unwrap_or_default();
        let mut request =
            Request::post(format!("/{fid}{query}")).header(SUBMIT_QUERY, *client_query);
        let relayed = headers.iter().filter(|(name, _)| is_relayed(name));
        for (name, value) in relayed.chain(token.iter().map(|(name, value)| (name, value))) {
            request = request.header(name, value);
        }
        if let Some(length) = length {
            request = request.header(header::CONTENT_LENGTH, length);
        }
        tokio::select! {
            response = self.http.call(&place.url, request.body(body), Duration::MAX) => {
                response.map_err(|error| passage.fault().unwrap_or_else(|| failure(&place.url, error)))
            }
            () = passage.stalled(self.stall_limit) => Err(stalled(&place.url, self.stall_limit)),
        }
    }
}

/// The destination and metadata of an upload.
pub(super) struct Target<'a> {
    pub(super) place: &'a ServerLocation,
    pub(super) fid: Fid,
    /// Its modification time, in seconds since 1970, as the client wrote it.
    pub(super) stamp: Option<&'a str>,
    /// All parameters of the client's request.
    pub(super) query: &'a str,
    pub(super) headers: &'a HeaderMap,
    /// The token for the volume server, if it needs one.
    pub(super) token: Option<(HeaderName, HeaderValue)>,
}

/// Headers that describe the file; the others concern the connection or this server.
fn is_relayed(name: &HeaderName) -> bool {
    let is_about_body = name.as_str().starts_with("content-") && *name != header::CONTENT_LENGTH;
    is_about_body || name.as_str().starts_with("seaweed-")
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

async fn read_whole(body: &ClientBody) -> Result<Bytes, Problem> {
    let passage = Passage::begin();
    let chunks = body.chunks(MAX_KEPT_BYTES, passage.clone());
    let whole = chunks.try_fold(Vec::new(), |mut whole, chunk| async move {
        whole.extend_from_slice(&chunk);
        Ok(whole)
    });
    match whole.await {
        Ok(whole) => Ok(Bytes::from(whole)),
        Err(error) => Err(passage.fault().unwrap_or_else(|| broke_off(&error))),
    }
}

/// Without a connection nothing can have been stored; after that only the volume server knows.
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
        error => {
            let message = format!(
                "the outcome of the upload is unknown: {error}; upload the file again to get a \
                 new fid"
            );
            Problem::new(Code::WriteUnknown, message)
        }
    }
}

/// The server may have stored the whole upload.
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
    use futures_util::{StreamExt, stream};
    use http_body_util::BodyExt;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(400);

    fn slow_body() -> ClientBody {
        let pieces = stream::iter(0..10).then(|_| async {
            tokio::time::sleep(LIMIT / 4).await;
            Ok::<_, std::io::Error>("0123456789")
        });
        ClientBody::new(Incoming::new(&HeaderMap::new(), Body::from_stream(pieces)))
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
        let relay = Relay { stall_limit: LIMIT, ..Relay::new(None) };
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
        let target =
            Target { place: &place, fid, stamp: None, query: "", headers: &headers, token: None };
        let passage = Passage::begin();
        let slow = Body::from_stream(ClientBody::chunks(&slow_body(), 1 << 20, passage.clone()));
        let stored = relay.send(&target, slow, None, &passage).await.unwrap();
        assert_eq!(stored.size, 100);
        IS_DEAF.store(true, Ordering::SeqCst);
        let Err(problem) = relay.send(&target, "x".into(), None, &Passage::begin()).await else {
            panic!("it never answered");
        };
        assert_eq!(problem.code, Code::WriteUnknown);
        assert!(problem.message.contains("made no progress"), "{problem}");
    }
}
