//! Spools the listing of each volume, from whichever replica can give it whole.

use std::{
    collections::{BTreeMap, HashSet},
    io,
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    id::{Collection, Fid, VolumeId},
    net::routes,
    plural::counted,
    wire::{Code, VolumeSpec, chunk_mark::UploadId, listing::ListedNeedle, queries::ListingQuery},
};
use futures_util::{StreamExt, stream};

use super::{
    buckets::Buckets,
    scratch::Scratch,
    spool::{Spool, SpoolWriter},
};
use crate::{
    admin::{cluster_health::HealthyServer, json_lines::JsonLines},
    error::ClientError,
    event::{Event, Observer},
    files::client::Client,
};

const CONCURRENCY: usize = 4;
/// How often a volume is begun again, after a vacuum or at another replica.
const MAX_RESTARTS: usize = 3;
const RESTART_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope<'a> {
    Collection(&'a Collection),
    All,
    /// Manifests, marked chunks and expired needles. An older server lists all live needles instead.
    ForErase,
}

/// The listings of all volumes in a scope.
pub(crate) struct Spooled {
    pub(crate) volumes: BTreeMap<VolumeId, ListedVolume>,
    /// Each chunk and its manifest, by the volume of the chunk.
    pub(super) references: Buckets<2>,
    /// The uploads that have a draft.
    drafts: HashSet<UploadId>,
    /// What could not be read.
    pub(crate) problems: Vec<String>,
}

pub(crate) struct ListedVolume {
    pub(super) collection: Collection,
    spool: Option<Spool>,
    /// Whether a needle that the spool lacks is known not to exist.
    pub(super) is_complete: bool,
}

enum Fetched {
    Spooled(Spool),
    Deleted,
    Failed(String),
}

struct Fetcher<'a> {
    client: &'a Client,
    servers: Vec<HealthyServer>,
    scope: Scope<'a>,
    scratch: &'a Arc<Scratch>,
}

pub(crate) async fn fetch_all(
    client: &Client,
    scope: Scope<'_>,
    scratch: &Arc<Scratch>,
    observer: &Observer,
) -> Result<Spooled, ClientError> {
    let mut specs = client.inventory().await?.volumes;
    if let Scope::Collection(wanted) = scope {
        specs.retain(|spec| spec.collection == *wanted);
        if specs.is_empty() {
            return Err(unknown_collection(wanted));
        }
    }
    let total = specs.len() as u64;
    let fetcher = &Fetcher { client, servers: client.health().await?.servers, scope, scratch };
    let fetch = |spec: VolumeSpec| async move { (fetcher.fetch(spec.id).await, spec) };
    let mut fetches = stream::iter(specs).map(fetch).buffer_unordered(CONCURRENCY);
    let references = Buckets::new(Arc::clone(scratch));
    let mut spooled = Spooled {
        volumes: BTreeMap::new(),
        references,
        drafts: HashSet::new(),
        problems: Vec::new(),
    };
    while let Some((fetched, spec)) = fetches.next().await {
        fetched.and_then(|fetched| spooled.add(spec, fetched)).map_err(ClientError::of_scratch)?;
        observer.notify(Event::Listed { done: spooled.volumes.len() as u64, total });
    }
    observer.notify(Event::StepEnded);
    spooled.references.flush().map_err(ClientError::of_scratch)?;
    Ok(spooled)
}

pub(crate) fn unknown_collection(collection: &Collection) -> ClientError {
    let name = collection.as_str();
    ClientError::Invalid(format!(
        "the collection {name:?} has no such files: see `dulse collection list`"
    ))
}

/// Runs a step that blocks on files.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other).flatten()
}

/// The servers among `servers` that serve a volume now.
pub(crate) async fn holders_of<'a>(
    client: &Client,
    servers: &'a [HealthyServer],
    id: VolumeId,
) -> Result<Vec<&'a HealthyServer>, ClientError> {
    let locations = client.ask(id).await?;
    Ok(servers.iter().filter(|server| locations.iter().any(|it| server.is_at(it))).collect())
}

impl Spooled {
    fn add(&mut self, spec: VolumeSpec, fetched: Fetched) -> io::Result<()> {
        let (spool, problem) = match fetched {
            Fetched::Spooled(mut spool) => {
                for reference in std::mem::take(&mut spool.references) {
                    self.references.push(reference)?;
                }
                self.drafts.extend(std::mem::take(&mut spool.drafts));
                let problem = spool.unreadable.as_ref().map(|(count, first)| {
                    format!("{} cannot be read, such as {first}", counted(count, "record"))
                });
                (Some(spool), problem)
            }
            Fetched::Deleted => (None, None),
            Fetched::Failed(reason) => (None, Some(reason)),
        };
        let is_complete = problem.is_none();
        self.problems.extend(problem.map(|problem| format!("volume {}: {problem}", spec.id)));
        self.volumes
            .insert(spec.id, ListedVolume { collection: spec.collection, spool, is_complete });
        Ok(())
    }

