//! Spools the listing of each volume, from whichever replica can give it whole.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_backup::directory::inventory;
use dulse_client::{Client, Code, HealthyServer};
use dulse_shared::{
    id::{Collection, VolumeId},
    plural::counted,
    process::{Exit, failed, progress_bar::styled},
    protocol::listing::ROUTE,
    wire::VolumeSpec,
};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use super::{
    buckets::Buckets,
    errors::failure,
    scratch::{Scratch, Stream},
    spool::{Spool, SpoolWriter},
};

const CONCURRENCY: usize = 4;
/// How often a volume is begun again, after a vacuum or at another replica.
const MAX_RESTARTS: usize = 3;
const RESTART_PAUSE: Duration = Duration::from_millis(500);
/// How long a server may send nothing.
const SILENCE_LIMIT: Duration = Duration::from_secs(120);

pub(super) struct Listing {
    pub(super) volumes: BTreeMap<VolumeId, ListedVolume>,
    /// Each chunk and its manifest, by the volume of the chunk.
    pub(super) references: Buckets<2>,
    /// What could not be read.
    pub(super) problems: Vec<String>,
}

pub(super) struct ListedVolume {
    pub(super) collection: Collection,
    pub(super) spool: Option<Spool>,
    /// Whether a needle that the spool lacks is known not to exist.
    pub(super) is_complete: bool,
}

enum Fetched {
    Spooled(Spool),
    Deleted,
    Failed(String),
}

pub(super) async fn fetch_all(
    client: &Client,
    collection: Option<&Collection>,
    scratch: &Arc<Scratch>,
) -> Result<Listing, Exit> {
    let mut specs = inventory(client).await.map_err(failed)?.volumes;
    specs.retain(|spec| collection.is_none_or(|wanted| spec.collection == *wanted));
    if let Some(collection) = collection
        && specs.is_empty()
    {
        return Err(unknown_collection(collection));
    }
    let servers = &client.health().await.map_err(failed)?.servers;
    let bar = styled("listing", Some(specs.len() as u64), "{msg} {pos} of {len} volumes");
    let fetch =
        async |spec: VolumeSpec| (fetch_volume(client, servers, spec.id, scratch).await, spec);
    let mut fetches = stream::iter(specs).map(fetch).buffer_unordered(CONCURRENCY);
    let references = Buckets::new(Arc::clone(scratch));
    let mut listing = Listing { volumes: BTreeMap::new(), references, problems: Vec::new() };
    while let Some((fetched, spec)) = fetches.next().await {
        listing.add(spec, fetched?)?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    listing.references.flush().map_err(failure)?;
    Ok(listing)
}

pub(super) fn unknown_collection(collection: &Collection) -> Exit {
    let name = collection.as_str();
    Exit::Failed(format!("the collection {name:?} has no such files: see `dulse collection list`"))
}

impl Listing {
    fn add(&mut self, spec: VolumeSpec, fetched: Fetched) -> Result<(), Exit> {
        let (spool, problem) = match fetched {
            Fetched::Spooled(mut spool) => {
                for reference in std::mem::take(&mut spool.references) {
                    self.references.push(reference).map_err(failure)?;
                }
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
}

async fn fetch_volume(
    client: &Client,
    servers: &[HealthyServer],
    id: VolumeId,
    scratch: &Arc<Scratch>,
) -> Result<Fetched, Exit> {
    let mut partial = None;
    let mut reason = String::new();
    for attempt in 0..=MAX_RESTARTS {
        if attempt > 0 {
            tokio::time::sleep(RESTART_PAUSE).await;
        }
        let locations = match client.ask(id).await {
            Ok(locations) => locations,
            Err(error)
                if error.code() == Some(Code::VolumeNotFound) && !is_recorded(client, id).await =>
            {
                return Ok(Fetched::Deleted);
            }
            Err(error) => {
                reason = error.to_string();
                break;
            }
        };
        let is_holder = |server: &&HealthyServer| locations.iter().any(|it| server.is_at(it));
        let holders: Vec<_> = servers.iter().filter(is_holder).collect();
        let Some(server) = holders.iter().cycle().nth(attempt) else {
            "it has moved to a new server".clone_into(&mut reason);
            break;
        };
        match download(client, server, id, scratch.stream()).await? {
            Ok(spool) if spool.unreadable.is_none() || attempt + 1 >= holders.len() => {
                return Ok(Fetched::Spooled(spool));
            }
            Ok(spool) => partial = Some(spool),
            Err(why) => reason = why,
        }
    }
    Ok(partial.map_or(Fetched::Failed(reason), Fetched::Spooled))
}

/// Whether the leader may still have the volume. Another master can lag behind it.
async fn is_recorded(client: &Client, id: VolumeId) -> bool {
    let listed = inventory(client).await.ok();
    listed.is_none_or(|listed| listed.volumes.iter().any(|spec| spec.id == id))
}

/// The inner error says why this server has not given the whole listing.
async fn download(
    client: &Client,
    server: &HealthyServer,
    id: VolumeId,
    lines: Stream,
) -> Result<Result<Spool, String>, Exit> {
    let address = &server.cluster_url;
    let mut pieces = match client.peers().download(address, &format!("{ROUTE}?volume={id}")).await {
        Ok(body) => body.into_data_stream(),
        Err(error) => return Ok(Err(error.to_string())),
    };
    let mut writer = SpoolWriter::new(lines);
    loop {
        match timeout(SILENCE_LIMIT, pieces.next()).await {
            Ok(Some(Ok(piece))) => writer.append(&piece).map_err(failure)?,
            Ok(Some(Err(error))) => return Ok(Err(format!("{address} broke off: {error}"))),
            Ok(None) => return Ok(writer.finish()),
            Err(_) => return Ok(Err(format!("{address} has stalled"))),
        }
    }
}
