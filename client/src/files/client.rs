//! The client's assign, lookup, read and delete operations. Uploads are in `upload`.
//!
//! Masters only assign fids and locate volumes. Data flows directly between the client and the volume servers.

use std::{future::Future, sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    http::{
        Method, Request, Response,
        header::{ACCEPT_ENCODING, RANGE},
    },
};
use dulse_shared::{
    clock::Clock,
    id::{Collection, Fid, ReplicaPlacement, Ttl, VolumeId},
    net::{
        cluster_identity::ClusterIdentity,
        gateway::TRUSTED_PREFIX,
        peer::{PeerClient, PeerError},
        public_tls::Authorities,
        public_url::direct_address,
        routes,
        token::bearer,
    },
    wire::{
        AssignResponse, Code, DeleteResponse, EventList, FinalizedUpgrade, Location, LookupResponse,
    },
};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};

use super::{
    download::Download,
    location_cache::{LocationCache, Locations},
    masters::Masters,
    timeouts::Timeouts,
};
use crate::{error::ClientError, retry::BACKOFF};

/// The timeout for finalizing an upgrade. The leader queries every server before and after it
/// raises the feature level.
const FINALIZE_LIMIT: Duration = Duration::from_secs(60);
/// The maximum size of the response to a delete, which contains only the needle's size.
const MAX_RESPONSE_BYTES: usize = 4 << 10;

/// How long to wait for the repair of a read-only volume, retrying every [`REPAIR_PAUSE`].
const REPAIR_LIMIT: Duration = Duration::from_secs(30);
const REPAIR_PAUSE: Duration = Duration::from_millis(500);

/// A client for one cluster. Cheap to clone; clones share connection pools and caches.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<Inner>,
    pub(super) timeouts: Timeouts,
}

#[derive(Debug)]
struct Inner {
    /// The HTTP client for public ports.
    http: PeerClient,
    /// The HTTP client for cluster ports.
    peers: PeerClient,
    masters: Masters,
    /// The cluster address of the last known leader.
    leader: Mutex<Option<String>>,
    /// The cache of volume lookups. The lock is held for single operations, never across an await.
    locations: Mutex<LocationCache>,
    /// The needles of failed uploads that await deletion.
    leftovers: Mutex<Vec<Leftover>>,
    clock: Clock,
}

/// A needle that an upload may have written in vain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leftover {
    pub(super) fid: Fid,
    /// An abandoned manifest may list the chunks of the file that was stored after it.
    pub(super) is_manifest: bool,
}

/// The JWT in a master's lookup response.
#[derive(Deserialize)]
struct TokenResponse {
    auth: String,
}

/// The parameters of a fid assignment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AssignOptions {
    /// The collection; the default one is unnamed.
    pub collection: Collection,
    /// The replication; `None` uses the master's default.
    pub replication: Option<ReplicaPlacement>,
    /// The time to live.
    pub ttl: Ttl,
    /// The size of the upload, if known.
    pub data_bytes: Option<u64>,
}

impl AssignOptions {
    /// The query that asks a master for these options, and for `more`.
    pub(super) fn query_with(&self, more: &str) -> String {
        let Self { collection, replication, ttl, data_bytes } = self;
        let collection = utf8_percent_encode(collection.as_str(), NON_ALPHANUMERIC);
        let mut pairs = vec![format!("collection={collection}"), format!("ttl={ttl}")];
        pairs.extend(replication.map(|replication| format!("replication={replication}")));
        pairs.extend(data_bytes.map(|bytes| format!("dataSize={bytes}")));
        pairs.push(more.to_owned());
        pairs.retain(|pair| !pair.is_empty() && !pair.ends_with('='));
        pairs.join("&")
    }
}

impl Client {
    /// Creates a client from master addresses, each `host:port`. The other masters are discovered
    /// from the first that responds. No connection is opened yet.
    pub fn new<T: AsRef<str>>(masters: &[T]) -> Result<Self, ClientError> {
        Self::with_trust(masters, None, None)
    }

    /// Like [`Self::new`], with credentials. `identity` is needed to administer a cluster that has
    /// a secret, and makes the client a trusted one there. `authorities` enables TLS to public
    /// ports, and holds the CAs that verify their certificates.
    pub fn with_trust<T: AsRef<str>>(
        masters: &[T],
        identity: Option<&ClusterIdentity>,
        authorities: Option<&Authorities>,
    ) -> Result<Self, ClientError> {
        let http = PeerClient::for_public_ports(authorities);
        Self::with_connections(masters, http, PeerClient::new(identity))
    }

    /// Like [`Self::new`], for a server that has its clients of public and cluster ports already.
    pub fn with_connections<T: AsRef<str>>(
        masters: &[T],
        http: PeerClient,
        peers: PeerClient,
    ) -> Result<Self, ClientError> {
        let inner = Inner {
            masters: Masters::new(http.clone(), masters)?,
            http,
            peers,
            leader: Mutex::default(),
            locations: Mutex::default(),
            leftovers: Mutex::default(),
            clock: Clock::System,
        };
        Ok(Self { inner: Arc::new(inner), timeouts: Timeouts::default() })
    }

