//! Reads shards wherever they are: from this server's disks, or through the cluster ports of their
//! holders.

use std::{collections::HashMap, io, ops::Range, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{
    clock::{BootTime, Clock},
    id::ServerId,
    net::{
        peer::{PeerClient, PeerError},
        route::Get,
    },
    wire::{Neighbour, ShardId},
};
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::runtime::Handle;

use super::{
    routes::{self, ShardQuery},
    shard_store::ShardStore,
};
use crate::{
    disk::ShardFile,
    erasure::{PAGE_BYTES, ShardAccess, ShardProximity, Trailer},
    io::blocking::on_blocking_pool,
    store::{Neighbours, Store, shared_neighbours},
};

/// The timeout of one request to a shard's holder.
const LIMIT: Duration = Duration::from_secs(10);
/// How long reads avoid a holder after it has failed or been slow.
const SUSPECT_FOR: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct RemoteShards {
    me: ServerId,
    local: Arc<ShardStore>,
    pub(super) peers: PeerClient,
    /// The server addresses from the masters' polls. Until the first poll, the addresses that came
    /// with volume configurations are used.
    polled: RwLock<HashMap<ServerId, Neighbour>>,
    neighbours: Arc<Neighbours>,
    failed_at: RwLock<HashMap<ServerId, BootTime>>,
    clock: Clock,
    runtime: Handle,
}

impl RemoteShards {
    pub(super) fn new(store: &Store, local: Arc<ShardStore>, peers: PeerClient) -> Self {
        Self {
            me: store.server(),
            local,
            peers,
            polled: RwLock::default(),
            neighbours: shared_neighbours(store),
            failed_at: RwLock::default(),
            clock: store.shared().clock.clone(),
            runtime: Handle::current(),
        }
    }

    pub(super) fn meet(&self, servers: Vec<Neighbour>) {
        self.polled.write().extend(servers.into_iter().map(|known| (known.server, known)));
    }

    /// The address of a server's cluster port.
    pub(super) fn address(&self, server: ServerId) -> io::Result<String> {
        let unknown = || io::Error::other(format!("the address of server {server} is unknown"));
        self.find(server).map(|known| known.cluster_url).ok_or_else(unknown)
    }

    fn find(&self, server: ServerId) -> Option<Neighbour> {
        let polled = self.polled.read().get(&server).cloned();
        polled.or_else(|| self.neighbours.find(server))
    }

    async fn download(&self, holder: ServerId, query: &ShardQuery) -> io::Result<Bytes> {
        let address = self.address(holder)?;
        let route = routes::PAGES.with(query);
        let limit = query.count as usize * PAGE_BYTES;
        let pages = async {
            let body: Body = self.peers.download(&address, route).await.map_err(|error| {
                // Do not avoid a holder that refuses one shard, because it can still serve its
                // others.
                if !matches!(error, PeerError::Refused { .. }) {
                    self.note_slow(holder);
                }
                io::Error::other(error)
            })?;
            axum::body::to_bytes(body, limit).await.map_err(io::Error::other)
        };
        tokio::time::timeout(LIMIT, pages).await?
    }

    async fn ask<A: serde::de::DeserializeOwned>(
        &self,
        route: Get<A, ShardQuery>,
        query: ShardQuery,
    ) -> io::Result<A> {
        let address = self.address(query.holder)?;
        self.peers.fetch(&address, route.with(&query), LIMIT).await.map_err(io::Error::other)
    }
}

/// Reads pages of a local shard. They are also verified here, so that the holder learns of its own
/// corruption.
pub(super) async fn read_local(file: Arc<ShardFile>, pages: Range<u64>) -> io::Result<Bytes> {
    let first = pages.start;
    let reader = file.clone();
    let read = file.queued_read(&pages);
    let may_try = file.queue.as_ref().is_none_or(|queue| queue.may_try_inline(read));
    let cached = if may_try { file.read_cached(pages.clone())? } else { None };
    let bytes = match (cached, file.queue.clone()) {
        (Some(bytes), queue) => {
            queue.inspect(|queue| queue.note_cached(read));
            bytes
        }
        (None, Some(queue)) => queue.run(read, move || reader.read(pages)).await?,
        (None, None) => on_blocking_pool(move || reader.read(pages)).await?,
    };
    file.verify(first, &bytes);
    Ok(bytes.into())
}

impl ShardAccess for RemoteShards {
    fn fetch(
        &self,
        holder: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(async move {
            let local = self.local.held(shard).filter(|file| file.report().is_intact());
            match local.or_else(|| self.local.readable(shard).filter(|_| holder == self.me)) {
                Some(file) => read_local(file, pages).await,
                None => self.download(holder, &ShardQuery::new(holder, shard, &pages)).await,
            }
        })
    }

    fn describe(&self, holder: ServerId, shard: ShardId) -> BoxFuture<'_, io::Result<Trailer>> {
        Box::pin(async move {
            let trailer: Trailer =
                self.ask(routes::TRAILER, ShardQuery::new(holder, shard, &(0..0))).await?;
            trailer.descriptor.validate().map(|()| trailer)
        })
    }

    fn scrub(
        &self,
        holder: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Vec<u64>>> {
        Box::pin(self.ask(routes::SCRUB, ShardQuery::new(holder, shard, &pages)))
    }

    fn distance(&self, holder: ServerId, _shard: ShardId) -> ShardProximity {
        let is_recent = |at: &BootTime| self.clock.since(*at) < SUSPECT_FOR;
        if self.failed_at.read().get(&holder).is_some_and(is_recent) {
            ShardProximity::Suspect
        } else if holder == self.me {
            ShardProximity::Local
        } else {
            ShardProximity::Remote
        }
    }

    fn note_slow(&self, holder: ServerId) {
        self.failed_at.write().insert(holder, self.clock.boot());
    }

    fn name_of(&self, holder: ServerId) -> String {
        self.find(holder).map_or_else(|| format!("server {holder}"), |known| known.url)
    }

    fn runtime(&self) -> &Handle {
        &self.runtime
    }
}
