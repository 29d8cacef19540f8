//! The keys of the change log's rows, and the records that a batch of commits adds to it.

use std::sync::Arc;

use dulse_shared::wire::{Code, Problem};

use crate::placement;

/// The key of the row that holds the number of the open segment. Without that row, no changes are
/// logged.
pub const SEGMENT_KEY: &str = "#changes";
/// The key of the row that holds the readers' slots.
pub const SLOTS_KEY: &str = "#changes-slots";
/// A key that sorts after every record of the change log.
pub const END: &str = "#changes0";
const RECORD_PREFIX: &str = "#changes/";
/// The total key length at which a log record is closed. The record then fits into a commit even if
/// every byte is escaped.
const RECORD_BYTES: usize = 8 << 10;

pub type Write = (String, Option<Arc<str>>);

/// Builds the log records for the keys that a batch changes. `segment` is the value of
/// [`SEGMENT_KEY`] after the batch, and `batch` is a unique id.
pub fn records(segment: &str, batch: u64, keys: &mut dyn Iterator<Item = &str>) -> Vec<Write> {
    let mut keys = keys.filter(|key| is_logged(key)).peekable();
    let mut records = Vec::new();
    while keys.peek().is_some() {
        let mut listed = Vec::new();
        let mut bytes = 0;
        while let Some(key) = keys.next_if(|_| bytes < RECORD_BYTES) {
            bytes += key.len();
            listed.push(key);
        }
        let key = format!("{RECORD_PREFIX}{segment}/{batch:016x}/{}", records.len());
        records.push((key, Some(serde_json::Value::from(listed).to_string().into())));
    }
    records
}

/// The writes that turn the change log off and invalidate all slots.
pub fn ending() -> Vec<Write> {
    vec![(SEGMENT_KEY.to_owned(), None), (SLOTS_KEY.to_owned(), None)]
}

pub(crate) fn is_logged(key: &str) -> bool {
    !key.starts_with(placement::PREFIX)
}

pub(crate) fn segment_name(segment: u64) -> String {
    format!("{segment:016x}")
}

pub(crate) fn parse_segment(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok()
}

/// A key that sorts before the records of this segment, and after those of earlier segments.
pub(crate) fn segment_start(segment: u64) -> String {
    format!("{RECORD_PREFIX}{}", segment_name(segment))
}

/// The segment of the log record with this key. `None` if the key is not a log record's.
pub(crate) fn segment_of(key: &str) -> Option<u64> {
    parse_segment(key.strip_prefix(RECORD_PREFIX)?.split('/').next()?)
}

pub(crate) fn keys_of(record: &str) -> Result<Vec<String>, Problem> {
    serde_json::from_str(record).map_err(|error| {
        let message =
            format!("the catalog's change log is invalid ({error}): run `dulse s3 rebuild`");
        Problem::new(Code::Corrupt, message)
    })
}