    /// Sets the time limits of this client and of its later clones.
    #[must_use]
    pub fn with_timeouts(self, timeouts: Timeouts) -> Self {
        Self { timeouts, ..self }
    }

    pub fn http(&self) -> &PeerClient {
        &self.inner.http
    }

    pub fn url_of(&self, server: &str, fid: Fid) -> String {
        self.http().url(server, format_args!("/{fid}"))
    }

    /// The HTTP client for cluster ports.
    pub fn peers(&self) -> &PeerClient {
        &self.inner.peers
    }

    pub(crate) fn masters(&self) -> &Masters {
        &self.inner.masters
    }

    pub(crate) fn leader(&self) -> &Mutex<Option<String>> {
        &self.inner.leader
    }

    pub(super) fn leftovers(&self) -> &Mutex<Vec<Leftover>> {
        &self.inner.leftovers
    }

    /// Reserves a fid. A fid that is never written uses no space.
    pub async fn assign(&self, options: &AssignOptions) -> Result<AssignResponse, ClientError> {
        self.assign_for(options, "").await
    }

    /// Like [`Self::assign`], with extra query parameters.
    pub(crate) async fn assign_for(
        &self,
        options: &AssignOptions,
        query: &str,
    ) -> Result<AssignResponse, ClientError> {
        let path = format!("/dir/assign?{}", options.query_with(query));
        self.fetch_trusted(&path, self.timeouts.assign).await
    }

    /// The volume servers that hold a volume, from the cache or from a master; never empty.
    pub async fn lookup(&self, volume: VolumeId) -> Result<Vec<Location>, ClientError> {
        let known = self.cached_lookup(volume);
        let known = if let Some(known) = known { known } else { self.ask(volume).await? };
        Ok(known.to_vec())
    }

    fn cached_lookup(&self, volume: VolumeId) -> Option<Locations> {
        let now = self.inner.clock.boot();
        self.inner.locations.lock().find(volume, now)
    }

    /// Looks up a volume's locations at a master, bypassing the cache, and caches the result.
    pub async fn ask(&self, volume: VolumeId) -> Result<Locations, ClientError> {
        let now = self.inner.clock.boot();
        let path = format!("/dir/lookup?volumeId={volume}");
        let answer = self.inner.masters.fetch(&path, self.timeouts.lookup).await;
        let answer: LookupResponse = answer.inspect_err(|error: &ClientError| {
            if error.code() == Some(Code::VolumeNotFound) {
                self.inner.locations.lock().forget(volume);
            }
        })?;
        let known: Locations = answer.locations.into();
        if known.is_empty() {
            return Err(no_location(volume));
        }
        self.inner.locations.lock().remember(volume, known.clone(), now);
        Ok(known)
    }

    /// Opens a file for reading, at the first server that has it.
    ///
    /// Fails with [`ClientError::NotFound`], or with the last error once the retries at all locations are exhausted.
    pub async fn read(&self, fid: Fid) -> Result<Download, ClientError> {
        let download = self.open(fid, "").await?;
        if !download.is_in_chunks() {
            return Ok(download);
        }
        Ok(match self.open_chunks(fid).await? {
            Some(chunks) => chunks.described_by(download),
            None => download,
        })
    }

    /// Sends a GET with `query`, without client-side chunk handling.
    pub async fn open(&self, fid: Fid, query: &str) -> Result<Download, ClientError> {
        let opened = self.at_each_location(fid.volume, |server| async move {
            let response = self.ask_for(Method::GET, &server, fid, query, None).await?;
            Ok(Download::new(fid, self.url_of(&server, fid), response, self.timeouts.read))
        });
        opened.await.map_err(|error| missing(fid, error))
    }

    /// Deletes a needle, and returns the size of its record, including metadata.
    ///
    /// A request with an unknown outcome is retried. If the retry finds no needle, the result is `Ok(0)`.
    pub async fn delete(&self, fid: Fid) -> Result<u64, ClientError> {
        self.delete_needle(fid, "").await
    }

    pub(super) async fn delete_needle(&self, fid: Fid, query: &str) -> Result<u64, ClientError> {
        let answer_was_lost = std::sync::atomic::AtomicBool::new(false);
        let lost = &answer_was_lost;
        let deleted = self.at_each_location(fid.volume, |server| async move {
            let answer = self.ask_for(Method::DELETE, &server, fid, query, None).await;
            let through_master = |master: String| async move {
                let request =
                    Request::delete(format!("{TRUSTED_PREFIX}/{fid}{query}")).body(Body::empty());
                Ok(self.peers().send(&master, request, self.timeouts.read).await?)
            };
            let answer = self.or_on_cluster_port(answer, through_master).await;
            let outcome_is_unknown = answer.as_ref().is_err_and(ClientError::has_unknown_outcome);
            lost.fetch_or(outcome_is_unknown, std::sync::atomic::Ordering::Relaxed);
            let body = to_bytes(answer?.into_body(), MAX_RESPONSE_BYTES).await;
            let deleted = body.ok().and_then(|body| serde_json::from_slice(&body).ok());
            Ok(deleted.map_or(0, |DeleteResponse { size }| size))
        });
        match deleted.await.map_err(|error| missing(fid, error)) {
            Err(ClientError::NotFound(_)) if answer_was_lost.into_inner() => Ok(0),
            outcome => outcome,
        }
    }

