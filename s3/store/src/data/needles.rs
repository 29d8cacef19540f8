//! The interface through which S3 stores, reads and deletes needles.

use std::{ops::Range, time::Duration};

use async_trait::async_trait;
use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{id::Fid, net::body_custody::BodyCustody, wire::ChunkList};
use http::HeaderValue;
use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::{
    error::{Error, Result},
    metadata::codec::RowValue,
};

/// The largest needle that is received in full before it is sent to its volume. Larger ones are
/// streamed.
pub(super) const BUFFERED_BYTES: u64 = 64 << 10;

/// The description of a stored needle, without its bytes.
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

/// A gateway's request to the masters for a batch of fids.
#[derive(Clone, Copy, Debug)]
pub struct FidRequest {
    pub count: u64,
    /// The total number of bytes that the needles with these fids are expected to hold.
    pub(crate) total_bytes: u64,
    /// Whether the volume's primary should be in this process, so that writes are not forwarded.
    pub(crate) prefers_local: bool,
}

/// The body of one attempt to store a needle.
pub struct NeedleBody {
    pub(super) data: Body,
    /// The offer of custody, if the sender would otherwise keep the bytes for a retry.
    pub(super) custody: Option<BodyCustody>,
    /// Set if the body has the stored bytes of another needle.
    pub(super) copied: Option<StoredForm>,
}

/// What a volume server needs to verify a needle's stored bytes, and to store them again.
#[derive(Clone)]
pub struct StoredForm {
    pub(super) etag: HeaderValue,
    /// The table of the bytes, if they are compressed.
    pub(super) table: Option<HeaderValue>,
}

/// A needle as it is stored, perhaps compressed.
pub struct StoredNeedle {
    pub(super) record: Record,
    pub(super) form: StoredForm,
    pub(super) len: u64,
    pub(super) body: Body,
}

impl From<Body> for NeedleBody {
    fn from(data: Body) -> Self {
        Self { data, custody: None, copied: None }
    }
}

#[async_trait]
pub trait NeedleStore: Send + Sync {
    /// Allocates consecutive unused fids. Returns the first one, and how many there are.
    async fn assign(&self, request: FidRequest) -> Result<(Fid, u64)>;

    /// Stores a needle durably. After an error, the needle may still exist, or may appear later.
    async fn put(&self, fid: Fid, record: &Record, body: Body, size: u64) -> Result<()>;

    /// Like [`Self::put`], for a [`NeedleBody`], whose custody a volume server in this process may
    /// take over. The default, for simulations, sends only its data.
    async fn put_body(&self, fid: Fid, record: &Record, body: NeedleBody, size: u64) -> Result<()> {
        self.put(fid, record, body.data, size).await
    }

    /// Resolves with an error once a write to `fid` should restart on another volume, because its
    /// disk has stalled. The masters are polled only while `may_leave` returns true.
    async fn await_stalled_disk(&self, _fid: Fid, _may_leave: &(dyn Fn() -> bool + Sync)) -> Error {
        std::future::pending().await
    }

    /// Sleeps, to give the masters time to notice a failure. The default, for simulations, returns
    /// at once.
    async fn pause(&self, _duration: Duration) {}

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>>;

    /// Reads a needle's record and bytes. For a manifest, the bytes are those of the needles that
    /// it lists.
    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)>;

    /// Whether the store has [`Self::read_as_stored`]. Simulations do not.
    fn has_stored_reads(&self) -> bool {
        false
    }

    /// Reads a whole needle without decompressing it.
    async fn read_as_stored(&self, _fid: Fid) -> Result<StoredNeedle> {
        Err(Error::internal("this needle store has no stored reads"))
    }

    /// Reads a whole small needle by a faster path. `None` means only that the caller must fall
    /// back to `read`.
    async fn read_small(&self, _fid: Fid, _size: u64) -> Option<(Record, Bytes)> {
        None
    }

    /// Reads a manifest's own JSON, as it was stored.
    async fn manifest_json(&self, fid: Fid) -> Result<Bytes>;

    async fn manifest(&self, fid: Fid) -> Result<ChunkList> {
        serde_json::from_slice(&self.manifest_json(fid).await?).map_err(Error::internal)
    }

    /// Deletes a needle if it exists. Deleting a manifest does not delete the needles that it
    /// lists.
    async fn delete(&self, fid: Fid) -> Result<()>;
}
