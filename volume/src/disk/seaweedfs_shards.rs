//! Detects SeaweedFS's erasure-coded files in a data directory, which would otherwise be ignored silently.

use std::path::Path;

use super::Disk;

/// Logs a warning if `dir` holds erasure-coded volumes, which only an import can read.
pub fn warn_about_shards(disk: &dyn Disk, dir: &Path) {
    // The caller lists the directory too, and reports why it cannot.
    let entries = disk.list(dir).unwrap_or_default();
    let mut indexes = entries.iter().filter(|entry| entry.name.ends_with(".ecx"));
    if let Some(first) = indexes.next() {
        tracing::warn!(
            "ignoring SeaweedFS erasure-coded volumes in {} ({} in all, such as {}): convert them \
             with `dulse import-ec` unless that is already done",
            dir.display(),
            indexes.count() + 1,
            first.name
        );
    }
}
