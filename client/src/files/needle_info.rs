//! A needle's metadata, parsed from the headers of a download.

use std::collections::BTreeMap;

use axum::http::{
    HeaderMap,
    header::{CONTENT_DISPOSITION, CONTENT_TYPE},
};
use dulse_shared::form::file_name;

/// The prefix of the headers that carry custom metadata.
pub(super) const METADATA_PREFIX: &str = "seaweed-";

/// A needle's metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NeedleInfo {
    /// The stored file name, if any.
    pub name: Option<String>,
    /// The content type.
    pub mime: Option<String>,
    /// The custom metadata, with names in lower case. It lacks those that a server sends as ordinary
    /// headers, such as `cache-control` and names that begin with `x-`.
    pub metadata: BTreeMap<String, String>,
    /// The length in bytes; `None` for a compressed needle.
    pub size: Option<u64>,
    /// The CRC-32C of the stored bytes; `None` for a chunked file, and for a range.
    pub crc: Option<u32>,
}

impl NeedleInfo {
    pub(crate) fn new(headers: &HeaderMap, size: Option<u64>, crc: Option<u32>) -> Self {
        let text = |name| str::from_utf8(headers.get(name)?.as_bytes()).ok();
        let name = text(CONTENT_DISPOSITION).and_then(file_name);
        let pairs = headers.iter().filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix(METADATA_PREFIX)?;
            Some((name.to_owned(), String::from_utf8_lossy(value.as_bytes()).into_owned()))
        });
        Self {
            name,
            mime: text(CONTENT_TYPE).map(str::to_owned),
            metadata: pairs.collect(),
            size,
            crc,
        }
    }
}