    /// The needles of a volume that a live manifest lists.
    pub(crate) fn chunks_in(&self, id: VolumeId) -> io::Result<HashSet<Fid>> {
        Ok(self.references.read(id)?.into_iter().map(|[chunk, _]| chunk).collect())
    }

    /// Whether a needle is a chunk of an upload that has a draft, which may be about to list it.
    pub(super) fn is_being_uploaded(&self, needle: &ListedNeedle) -> bool {
        needle.chunk_of.is_some_and(|upload| self.drafts.contains(&upload))
    }

    /// Visits the needles of a volume that no live manifest lists: files, and leftover chunks.
    pub(crate) fn for_each_unreferenced(
        &self,
        id: VolumeId,
        mut visit: impl FnMut(&Collection, ListedNeedle) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(volume) = self.volumes.get(&id) else { return Ok(()) };
        let chunks = self.chunks_in(id)?;
        volume.for_each(|needle| {
            if chunks.contains(&needle.fid) || self.is_being_uploaded(&needle) {
                Ok(())
            } else {
                visit(&volume.collection, needle)
            }
        })
    }
}

impl ListedVolume {
    pub(super) fn for_each(
        &self,
        visit: impl FnMut(ListedNeedle) -> io::Result<()>,
    ) -> io::Result<()> {
        self.spool.as_ref().map_or(Ok(()), |spool| spool.for_each(visit))
    }

    pub(crate) fn expired_needles(&self) -> io::Result<Vec<ListedNeedle>> {
        let spool = self.spool.as_ref().filter(|spool| spool.has_expired_needles);
        spool.map_or(Ok(Vec::new()), Spool::expired_needles)
    }

    /// Whether no replica has given a listing.
    pub(crate) fn has_failed(&self) -> bool {
        self.spool.is_none() && !self.is_complete
    }
}

impl Fetcher<'_> {
    async fn fetch(&self, id: VolumeId) -> io::Result<Fetched> {
        let mut partial = None;
        let mut reason = String::new();
        for attempt in 0..=MAX_RESTARTS {
            if attempt > 0 {
                tokio::time::sleep(RESTART_PAUSE).await;
            }
            let holders = match holders_of(self.client, &self.servers, id).await {
                Ok(holders) => holders,
                Err(error)
                    if error.code() == Some(Code::VolumeNotFound)
                        && !self.is_recorded(id).await =>
                {
                    return Ok(Fetched::Deleted);
                }
                Err(error) => {
                    reason = error.to_string();
                    break;
                }
            };
            let Some(server) = holders.iter().cycle().nth(attempt).copied() else {
                "it has moved to a new server".clone_into(&mut reason);
                break;
            };
            match self.download(server, id).await? {
                Ok(spool) if spool.unreadable.is_none() || attempt + 1 >= holders.len() => {
                    return Ok(Fetched::Spooled(spool));
                }
                Ok(spool) => partial = Some(spool),
                Err(why) => reason = format!("{}: {why}", server.url),
            }
        }
        Ok(partial.map_or(Fetched::Failed(reason), Fetched::Spooled))
    }

    /// Whether the leader may still have the volume. Another master can lag behind it.
    async fn is_recorded(&self, id: VolumeId) -> bool {
        let listed = self.client.inventory().await.ok();
        listed.is_none_or(|listed| listed.volumes.iter().any(|spec| spec.id == id))
    }

    /// The inner error says why this server has not given the whole listing.
    async fn download(
        &self,
        server: &HealthyServer,
        id: VolumeId,
    ) -> io::Result<Result<Spool, String>> {
        let route = routes::LIST_FILES
            .with(&ListingQuery { volume: id, erase: self.scope == Scope::ForErase });
        let mut response = match self.client.peers().download(&server.cluster_url, route).await {
            Ok(body) => JsonLines::new(body),
            Err(error) => return Ok(Err(error.to_string())),
        };
        let mut writer = SpoolWriter::new(self.scratch.stream());
        loop {
            let lines = match response.next().await {
                Ok(lines) => lines,
                Err(why) => return Ok(Err(why)),
            };
            writer.store(&lines)?;
            match writer.examine(&lines) {
                Ok(false) => {}
                ended => return Ok(ended.map(|_| writer.finish())),
            }
        }
    }
}
