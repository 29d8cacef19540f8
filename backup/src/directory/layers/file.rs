//! One sorted file of rows. Keys are found by binary search, so the file needs no index.

use std::{
    fs::File,
    io::{
        BufRead, BufReader, BufWriter, Read, Write, {self},
    },
    ops::Range,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::Arc,
};

use dulse_shared::wire::FileDigest;
use serde::Deserialize;

use crate::directory::{
    FileEntry,
    backup_file::{BackupFile, FileReader},
    digest::{
        BUFFER_BYTES, {self},
    },
};

/// The mode of catalog and reference files, which contain secret keys and cookies.
pub(crate) const OWNER_ONLY: u32 = 0o600;
/// The maximum length of a line. It far exceeds the largest commit, even with every character
/// escaped.
const MAX_LINE_BYTES: u64 = 16 << 20;
/// The buffer size for one probe of the binary search, which fits about two keys.
const PROBE_BYTES: usize = 128;
/// The threshold for scanning: a range with at most this many bytes per wanted key is read whole
/// instead of searched.
const SCAN_BYTES_PER_KEY: u64 = 512;

/// A row's key and value. The value is `None` if the row was deleted.
pub type Line = (String, Option<Arc<str>>);

/// Writes the lines to a new file and syncs it. Returns the file's length and checksum.
pub(super) fn write(
    path: &Path,
    lines: &mut dyn Iterator<Item = io::Result<Line>>,
) -> io::Result<FileEntry> {
    let file = File::options().write(true).create_new(true).mode(OWNER_ONLY).open(path)?;
    let mut file = BufWriter::with_capacity(BUFFER_BYTES, file);
    let mut written = FileDigest::default();
    for line in lines {
        let mut bytes = serde_json::to_vec(&line?)?;
        bytes.push(b'\n');
        digest::append(&mut written, &bytes);
        file.write_all(&bytes)?;
    }
    file.into_inner()?.sync_all()?;
    Ok(written.into())
}

/// A reader of consecutive lines of a sorted file.
#[derive(Debug)]
pub(super) struct Lines {
    reader: BufReader<FileReader>,
    offset: u64,
    /// The entry that the whole file must match, and the digest of the lines read so far. `None` if
    /// the file is not verified.
    verification: Option<(FileEntry, FileDigest)>,
}

impl Lines {
    fn at(file: &BackupFile, offset: u64, buffer_bytes: usize) -> Self {
        let reader = BufReader::with_capacity(buffer_bytes, file.reader(offset));
        Self { reader, offset, verification: None }
    }

    /// Opens a reader of all lines, which fails at the end unless the file matches its checksum.
    pub(super) fn verifying(file: &BackupFile) -> Self {
        let verification = Some((file.entry(), FileDigest::default()));
        Self { verification, ..Self::at(file, 0, BUFFER_BYTES) }
    }

    /// Opens a reader that starts at or shortly before `key`, and continues to the end of the file.
    pub(super) fn near(file: &BackupFile, key: &str) -> io::Result<Self> {
        let mut range = 0..file.entry().bytes;
        while let Some((middle, found)) = middle_key(file, &range)? {
            range = if *found <= *key { middle..range.end } else { range.start..middle };
        }
        Ok(Self::at(file, range.start, 8 << 10))
    }

    fn next_bytes(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.offset +=
            (&mut self.reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? as u64;
        Ok(bytes)
    }

    pub(super) fn next_line(&mut self) -> io::Result<Option<Line>> {
        let bytes = self.next_bytes()?;
        match &mut self.verification {
            Some((entry, found)) if bytes.is_empty() => entry.check_checksum(*found)?,
            Some((_, found)) => digest::append(found, &bytes),
            None => {}
        }
        (!bytes.is_empty()).then(|| serde_json::from_slice(&bytes).map_err(invalid)).transpose()
    }
}

fn invalid(error: serde_json::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// The offset and the key of the first line that begins in the second half of a range of whole lines. Its value,
/// which may be long, is not read.
fn middle_key(file: &BackupFile, range: &Range<u64>) -> io::Result<Option<(u64, String)>> {
    let mut lines = Lines::at(file, range.start.midpoint(range.end), PROBE_BYTES);
    lines.next_bytes()?;
    let start = lines.offset;
    if start >= range.end {
        return Ok(None);
    }
    lines.reader.skip_until(b'[')?;
    let key = String::deserialize(&mut serde_json::Deserializer::from_reader(lines.reader));
    Ok(Some((start, key.map_err(invalid)?)))
}

/// Searches a byte range of the file for the sorted `keys`, and adds the matching lines to `found`.
pub(super) fn find(
    file: &BackupFile,
    range: Range<u64>,
    keys: &[&str],
    found: &mut Vec<Line>,
) -> io::Result<()> {
    let bytes = range.end.saturating_sub(range.start);
    if keys.is_empty() || bytes == 0 {
        return Ok(());
    }
    if bytes > SCAN_BYTES_PER_KEY * keys.len() as u64
        && let Some((middle, middle_key)) = middle_key(file, &range)?
    {
        let (before, after) = keys.split_at(keys.partition_point(|key| **key < *middle_key));
        find(file, range.start..middle, before, found)?;
        return find(file, middle..range.end, after, found);
    }
    let mut lines = Lines::at(file, range.start, bytes.min(BUFFER_BYTES as u64) as usize);
    while lines.offset < range.end
        && let Some(line) = lines.next_line()?
    {
        found.extend(keys.binary_search(&&*line.0).is_ok().then_some(line));
    }
    Ok(())
}
