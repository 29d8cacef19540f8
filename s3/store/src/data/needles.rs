//! What S3 needs from the volume servers.

use std::{ops::Range, time::Duration};

use async_trait::async_trait;
use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{id::Fid, wire::ChunkList};
use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::{
    error::{Error, Result},
    metadata::codec::RowValue,
};

/// A needle up to this size is received whole before it is sent. Larger ones are streamed.
pub(super) const BUFFERED_BYTES: u64 = 64 << 10;

/// A stored needle, without its bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Needle {
    pub fid: Fid,
    pub size: u64,
    pub record: Record,
}

impl RowValue for Needle {
    const NEWEST_FORMAT: u32 = 3;

    fn format(&self) -> u32 {
        if self.record.amends.is_some() {
            return 3;
        }
        if self.record.object.encryption.is_some() { 2 } else { 1 }
    }

    fn head(&self) -> Option<String> {
        Some(self.size.to_string())
    }
}

/// The fids that a gateway asks for.
#[derive(Clone, Copy, Debug)]
pub struct FidRequest {
    pub count: u64,
    /// What they are expected to receive in all.
    pub(crate) total_bytes: u64,
    /// Whether the volume's primary should be in this process, so that writes are not forwarded.
    pub(crate) prefers_local: bool,
}

#[async_trait]
pub trait NeedleStore: Send + Sync {
    /// The first of some consecutive unused fids, and their number.
    async fn assign(&self, request: FidRequest) -> Result<(Fid, u64)>;

    /// Stores a needle durably. After an error it may exist, or appear later.
    async fn put(&self, fid: Fid, record: &Record, body: Body, size: u64) -> Result<()>;

    /// Resolves once a write to `fid` should start again elsewhere, because a disk has stalled. The masters are
    /// asked only while `may_leave`.
    async fn await_detour(&self, _fid: Fid, _may_leave: &(dyn Fn() -> bool + Sync)) -> Error {
        std::future::pending().await
    }

    /// Gives the masters time to notice a failure. A simulation has no time to give.
    async fn pause(&self, _duration: Duration) {}

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>>;

    /// The bytes of a needle, or of the needles that a manifest lists.
    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)>;

    /// A short cut for a small needle. `None` says nothing about the needle: `read` does.
    async fn read_small(&self, _fid: Fid, _size: u64) -> Option<(Record, Bytes)> {
        None
    }

    /// A manifest as it was stored.
    async fn manifest_json(&self, fid: Fid) -> Result<Bytes>;

    async fn manifest(&self, fid: Fid) -> Result<ChunkList> {
        serde_json::from_slice(&self.manifest_json(fid).await?).map_err(Error::internal)
    }

    /// Deletes a needle if it exists, but not those that it lists.
    async fn delete(&self, fid: Fid) -> Result<()>;
}
