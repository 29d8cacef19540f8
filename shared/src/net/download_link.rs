//! What a *download link* permits: reads of one fid with one query, until it expires.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::Fid;

/// The longest time for which a link is valid.
pub const MAX_VALIDITY: Duration = Duration::from_secs(7 * 24 * 3600);

/// The claims of a link's token. It has no claim `fid`, by which a server that knows no links would
/// serve the file without the query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DownloadLink {
    #[serde(rename = "download")]
    pub fid: Fid,
    /// The query that replaces the visitor's.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub query: String,
}
