//! `GET /admin/files?volume=ID` on a volume server's cluster port: the live needles of one volume.
//!
//! The response has one [`ListingLine`] of JSON on each line. It is complete only if the last one is
//! [`ListingLine::End`]. A needle that is live throughout is listed, at least once. With
//! `&erase=true`, the listing has what an erase needs instead: manifests, chunks and expired needles.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::chunk_mark::UploadId;
use crate::id::{Fid, Ts};

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ListingLine {
    Needle(ListedNeedle),
    /// A needle whose TTL has passed, and which is not deleted yet.
    Expired(ListedNeedle),
    /// A record cannot be read, for this reason. The listing goes on.
    Unreadable(String),
    /// The listing has stopped, for this reason.
    Failed(String),
    End,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedNeedle {
    pub fid: Fid,
    /// The length of the file as it was uploaded, with all its chunks.
    pub size: u64,
    /// The time of the write. It is 0 in a volume that does not record it.
    pub stamp: Ts,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mime: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The needles that a delete of this one would delete too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chunks: Vec<Fid>,
    /// The upload of which this needle is a chunk, if it is marked as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk_of: Option<UploadId>,
    /// The upload whose progress this needle is, if it is a draft. A draft is no file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draft_of: Option<UploadId>,
    /// Whether it was written after the listing began. An earlier line may then have its key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_late: bool,
}
