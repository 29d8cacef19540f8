//! The trailer of a shard, which identifies it and lists its lost pages.

use std::{io, sync::Arc};

use dulse_shared::wire::Epoch;
use serde::{Deserialize, Serialize};

use super::Descriptor;

/// The maximum number of unrecoverable pages in a rebuilt shard. With more it is not written,
/// because too many other shards are failing for a repair to help.
pub(crate) const MAX_LOST_PAGES: usize = 16_384;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Trailer {
    pub(crate) descriptor: Arc<Descriptor>,
    pub(crate) number: u8,
    /// The epoch in which the masters ordered this shard. Only a decision of a later epoch deletes
    /// it: see [`dulse_shared::wire::ShardReport::assigned_in`].
    pub(crate) assigned_in: Epoch,
    /// Pages that could not be reconstructed, in ascending order. They do not verify.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) lost_pages: Vec<u64>,
}

impl Trailer {
    pub(crate) fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = serde_json::to_vec(self)?;
        let crc = crc32c::crc32c(&bytes);
        let len = bytes.len() as u32;
        bytes.extend(crc.to_be_bytes().into_iter().chain(len.to_be_bytes()));
        Ok(bytes)
    }
}
