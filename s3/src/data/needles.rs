//! What S3 needs from the volume servers.

use std::ops::Range;

use async_trait::async_trait;
use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{id::Fid, wire::ChunkList};
use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::error::{Error, Result};

/// A stored needle, without its bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Needle {
    pub(crate) fid: Fid,
    pub(crate) size: u64,
    pub(crate) record: Record,
}

/// Which volumes suit a needle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Placement {
    /// One volume, preferably with its primary in this process: small needles share its syncs, and are
    /// not forwarded.
    Near,
    /// Several volumes anywhere, so that large needles use many disks.
    Spread,
}

#[async_trait]
pub(crate) trait NeedleStore: Send + Sync {
    /// The first of some consecutive unused fids, and their number.
    async fn assign(&self, placement: Placement) -> Result<(Fid, u64)>;

    /// Stores a needle durably. After an error it may exist, or appear later.
    async fn put(&self, fid: Fid, record: &Record, body: Body, size: u64) -> Result<()>;

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>>;

    /// The bytes of a needle, or of the needles that a manifest lists.
    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)>;

    /// A short cut for a small needle that is at hand. `None` says nothing about the needle: `read` does.
    async fn read_small(&self, _fid: Fid) -> Option<(Record, Bytes)> {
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
