//! The coding routes of the cluster port: for the masters, and for the servers that read and write shards.

use std::{fmt::Display, io, ops::Range, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Body,
    extract::{FromRequestParts, Query, State, rejection::QueryRejection},
    http::request::Parts,
};
use bytes::Bytes;
use dulse_shared::{
    id::{ServerId, VolumeId},
    net::{
        json_request::JsonRequest,
        route::{Extractor, Get, Post, Stream, TypedRouter},
        routes,
    },
    wire::{
        Code, CodingOrder, CodingPoll, CodingReport, DiscardShards, DiskType, GenerationId,
        Problem, ShardId, coding_poll::PollQuery,
    },
};
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::{CodingService, remote::read_local};
use crate::{
    disk::ShardFile, engine::base::base_of, erasure::Trailer, io::blocking::on_blocking_pool,
};

pub(super) const PAGES: Get<Stream, ShardQuery> = Get::new("/shards/pages");
pub(super) const TRAILER: Get<Trailer, ShardQuery> = Get::new("/shards/trailer");
pub(super) const SCRUB: Get<Vec<u64>, ShardQuery> = Get::new("/shards/scrub");
pub(super) const STORE: Post<Stream, Stream, StoreQuery> = Post::new("/shards/store");

/// The maximum number of pages in one request, which is 4 MiB.
const MAX_PAGES: u64 = 1024;
/// How long an encoder may send nothing before a shard's upload fails. It may have to wait for a
/// vacuum before its first stripe.
const SILENCE: Duration = Duration::from_secs(3_600);

/// Which pages of which shard a request is about.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ShardQuery {
    /// The id of the server that the request is meant for, because another server may have taken
    /// over its address.
    pub(super) holder: ServerId,
    volume: VolumeId,
    generation: GenerationId,
    number: u8,
    first: u64,
    pub(super) count: u64,
}

impl ShardQuery {
    pub(super) fn new(holder: ServerId, shard: ShardId, pages: &Range<u64>) -> Self {
        let ShardId { volume, generation, number } = shard;
        Self {
            holder,
            volume,
            generation,
            number,
            first: pages.start,
            count: pages.end - pages.start,
        }
    }

    fn shard(&self, service: &CodingService) -> Result<ShardId, Problem> {
        if self.holder != service.store.server() {
            return Err(Problem::new(
                Code::NotFound,
                format!("this is not server {}", self.holder),
            ));
        }
        Ok(ShardId { volume: self.volume, generation: self.generation, number: self.number })
    }

    fn pages(&self) -> Result<Range<u64>, Problem> {
        let end = self.first.checked_add(self.count).filter(|_| self.count <= MAX_PAGES);
        let too_many = || {
            Problem::new(Code::BadRequest, format!("at most {MAX_PAGES} pages can be requested"))
        };
        Ok(self.first..end.ok_or_else(too_many)?)
    }

    fn found(&self, file: Option<Arc<ShardFile>>) -> Result<Arc<ShardFile>, Problem> {
        let Self { volume, number, .. } = self;
        file.ok_or_else(|| {
            Problem::new(Code::NotFound, format!("shard {number} of volume {volume} is missing"))
        })
    }
}

pub(crate) fn routes(service: CodingService) -> Router {
    Router::new()
        .post(routes::CODING_POLL, poll)
        .post(routes::CODING_ORDER, order)
        .post(routes::DISCARD_SHARDS, discard)
        .get(PAGES, pages)
        .get(TRAILER, trailer)
        .get(SCRUB, scrub)
        .post(STORE, store)
        .with_state(Arc::new(service))
}

type Service = State<Arc<CodingService>>;

fn failed(error: impl Display) -> Problem {
    Problem::new(Code::Internal, error.to_string())
}

async fn poll(
    State(service): Service,
    Query(query): Query<PollQuery>,
    JsonRequest(poll): JsonRequest<CodingPoll>,
) -> Result<Json<Option<CodingReport>>, Problem> {
    service.check_cluster(poll.cluster)?;
    spawn_blocking(move || Json(query.respond(service.poll(poll)))).await.map_err(failed)
}

async fn order(
    State(service): Service,
    JsonRequest(order): JsonRequest<CodingOrder>,
) -> Result<Json<()>, Problem> {
    service.check_cluster(order.cluster)?;
    service.order(order).map(Json)
}

async fn discard(
    State(service): Service,
    JsonRequest(request): JsonRequest<DiscardShards>,
) -> Result<Json<()>, Problem> {
    service.check_cluster(request.cluster)?;
    let discard = move || {
        let mut shards = request.shards.into_iter();
        shards.try_for_each(|(shard, decided_in)| service.shards.discard(shard, decided_in))
    };
    on_blocking_pool(discard).await.map(Json).map_err(failed)
}

async fn pages(State(service): Service, Query(query): Query<ShardQuery>) -> Result<Bytes, Problem> {
    let file = query.found(service.shards.readable(query.shard(&service)?))?;
    read_local(file, query.pages()?).await.map_err(failed)
}

async fn trailer(
    State(service): Service,
    Query(query): Query<ShardQuery>,
) -> Result<Json<Trailer>, Problem> {
    let file = query.found(service.shards.held(query.shard(&service)?))?;
    Ok(Json(file.describe()))
}

async fn scrub(
    State(service): Service,
    Query(query): Query<ShardQuery>,
) -> Result<Json<Vec<u64>>, Problem> {
    let shard = query.shard(&service)?;
    let pages = query.pages()?;
    let shards = service.shards.clone();
    spawn_blocking(move || shards.probe(shard)).await.map_err(failed)?;
    let file = query.found(service.shards.held(shard))?;
    let verify = move || Ok(file.verify(pages.start, &file.read_from_disk(pages)?));
    on_blocking_pool(verify).await.map(Json).map_err(failed)
}

/// A new shard, with its disk type and its estimated size.
#[derive(Serialize)]
pub(super) struct StoreQuery {
    #[serde(flatten)]
    pub(super) shard: ShardQuery,
    #[serde(flatten)]
    pub(super) file: ShardFileQuery,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ShardFileQuery {
    pub(super) disk: DiskType,
    pub(super) bytes: u64,
}

/// Parses each half by itself, because `flatten` would read the numbers of a query as text.
impl<S: Send + Sync> FromRequestParts<S> for StoreQuery {
    type Rejection = QueryRejection;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, QueryRejection> {
        let uri = &request.uri;
        Ok(Self { shard: Query::try_from_uri(uri)?.0, file: Query::try_from_uri(uri)?.0 })
    }
}

impl Extractor for StoreQuery {
    type Query = Self;
    type Request = ();
}

/// Stores the request body as a shard file, and responds once the file is durable and verified.
async fn store(
    State(service): Service,
    StoreQuery { shard: query, file: ShardFileQuery { disk, bytes } }: StoreQuery,
    body: Body,
) -> Result<(), Problem> {
    let shard = query.shard(&service)?;
    let shards = service.shards.clone();
    let replica = service.store.volume(shard.volume).filter(|volume| base_of(volume).is_none());
    let replaces = replica.map(|volume| volume.dir().path().to_owned());
    let mut chunks = body.into_data_stream();
    let stored = async {
        let mut file =
            on_blocking_pool(move || shards.create(shard, &disk, bytes, replaces.as_deref()))
                .await?;
        while let Some(chunk) = tokio::time::timeout(SILENCE, chunks.next()).await? {
            let chunk = chunk.map_err(io::Error::other)?;
            file = on_blocking_pool(move || file.append(&chunk).map(|()| file)).await?;
        }
        on_blocking_pool(move || file.install()).await
    };
    stored.await.map_err(failed)
}
