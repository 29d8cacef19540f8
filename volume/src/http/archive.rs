//! GET and HEAD of the needles in a backup, with the responses of the public port.
//!
//! The caller has authenticated the request. S3's needles are served only to a gateway, as on a server.

use std::{ops::Range, sync::Arc};

use axum::{
    extract::Request,
    http::{HeaderMap, Method, StatusCode, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    id::{Fid, VolumeId},
    net::{gateway::Caller, incoming::Incoming, server::Answer},
    wire::{Code, Problem},
};
use futures_util::{FutureExt, StreamExt, future::BoxFuture};

use super::{
    content_headers,
    error::read_problem,
    manifest::{self, Manifest},
    needle_path::{self, NeedlePath},
    query::Query,
    read::serve_found,
    s3_guard::has_s3_pair,
    source::{DataStream, NeedleSource},
};
pub use crate::io::archived::ArchivedVolume;
use crate::io::{
    large_needle::LargeNeedle,
    reader::{Found, ReadError},
};

/// The advice that error messages give when a backup's file cannot be read.
pub const DAMAGE_ADVICE: &str =
    "run `dulse backup verify`, and choose an intact generation with --at";

/// The volumes of a backup.
pub trait Archive: Send + Sync {
    fn volume(&self, id: VolumeId) -> BoxFuture<'_, Result<Arc<ArchivedVolume>, Problem>>;
}

/// Reads an [`Archive`] for one kind of caller. Cheap to clone.
#[derive(Clone)]
pub struct ArchivePort {
    pub archive: Arc<dyn Archive>,
    pub caller: Caller,
}

impl ArchivePort {
    /// Reads a needle as it is stored, without following a chunk manifest.
    pub async fn find(&self, fid: Fid) -> Result<Found, Problem> {
        let volume = self.archive.volume(fid.volume).await?;
        let found = volume.read(fid.key, fid.cookie).await.and_then(Found::unless_draft);
        let found = found.map_err(|error| problem_of(fid, &error))?;
        if self.caller == Caller::Public && volume.is_s3() && has_s3_pair(&found.meta().pairs) {
            let text = format!(
                "needle {fid} belongs to an S3 object: read that over S3, from `dulse backup \
                 serve`"
            );
            return Err(Problem::new(Code::Forbidden, text));
        }
        Ok(found)
    }

    /// The fids of a file's chunks, in order. Empty unless the needle is a chunk manifest.
    pub async fn chunks(&self, fid: Fid) -> Result<Vec<Fid>, Problem> {
        let found = self.find(fid).await?;
        if !found.meta().is_chunk_manifest {
            return Ok(Vec::new());
        }
        Ok(Manifest::of(fid.volume, &found).await?.fids())
    }

    async fn read(&self, request: &Parts) -> Result<Response, Problem> {
        let path = needle_path::decode(request.uri.path())?;
        let path = NeedlePath::parse(&path)?;
        let query = Query::new(request.uri.query());
        content_headers::check_query(query)?;
        let wants_raw_manifest = query.wants_raw_manifest()?;
        match self.find(path.fid).await {
            // Respond without a body, because some clients take any body for the file.
            Err(problem) if problem.code == Code::NotFound => {
                Ok(StatusCode::NOT_FOUND.into_response())
            }
            found => serve_found(self, request, path, found?, wants_raw_manifest).await,
        }
    }

    async fn respond(&self, request: Request) -> Response {
        let (request, body) = request.into_parts();
        if matches!(request.method, Method::GET | Method::HEAD) {
            return self.read(&request).await.unwrap_or_else(Problem::into_response);
        }
        // Drain the body, because a client that is still sending would not see the response.
        Incoming::new(&request.headers, body).discard().await;
        let text = "this endpoint serves a backup read-only: send writes to the cluster";
        Problem::new(Code::Forbidden, text).into_response()
    }
}

impl Answer for ArchivePort {
    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        self.respond(request).boxed()
    }
}

impl NeedleSource for ArchivePort {
    fn stream(
        &self,
        fid: Fid,
        needle: LargeNeedle,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'_, Result<DataStream, Problem>> {
        Box::pin(async move {
            // Always read a range, so that even a needle without block checksums is verified before
            // its first byte is sent.
            let range = range.unwrap_or(0..needle.data_len());
            let verified = needle.stream_range(range).await;
            Ok(verified.map_err(|error| problem_of(fid, &error))?.boxed())
        })
    }

    fn read_chunk(
        self,
        fid: Fid,
        headers: HeaderMap,
    ) -> BoxFuture<'static, Result<Response, Problem>> {
        Box::pin(async move {
            let mut request = manifest::unsigned_request(Method::GET, fid)
                .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
            request.headers = headers;
            self.read(&request).await
        })
    }
}

/// Converts a read error to a response with advice for a backup. A server's remedies, such as a
/// repair, do not apply here.
fn problem_of(fid: Fid, error: &ReadError) -> Problem {
    let message = match error {
        ReadError::NotFound => format!(
            "needle {fid} is not in this generation of the backup: it was deleted, had expired, \
             or did not exist yet"
        ),
        _ => format!("{error}; {DAMAGE_ADVICE}"),
    };
    Problem { message, ..read_problem(fid, error) }
}
