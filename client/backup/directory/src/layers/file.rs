//! One sorted file. Keys are found by bisection, so it needs no index.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Write},
    ops::Range,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::Arc,
};

use dulse_shared::wire::FileDigest;

use crate::{
    FileEntry,
    digest::{self, BUFFER_BYTES},
};

/// The files contain secret keys and cookies.
pub(crate) const OWNER_ONLY: u32 = 0o600;
/// Far more than the largest commit with every character escaped.
const MAX_LINE_BYTES: u64 = 16 << 20;
/// About one row.
const PROBE_BYTES: usize = 256;
/// A range with at most this many bytes for each wanted key is read whole.
const SCAN_BYTES_PER_KEY: u64 = 1 << 10;

/// A key and its value. None if the row was deleted.
pub type Line = (String, Option<Arc<str>>);

/// Creates and syncs a file.
pub(super) fn write(
    path: &Path,
    lines: &mut dyn Iterator<Item = io::Result<Line>>,
) -> io::Result<FileEntry> {
    let file = File::options().write(true).create_new(true).mode(OWNER_ONLY).open(path)?;
    let (mut file, mut written) =
        (BufWriter::with_capacity(BUFFER_BYTES, file), FileDigest::default());
    for line in lines {
        let mut bytes = serde_json::to_vec(&line?)?;
        bytes.push(b'\n');
        digest::append(&mut written, &bytes);
        file.write_all(&bytes)?;
    }
    file.into_inner()?.sync_all()?;
    Ok(written.into())
}

/// Consecutive lines. Only one may read a file at a time.
#[derive(Debug)]
pub(super) struct Lines {
    reader: BufReader<Arc<File>>,
    offset: u64,
}

impl Lines {
    fn at(file: &Arc<File>, offset: u64, buffer_bytes: usize) -> io::Result<Self> {
        (&**file).seek(SeekFrom::Start(offset))?;
        Ok(Self { reader: BufReader::with_capacity(buffer_bytes, file.clone()), offset })
    }

    /// From shortly before a key to the end of the file.
    pub(super) fn near(path: &Path, key: &str) -> io::Result<Self> {
        let file = Arc::new(File::open(path)?);
        let mut range = 0..file.metadata()?.len();
        while let Some((middle, (found, _))) = middle_line(&file, &range)? {
            range = if *found < *key { middle.end..range.end } else { range.start..middle.start };
        }
        Self::at(&file, range.start, 8 << 10)
    }

    fn next_bytes(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.offset +=
            (&mut self.reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? as u64;
        Ok(bytes)
    }

    pub(super) fn next_line(&mut self) -> io::Result<Option<Line>> {
        let bytes = self.next_bytes()?;
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        (!bytes.is_empty()).then(|| serde_json::from_slice(&bytes).map_err(invalid)).transpose()
    }
}

/// The first line that begins in the second half of a range of whole lines, and where it is.
fn middle_line(file: &Arc<File>, range: &Range<u64>) -> io::Result<Option<(Range<u64>, Line)>> {
    let mut lines = Lines::at(file, range.start.midpoint(range.end), PROBE_BYTES)?;
    lines.next_bytes()?;
    let start = lines.offset;
    if start >= range.end {
        return Ok(None);
    }
    Ok(lines.next_line()?.map(|line| (start..lines.offset, line)))
}

/// Adds those lines of a range to `found` that have one of the sorted `keys`.
pub(super) fn find(
    file: &Arc<File>,
    range: Range<u64>,
    keys: &[&str],
    found: &mut Vec<Line>,
) -> io::Result<()> {
    let bytes = range.end.saturating_sub(range.start);
    if keys.is_empty() || bytes == 0 {
        return Ok(());
    }
    if bytes > SCAN_BYTES_PER_KEY * keys.len() as u64
        && let Some((middle, line)) = middle_line(file, &range)?
    {
        let (before, mut after) = keys.split_at(keys.partition_point(|key| **key < *line.0));
        if after.first() == Some(&&*line.0) {
            after = &after[1..];
            found.push(line);
        }
        find(file, range.start..middle.start, before, found)?;
        return find(file, middle.end..range.end, after, found);
    }
    let mut lines = Lines::at(file, range.start, bytes.min(BUFFER_BYTES as u64) as usize)?;
    while lines.offset < range.end
        && let Some(line) = lines.next_line()?
    {
        found.extend(keys.binary_search(&&*line.0).is_ok().then_some(line));
    }
    Ok(())
}