    /// Sends a request for a needle. On a 401, gets a token from a master and retries once.
    pub(super) async fn ask_for(
        &self,
        method: Method,
        server: &str,
        fid: Fid,
        query: &str,
        range: Option<&str>,
    ) -> Result<Response<Body>, ClientError> {
        let ask = async |token: &str| {
            let mut request = Request::builder().method(&method).uri(format!("/{fid}{query}"));
            if let Some((name, value)) = bearer(token) {
                request = request.header(name, value);
            }
            // With gzip, a range would select compressed bytes.
            let (name, value) = range.map_or((ACCEPT_ENCODING, "gzip"), |range| (RANGE, range));
            let request = request.header(name, value).body(Body::empty());
            self.http().send(server, request, self.timeouts.read).await.map_err(ClientError::from)
        };
        let answer = ask("").await;
        if !matches!(answer, Err(ClientError::Peer(PeerError::Refused { status: 401, .. }))) {
            return answer;
        }
        let purpose = if method == Method::DELETE { "" } else { "&read=yes" };
        let path = format!("/dir/lookup?fileId={fid}&verbose=true{purpose}");
        let TokenResponse { auth } = self.fetch_trusted(&path, self.timeouts.lookup).await?;
        ask(&auth).await
    }

    /// Raises the cluster to the highest feature level that its leader supports. This cannot be
    /// undone.
    ///
    /// The request is refused while a master or volume server runs an older version or is
    /// unreachable. It is safe to repeat.
    pub async fn finalize_upgrade(&self) -> Result<FinalizedUpgrade, ClientError> {
        self.post_to_the_leader(routes::FINALIZE_UPGRADE, &(), FINALIZE_LIMIT).await
    }

    /// Returns the events that a master recorded after `since_ms`. Pass 0 for all retained events.
    pub async fn events(&self, since_ms: u64) -> Result<EventList, ClientError> {
        self.fetch_from_master(&format!("/cluster/events?since={since_ms}")).await
    }

    pub async fn fetch_from_master<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<T, ClientError> {
        self.inner.masters.fetch(path, self.timeouts.lookup).await
    }

    /// Calls `attempt` at each location of a volume, then repeats the lookup and retries with
    /// backoff. A stale cache entry causes no delay, and cached locations are reused if no master
    /// responds. If the volume is read-only, for example because it is under-replicated, waits for
    /// its repair.
    pub(super) async fn at_each_location<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        volume: VolumeId,
        attempt: impl Fn(String) -> F,
    ) -> Result<T, ClientError> {
        let remembered = self.cached_lookup(volume);
        if let Some(known) = &remembered {
            match try_each(self, volume, known, &attempt).await {
                Err(error) if error.is_passing() => {}
                outcome => return outcome,
            }
        }
        let mut backoff = BACKOFF;
        let begun = self.inner.clock.boot();
        // Waiting for a repair has its own backoff, so that attempts remain for the transient error
        // that the end of the repair can cause.
        let mut repair_backoff = BACKOFF;
        loop {
            let known = match (self.ask(volume).await, &remembered) {
                (Err(ClientError::NoMasterAnswers { .. }), Some(known)) => known.clone(),
                (asked, _) => asked?,
            };
            let error = match try_each(self, volume, &known, &attempt).await {
                Err(error) if error.is_passing() => error,
                outcome => return outcome,
            };
            let pause = if error.code() == Some(Code::VolumeReadOnly) {
                let may_wait = self.inner.clock.since(begun) < REPAIR_LIMIT;
                repair_backoff.next().or(may_wait.then_some(REPAIR_PAUSE))
            } else {
                backoff.next()
            };
            tokio::time::sleep(pause.ok_or(error)?).await;
        }
    }
}

/// Tries each server in turn. A transient error invalidates the cache entry, because the volume may have moved.
async fn try_each<T, F: Future<Output = Result<T, ClientError>>>(
    client: &Client,
    volume: VolumeId,
    known: &Locations,
    attempt: &impl Fn(String) -> F,
) -> Result<T, ClientError> {
    let mut last_error = no_location(volume);
    for location in known.iter() {
        match attempt(direct_address(&location.url, &location.public_url).to_owned()).await {
            Err(error) if error.is_passing() => last_error = error,
            outcome => return outcome,
        }
        client.inner.locations.lock().forget(volume);
    }
    Err(last_error)
}

/// Maps a 404 to [`ClientError::NotFound`], unless it is the volume that was not found.
pub(super) fn missing(fid: Fid, error: ClientError) -> ClientError {
    let is_missing = matches!(error, ClientError::Peer(PeerError::Refused { status: 404, .. }))
        && error.code() != Some(Code::VolumeNotFound);
    if is_missing { ClientError::NotFound(fid) } else { error }
}

fn no_location(volume: VolumeId) -> ClientError {
    ClientError::unreadable("/dir/lookup", format!("no location for volume {volume}"))
}
