//! The needle store of a real cluster. It sends HTTP requests to a master and to a volume server,
//! which forwards them as needed.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use axum::{
    body::{Body, to_bytes},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{Fid, VolumeId},
    net::{
        gateway::LocalVolumes,
        routes,
        server::Answer,
        stored_gzip::{GZIP_TABLE, SOURCE_ETAG, WANTS_STORED},
        token::{Claim, TokenKeys},
    },
    wire::{AssignResponse, Code, Problem, ProblemBody, queries::LookupQuery},
};
use futures_util::future::BoxFuture;
use http::{Method, Request, StatusCode, header, request::Builder};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

use super::{
    needles::{
        BUFFERED_BYTES, FidRequest, Needle, NeedleBody, NeedleStore, StoredForm, StoredNeedle,
    },
    record::Record,
};
use crate::error::{Error, Result};

/// The collection of all S3 needles, whatever their bucket, so that uploads share syncs.
pub const COLLECTION: &str = "s3";
/// The maximum size of a JSON response. It is that of the largest manifest that volume servers
/// read; other responses are shorter.
const MAX_JSON_BYTES: usize = 1 << 20;
/// The timeout for the response head of a request without a body, so that a frozen server cannot
/// block a worker.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often an unfinished write asks the masters whether it waits for a disk or an epoch, and should
/// move to another volume.
const DETOUR_INTERVAL: Duration = Duration::from_millis(500);
/// The header that is stored with a needle as its [`Record`].
const RECORD: &str = "seaweed-s3";
/// The query string that addresses a manifest itself, instead of the needles that it lists.
const RAW: &str = "?cm=false";

/// Sends requests to a server, in this process or another.
pub trait HttpTransport: Send + Sync {
    /// Sends the request, and returns the server's response.
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response>;
}

impl<A: Answer> HttpTransport for A {
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        Box::pin(self.answer(request))
    }
}

pub struct HttpNeedles {
    pub master: Arc<dyn HttpTransport>,
    pub volumes: Arc<dyn HttpTransport>,
    pub local: Option<Arc<dyn LocalVolumes>>,
    pub tokens: TokenKeys,
    pub clock: Clock,
}

impl HttpNeedles {
    async fn has_detour(&self, volume: VolumeId) -> Result<bool> {
        let route = routes::DETOUR.with(&LookupQuery { volume, write: false });
        let request = Request::get(route.target());
        json(send(&*self.master, request).await?).await
    }

    fn request(&self, method: Method, fid: Fid, query: &str, may_list: bool) -> Builder {
        let key = if method.is_safe() { &self.tokens.read } else { &self.tokens.write };
        let claim = Claim { may_list, ..fid.into() };
        let token = key.as_ref().and_then(|key| key.header(claim, self.clock.wall_secs()));
        let request = Request::builder().method(method).uri(format!("/{fid}{query}"));
        match token {
            Some((name, value)) => request.header(name, value),
            None => request,
        }
    }
}

#[async_trait]
impl NeedleStore for HttpNeedles {
    async fn assign(&self, request: FidRequest) -> Result<(Fid, u64)> {
        let FidRequest { count, total_bytes, prefers_local } = request;
        let size = total_bytes / count;
        let mut path = format!("/dir/assign?count={count}&dataSize={size}&collection={COLLECTION}");
        if let Some(local) = self.local.as_ref().filter(|_| prefers_local) {
            path += &format!("&near={}", utf8_percent_encode(local.url(), NON_ALPHANUMERIC));
        }
        let request = Request::get(path);
        let AssignResponse { fid, count, .. } = json(send(&*self.master, request).await?).await?;
        Ok((fid, count))
    }

    async fn put(&self, fid: Fid, record: &Record, body: Body, size: u64) -> Result<()> {
        self.put_body(fid, record, body.into(), size).await
    }

    async fn put_body(&self, fid: Fid, record: &Record, body: NeedleBody, size: u64) -> Result<()> {
        let query = if record.is_manifest() { "?cm=true" } else { "" };
        let mut request = self
            .request(Method::PUT, fid, query, record.is_manifest())
            .header(header::CONTENT_LENGTH, size)
            .header(header::CONTENT_TYPE, "application/octet-stream")
            .header(RECORD, record.encode()?.as_bytes());
        if size > BUFFERED_BYTES {
            // If the volume refuses the write, the body then stays unread, and can be sent to
            // another volume.
            request = request.header(header::EXPECT, "100-continue");
        }
        if let Some(StoredForm { etag, table }) = body.copied {
            request = request.header(SOURCE_ETAG, etag);
            if let Some(table) = table {
                request = request.header(GZIP_TABLE, table);
            }
        }
        if let Some(custody) = body.custody {
            request = request.extension(custody);
        }
        let request = request.body(body.data).map_err(Error::internal)?;
        successful(self.volumes.ask(request).await).await?;
        Ok(())
    }

