//! An event in a queue. It has all that its message needs, because its object may be gone by then.
//!
//! The serialized names are a stored format.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::kind::{Dialect, Kind};
use crate::metadata::{codec::RowValue, rows::ObjectMetadata};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) dialect: Dialect,
    /// The id of the rule that matched.
    pub(crate) rule: String,
    pub(crate) time_ms: u64,
    pub(crate) bucket: String,
    /// The bucket's.
    pub(crate) owner: String,
    pub(crate) key: String,
    /// None unless the bucket is or was versioned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) version: Option<String>,
    pub(crate) size: u64,
    pub(crate) etag: String,
    /// Only in MinIO's dialect, and only if it is small.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<ObjectMetadata>,
    pub(crate) by: Requester,
}

/// The request that made a change. Empty for background work.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Requester {
    /// What a single-part object of this request counts as, if not as a PUT.
    #[serde(skip)]
    pub(crate) creation: Option<Kind>,
    /// Empty for an anonymous request.
    pub(crate) user: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) request_id: String,
    /// The gateway's URL as the client addressed it. Only in MinIO's dialect, like the user agent.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) endpoint: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) user_agent: String,
}

impl RowValue for Entry {
    const NEWEST_FORMAT: u32 = 3;
}
