//! The corrupt live records of a volume's copy, and the volume engine's functions that find them.
//!
//! The manifest does not list these records. It names their volume as failed, and the next run
//! scans that volume's copy.

use std::{
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    id::{Cookie, Fid, NeedleKey, Ts, VolumeId},
    plural::counted,
};

use super::entry::{FileEntry, VolumeEntry};

/// The maximum number of files that a run names for one volume.
const MAX_NAMED: usize = 100;

/// A live record of a copy that does not verify.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CorruptRecord {
    pub key: NeedleKey,
    pub offset: u64,
    /// The length of the whole record in bytes. `size` is that of its body.
    pub len: u64,
    pub size: u32,
    /// The record's cookie, if its header is left.
    pub cookie: Option<Cookie>,
    /// The record's timestamp, which identifies its version, if only its data is corrupt.
    pub ts: Option<Ts>,
    /// Whether dulse wrote the record. No other record can be appended to a copy.
    pub is_own: bool,
}

/// The corrupt live records in the first part of a copy. The default covers nothing.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// The entries that the copy's files had when they were scanned.
    pub files: [FileEntry; 3],
    pub corrupt: Vec<CorruptRecord>,
}

/// A copy that a download is about to replace.
#[derive(Clone, Debug)]
pub struct OlderCopy {
    pub entry: VolumeEntry,
    pub dir: PathBuf,
    /// The number of records that the volume's log has gained since this copy, if that is known.
    pub later_records: Option<u64>,
}

/// The index rows that a server has sent with new records, with the offsets of its own file.
#[derive(Debug)]
pub struct ServerRows {
    pub bytes: Vec<u8>,
    /// Whether the rows have 5-byte offsets.
    pub is_large: bool,
}

/// The functions with which a run gets past corrupt records. They need the volume engine, which
/// this crate must not depend on. Each takes a copy's entry and directory, and blocks.
#[derive(Clone, Copy, Debug)]
pub struct RecordEngine {
    /// Extends a scan to the whole copy. Fails with `InvalidData` if it cannot get to the end.
    pub scan: fn(&VolumeEntry, &Path, Scan) -> io::Result<Vec<CorruptRecord>>,
    /// Appends the rows of the records beyond the entry's length to the index. Returns their change
    /// to the digest.
    pub append_rows: fn(&VolumeEntry, &Path, &ServerRows) -> io::Result<u64>,
    /// Overwrites corrupt records with their intact copies in an older copy of the volume.
    pub take_from_older: fn(&VolumeEntry, &Path, &[CorruptRecord], &OlderCopy) -> io::Result<()>,
}

impl Scan {
    /// The scan of a copy that is known to have no corrupt live record.
    pub(crate) fn of_intact(entry: &VolumeEntry) -> Self {
        Self { files: entry.files, corrupt: Vec::new() }
    }

    /// The error that names the files which a volume's copy lacks. `None` if it lacks none.
    pub(crate) fn shortfall(&self, volume: VolumeId) -> Option<io::Error> {
        if self.corrupt.is_empty() {
            return None;
        }
        let name = |&CorruptRecord { key, cookie, .. }: &CorruptRecord| match cookie {
            Some(cookie) => Fid { volume, key, cookie }.to_string(),
            None => format!("needle {key}"),
        };
        let names: Vec<String> = self.corrupt.iter().take(MAX_NAMED).map(name).collect();
        let more = if self.corrupt.len() > MAX_NAMED { "; ..." } else { "" };
        let message = format!(
            "it is kept despite the damage, but no replica has sent an intact copy of {} ({}{more}); \
             every run tries again, until you upload them again or delete them",
            counted(self.corrupt.len(), "file"),
            names.join("; "),
        );
        Some(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}
