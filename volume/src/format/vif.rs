//! The volume information file, `.vif`: JSON beside each volume file.
//!
//! It is parsed leniently, because only the index's offset width and a backup's key floor matter. A
//! server always writes it in one fixed layout.

use serde_json::Value;

use super::{CURRENT_VERSION, OffsetWidth};

/// Reads the index's offset width from the text of a `.vif` file. `None` if the width is invalid,
/// or absent as in old files.
pub fn offset_width(text: &[u8]) -> Option<OffsetWidth> {
    let vif: Value = serde_json::from_slice(text).ok()?;
    // Numbers may be strings.
    let width = match vif.get("bytesOffset")? {
        Value::String(text) => text.parse().ok()?,
        value => value.as_u64()?,
    };
    OffsetWidth::from_number(width)
}

/// Reads the key floor from the text of a `.vif` file. Only that of a backup, which has no sidecar, may
/// have one.
pub(crate) fn key_floor(text: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(text).ok()?.get("keyFloor")?.as_u64()
}

/// The `.vif` text for a volume in a backup.
pub fn encode_for_backup(width: OffsetWidth, key_floor: u64) -> String {
    let width = width.as_number();
    let floor = if key_floor > 0 { format!(r#", "keyFloor": {key_floor}"#) } else { String::new() };
    format!("{{\"bytesOffset\": {width}{floor}}}\n")
}

/// Whether `text` is not JSON, or names another width than the index has.
pub(crate) fn is_corrupt(text: &[u8], width: OffsetWidth) -> bool {
    serde_json::from_slice::<Value>(text).is_err()
        || offset_width(text).is_some_and(|named| named != width)
}

/// The `.vif` text for a new volume that expires at `expire_at_secs` since 1970, or never if that
/// is 0. Order and spaces are fixed, so that files can be compared byte by byte.
pub fn encode(width: OffsetWidth, expire_at_secs: u64) -> String {
    let version = CURRENT_VERSION.as_byte();
    let width = width.as_number();
    format!(
        r#"{{
  "files":  [],
  "version":  {version},
  "replication":  "",
  "bytesOffset":  {width},
  "datFileSize":  "0",
  "expireAtSec":  "{expire_at_secs}",
  "readOnly":  false,
  "ecShardConfig":  null,
  "readOnlyCanDelete":  false
}}"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_keeps_its_format_with_and_without_a_key_floor() {
        let with_floor = include_str!("../../../tests/fixtures/backup-key-floor-1.vif");
        assert_eq!(encode_for_backup(OffsetWidth::Four, 4711), with_floor);
        assert_eq!(key_floor(with_floor.as_bytes()), Some(4711));
        assert_eq!(encode_for_backup(OffsetWidth::Five, 0), "{\"bytesOffset\": 5}\n");
    }

    #[test]
    fn the_offset_width_is_read_among_other_fields_and_an_invalid_one_is_ignored() {
        for (text, width) in [
            (r#"{"bytesOffset": 5, "expireAtSec": 17, "shape": "round"}"#, Some(OffsetWidth::Five)),
            (r#"{"bytesOffset": "4"}"#, Some(OffsetWidth::Four)),
            (r#"{"bytesOffset": 6}"#, None),
            ("{}", None),
            ("{", None),
        ] {
            assert_eq!(offset_width(text.as_bytes()), width, "{text}");
        }
    }
}
