//! An event in a queue. It contains everything that its message needs, because its object may be
//! gone by the time it is sent.
//!
//! The serialized names are a stored format.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::kind::{Dialect, Kind};
use crate::metadata::{codec::RowValue, rows::ObjectMetadata};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    pub kind: Kind,
    pub dialect: Dialect,
    /// The id of the rule that matched.
    pub rule: String,
    pub time_ms: u64,
    pub bucket: String,
    /// The name of the bucket's owner.
    pub owner: String,
    pub key: String,
    /// The object's version id. `None` unless the bucket is or was versioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub size: u64,
    pub etag: String,
    /// The object's metadata, which is included only in MinIO's dialect, and only if it is small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ObjectMetadata>,
    pub by: Requester,
}

/// The request that made a change, as its event describes it. All fields are empty for background
/// work.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Requester {
    /// The event kind for a single-part object that this request creates, such as a POST upload or
    /// a copy. `None` means a PUT.
    #[serde(skip)]
    pub creation: Option<Kind>,
    /// The caller's name, which is empty for an anonymous request.
    pub user: String,
    pub address: Option<IpAddr>,
    pub request_id: String,
    /// The gateway's URL as the client addressed it. Like the user agent, it is stored only in
    /// MinIO's dialect.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub endpoint: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user_agent: String,
}

impl RowValue for Entry {
    const NEWEST_FORMAT: u32 = 3;
}
