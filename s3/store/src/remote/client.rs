//! Sends signed requests over kept-alive connections. It follows no redirect, uses no proxy and never retries.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use axum::body::Body;
use dulse_shared::clock::Clock;
use http::{HeaderMap, header::SERVER};
use http_body_util::BodyExt;
use time::OffsetDateTime;
use tokio::time::timeout;

use super::{
    error::{RemoteError, RemoteResult},
    request::{Request, Signer},
    response::{Response, STALL_LIMIT, stalled},
};
use crate::{
    metadata::access::access_keys::Keys,
    protocol::connection::{HttpClient, describe, http_client, parse_url},
};

const DEFAULT_REGION: &str = "us-east-1";
const MAX_REGION_BYTES: usize = 64;
const MAX_KEY_BYTES: usize = 256;

/// A client of another S3 store.
pub struct Remote {
    client: HttpClient<Body>,
    signer: Signer,
    clock: Clock,
    is_seaweedfs: AtomicBool,
}

impl Remote {
    /// Creates a client, validating the settings without connecting. `certificates` are CA
    /// certificates in PEM, which replace the operating system's.
    pub fn new(
        url: &str,
        keys: Keys,
        region: Option<&str>,
        certificates: Option<&str>,
    ) -> Result<Self, String> {
        let only_host =
            "the URL must be http[s]://HOST[:PORT], without credentials, bucket or query";
        if url.contains(['@', '?', '#']) {
            return Err(only_host.to_owned());
        }
        let url = parse_url(url, ["http", "https"])?;
        if url.path() != "/" {
            return Err(only_host.to_owned());
        }
        let client = http_client(&url, certificates)?;
        let region = region.unwrap_or(DEFAULT_REGION);
        check_credential(&keys, region)?;
        let [scheme, authority, region] =
            [url.scheme(), url.authority(), region].map(str::to_owned);
        Ok(Self {
            client,
            signer: Signer { scheme, authority, region, keys },
            clock: Clock::default(),
            is_seaweedfs: AtomicBool::new(false),
        })
    }

    pub fn access_key(&self) -> &str {
        &self.signer.keys.access_key
    }

    pub fn is_tls(&self) -> bool {
        self.signer.scheme == "https"
    }

    /// Whether a response so far has named SeaweedFS as its server.
    pub fn is_seaweedfs(&self) -> bool {
        self.is_seaweedfs.load(Ordering::Relaxed)
    }

    fn note_server(&self, headers: &HeaderMap) {
        if headers.get_all(SERVER).iter().any(|name| name.as_bytes().starts_with(b"SeaweedFS")) {
            self.is_seaweedfs.store(true, Ordering::Relaxed);
        }
    }

    /// Signs and sends a request. A status other than 2xx is an error.
    pub async fn send(&self, request: Request) -> RemoteResult<Response> {
        let operation = request.operation();
        match self.exchange(request).await {
            Ok(response) => Ok(response.of_operation(operation)),
            Err(error) => Err(error.of_operation(operation.as_ref())),
        }
    }

    async fn exchange(&self, request: Request) -> RemoteResult<Response> {
        let now =
            OffsetDateTime::UNIX_EPOCH + std::time::Duration::from_nanos(self.clock.wall_ns());
        let has_progressed = Arc::new(AtomicBool::new(false));
        let request = request.sign(&self.signer, now)?.map(|body| {
            let has_progressed = has_progressed.clone();
            Body::new(body.map_frame(move |frame| {
                has_progressed.store(true, Ordering::Relaxed);
                frame
            }))
        });
        let mut response = pin!(self.client.request(request));
        loop {
            match timeout(STALL_LIMIT, &mut response).await {
                Ok(Ok(response)) => {
                    self.note_server(response.headers());
                    return Response::accept(response).await;
                }
                Ok(Err(error)) => return Err(RemoteError::Connection(describe(&error))),
                Err(_) if has_progressed.swap(false, Ordering::Relaxed) => {}
                Err(_) => return Err(stalled()),
            }
        }
    }
}

fn check_credential(keys: &Keys, region: &str) -> Result<(), String> {
    let is_field = |text: &str, max_bytes: usize| {
        (1..=max_bytes).contains(&text.len())
            && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
    };
    if !is_field(region, MAX_REGION_BYTES) || region.contains('/') {
        return Err(format!(
            "a region is a name like {DEFAULT_REGION}, of at most {MAX_REGION_BYTES} bytes"
        ));
    }
    if !is_field(&keys.access_key, MAX_KEY_BYTES) {
        return Err(format!(
            "an access key has 1 to {MAX_KEY_BYTES} ASCII characters, without spaces or commas"
        ));
    }
    if !(1..=MAX_KEY_BYTES).contains(&keys.secret_key.len()) {
        return Err(format!("a secret key has 1 to {MAX_KEY_BYTES} bytes"));
    }
    Ok(())
}
