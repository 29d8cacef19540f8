//! An event in a queue. It has all that its message needs, because its object may be gone by then.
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
    /// The bucket's.
    pub owner: String,
    pub key: String,
    /// None unless the bucket is or was versioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub size: u64,
    pub etag: String,
    /// Only in MinIO's dialect, and only if it is small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ObjectMetadata>,
    pub by: Requester,
}

/// The request that made a change. Empty for background work.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Requester {
    /// What a single-part object of this request counts as, if not as a PUT.
    #[serde(skip)]
    pub creation: Option<Kind>,
    /// Empty for an anonymous request.
    pub user: String,
    pub address: Option<IpAddr>,
    pub request_id: String,
    /// The gateway's URL as the client addressed it. Only in MinIO's dialect, like the user agent.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub endpoint: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user_agent: String,
}

impl RowValue for Entry {
    const NEWEST_FORMAT: u32 = 3;
}