    async fn await_stalled_disk(&self, fid: Fid, may_leave: &(dyn Fn() -> bool + Sync)) -> Error {
        let volume = fid.volume;
        loop {
            tokio::time::sleep(DETOUR_INTERVAL).await;
            // On an error, the write keeps waiting.
            if may_leave() && self.has_detour(volume).await == Ok(true) && may_leave() {
                let text = format!("volume {volume} stalled during the upload: try again");
                return Problem::new(Code::VolumeUnavailable, text).into();
            }
        }
    }

    async fn pause(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>> {
        let response = match send(&*self.volumes, self.request(Method::HEAD, fid, RAW, true)).await
        {
            Err(problem) if is_absent(&problem) => return Ok(None),
            response => response?,
        };
        let size = header_text(&response, "content-length").and_then(|size| size.parse().ok());
        // A needle without an S3 record is a plain file, and counts as absent.
        Ok(record_of(&response).map(|record| Needle { fid, size: size.unwrap_or(0), record }))
    }

    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)> {
        let mut request = self.request(Method::GET, fid, "", true);
        if let Some(Range { start, end }) = &range {
            request = request.header(header::RANGE, format!("bytes={start}-{}", end - 1));
        }
        let response = send(&*self.volumes, request).await?;
        if response.status() != range.map_or(StatusCode::OK, |_| StatusCode::PARTIAL_CONTENT) {
            return Err(Error::internal(format!("a needle read returned {}", response.status())));
        }
        Ok((record_of(&response).ok_or_else(missing_record)?, response.into_body()))
    }

    fn has_stored_reads(&self) -> bool {
        true
    }

    async fn read_as_stored(&self, fid: Fid) -> Result<StoredNeedle> {
        let request = self.request(Method::GET, fid, RAW, true).header(WANTS_STORED, "true");
        let response = send(&*self.volumes, request).await?;
        let record = record_of(&response).ok_or_else(missing_record)?;
        let len = header_text(&response, "content-length").and_then(|len| len.parse().ok());
        let headers = response.headers();
        let (Some(len), Some(etag)) = (len, headers.get(header::ETAG).cloned()) else {
            return Err(Error::internal("a needle read returned no length or no ETag"));
        };
        let form = StoredForm { etag, table: headers.get(GZIP_TABLE).cloned() };
        Ok(StoredNeedle { record, form, len, body: response.into_body() })
    }

    async fn read_small(&self, fid: Fid, size: u64) -> Option<(Record, Bytes)> {
        let local = self.local.as_ref()?;
        let needle = match local.read_whole(fid).await {
            Some(needle) => needle,
            None => local.read_remote(fid, size).await?,
        };
        Some((Record::from_pairs(str::from_utf8(&needle.pairs).ok()?)?, needle.data))
    }

    async fn manifest_json(&self, fid: Fid) -> Result<Bytes> {
        let response = send(&*self.volumes, self.request(Method::GET, fid, RAW, true)).await?;
        to_bytes(response.into_body(), MAX_JSON_BYTES).await.map_err(Error::internal)
    }

    async fn delete(&self, fid: Fid) -> Result<()> {
        match send(&*self.volumes, self.request(Method::DELETE, fid, RAW, false)).await {
            Err(problem) if !is_absent(&problem) => Err(problem.into()),
            _ => Ok(()),
        }
    }
}

pub fn is_absent(problem: &Problem) -> bool {
    matches!(problem.code, Code::NotFound | Code::VolumeNotFound | Code::CookieMismatch)
}

fn header_text<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

fn record_of(response: &Response) -> Option<Record> {
    Record::decode(header_text(response, RECORD)?)
}

fn missing_record() -> Error {
    Error::Corrupt("a needle of the object has no S3 record: run `dulse s3 check`".to_owned())
}

async fn send(server: &dyn HttpTransport, request: Builder) -> Result<Response, Problem> {
    let request = request.body(Body::empty()).map_err(Error::internal)?;
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, server.ask(request)).await;
    let timed_out = |_| {
        Problem::new(
            Code::VolumeUnavailable,
            "a request to a master or volume server timed out: try again",
        )
    };
    successful(response.map_err(timed_out)?).await
}

async fn successful(response: Response) -> Result<Response, Problem> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    // A response from this process carries its error as an extension, and has no error body yet.
    if let Some(problem) = response.extensions().get::<Problem>() {
        return Err(problem.clone());
    }
    Err(match json::<ProblemBody>(response).await {
        Ok(body) => Problem::new(body.code, body.error),
        Err(_) if status == StatusCode::NOT_FOUND => Problem::new(
            Code::NotFound,
            "part of the object's data is missing from its volume: run `dulse s3 check`",
        ),
        // The response to a HEAD has no body that could say more.
        Err(_) if status == StatusCode::INTERNAL_SERVER_ERROR => Problem::new(
            Code::Corrupt,
            "a volume server cannot read part of the object's data: see its log",
        ),
        Err(_) => Problem::new(
            Code::VolumeUnavailable,
            format!("a storage request failed: a volume server returned {status}"),
        ),
    })
}

async fn json<T: DeserializeOwned>(response: Response) -> Result<T> {
    let body = to_bytes(response.into_body(), MAX_JSON_BYTES).await.map_err(Error::internal)?;
    serde_json::from_slice(&body).map_err(Error::internal)
}
