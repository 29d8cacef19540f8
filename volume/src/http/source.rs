//! The source of a response's remaining data, such as a large needle's bytes or a manifest's
//! chunks: a cluster, or a backup.

use std::{io, ops::Range};

use axum::{
    http::{HeaderMap, Method},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    wire::{Code, Problem},
};
use futures_util::{future::BoxFuture, stream::BoxStream};

use super::{failover::stream_needle, manifest, read_access::PublicOnly, state::PublicPort};
use crate::io::large_needle::LargeNeedle;

pub(super) type DataStream = BoxStream<'static, io::Result<Bytes>>;

pub(super) trait NeedleSource: Clone + Send + Sync + 'static {
    /// Streams the data of a large needle in `range`, or all of it.
    fn stream(
        &self,
        fid: Fid,
        needle: LargeNeedle,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'_, Result<DataStream, Problem>>;

    /// Performs a GET of a manifest's chunk, with the permissions of the manifest's reader.
    fn read_chunk(
        self,
        fid: Fid,
        headers: HeaderMap,
    ) -> BoxFuture<'static, Result<Response, Problem>>;
}

impl NeedleSource for PublicPort {
    fn stream(
        &self,
        fid: Fid,
        needle: LargeNeedle,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'_, Result<DataStream, Problem>> {
        Box::pin(stream_needle(self, fid, needle, range))
    }

    fn read_chunk(
        self,
        fid: Fid,
        headers: HeaderMap,
    ) -> BoxFuture<'static, Result<Response, Problem>> {
        Box::pin(async move {
            let key = self.settings.tokens.read.as_ref();
            let mut request = manifest::request(Method::GET, fid, key, &self)
                .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
            request.headers.extend(headers);
            manifest::ask(self, request).await
        })
    }
}

/// The source for a manifest in a public collection. It signs nothing, so a manifest cannot publish
/// a private file by listing it.
#[derive(Clone)]
pub(super) struct PublicManifest(pub(super) PublicPort);

impl NeedleSource for PublicManifest {
    fn stream(
        &self,
        fid: Fid,
        needle: LargeNeedle,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'_, Result<DataStream, Problem>> {
        self.0.stream(fid, needle, range)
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
            let refusal = Problem::new(Code::Unauthorized, "it is private");
            request.extensions.insert(PublicOnly(Some(refusal)));
            manifest::ask(self.0, request).await
        })
    }
}
