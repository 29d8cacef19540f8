//! The `.idx` file: an append-only log of needle locations, and only a cache of `.dat`.
//!
//! Rows are written after their records are durable, and are synced only at checkpoints. A running
//! checksum lets recovery validate the checkpointed prefix without reading `.dat`.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::Arc,
};

use crate::{
    disk::{
        FileStamp, OpenMode, VolumeFile, bad_sector_across, end_of_bad_sector, is_bad_sector,
        presence::lacks, read_exact_at, read_until_error, write_all_at,
    },
    engine::{
        counters::Counters,
        map::{Entry, Loader, NeedleMap},
        volume::Volume,
    },
    format::{CURRENT_VERSION, IndexRow, OffsetWidth},
};

/// The number of index rows loaded by one read, so that a large index needs no buffer of its size.
const ROWS_PER_READ: usize = 1 << 16;

/// An index file, with the length and the checksum of its rows.
#[derive(Debug)]
pub struct IndexFile {
    /// The open file. `None` from a checkpoint until the next append, because file descriptors are
    /// limited and most volumes are idle.
    file: Option<Arc<dyn VolumeFile>>,
    /// The file's inode and length when it was closed, to detect that it was replaced since.
    closed_as: Option<FileStamp>,
    width: OffsetWidth,
    len: u64,
    crc: u32,
    /// The last rows, which are only in memory because the file cannot be written. `None` if it can.
    unstored: Option<Arc<Vec<u8>>>,
    /// Whether the cause of that is a full disk.
    waits_for_space: bool,
}

impl IndexFile {
    /// Wraps the index rows in the first `len` bytes of `file`, whose CRC-32C is `crc`. Later bytes
    /// are overwritten by appends, or removed by [`IndexFile::trim`].
    pub fn over(file: Arc<dyn VolumeFile>, width: OffsetWidth, len: u64, crc: u32) -> Self {
        Self {
            file: Some(file),
            closed_as: None,
            width,
            len,
            crc,
            unstored: None,
            waits_for_space: false,
        }
    }

    /// Like [`IndexFile::over`], for a file that cannot be written. Appended rows stay in memory.
    pub(in crate::engine) fn read_only(
        file: Arc<dyn VolumeFile>,
        width: OffsetWidth,
        len: u64,
        crc: u32,
    ) -> Self {
        Self { unstored: Some(Arc::default()), ..Self::over(file, width, len, crc) }
    }

    /// Whether rows may be missing from the file, so that no checkpoint may cover them.
    pub(in crate::engine) fn is_read_only(&self) -> bool {
        self.unstored.is_some()
    }

    /// Keeps further rows in memory if the file ends inside a bad sector, where nothing can be
    /// appended. Returns whether it does.
    pub(super) fn stop_at_bad_sector(&mut self) -> bool {
        let sector = self.file().and_then(|file| bad_sector_across(&**file, self.len));
        if matches!(sector, Ok(Some(_))) {
            self.unstored.get_or_insert_default();
        }
        self.is_read_only()
    }

    /// Keeps further rows in memory, until [`Self::store_waiting_rows`] succeeds.
    pub(super) fn wait_for_space(&mut self) {
        self.unstored.get_or_insert_default();
        self.waits_for_space = true;
    }

    /// Tries to write the rows that a full disk has refused.
    pub(super) fn store_waiting_rows(&mut self) {
        if self.waits_for_space
            && let (Some(file), Some(rows)) = (&self.file, &self.unstored)
            && write_all_at(&**file, &mut [IoSlice::new(rows)], self.len - rows.len() as u64)
                .is_ok()
        {
            (self.unstored, self.waits_for_space) = (None, false);
        }
    }

    /// Returns the rows of `volume` as a file that can be read without the log's lock.
    pub(in crate::engine) fn open_to_read(
        &self,
        volume: &Volume,
    ) -> io::Result<Arc<dyn VolumeFile>> {
        if self.is_read_only() {
            return self.contents();
        }
        volume.dir.files().open(&volume.name.idx(volume.dir.path()), OpenMode::Read)
    }

    /// The open file, followed by any rows that are only in memory.
    fn contents(&self) -> io::Result<Arc<dyn VolumeFile>> {
        let file = self.file()?.clone();
        let Some(rows) = self.unstored.clone() else { return Ok(file) };
        Ok(Arc::new(ExtendedIndex { file, file_len: self.len - rows.len() as u64, rows }))
    }

    /// Closes the file, whose rows must be durable. [`IndexFile::sync`] does nothing until it is
    /// reopened. A read-only index stays open, because it could not be reopened.
    pub fn close(&mut self) {
        if !self.is_read_only()
            && let Some(file) = self.file.take()
        {
            self.closed_as = file.stamp();
        }
    }

    /// Reopens the index of `volume` if it was closed.
    pub fn reopen(&mut self, volume: &Volume) -> io::Result<()> {
        if self.file.is_none() {
            if self.is_displaced(volume) {
                return Err(io::Error::other("the file was removed, moved or replaced"));
            }
            let path = volume.name.idx(volume.dir.path());
            self.file = Some(volume.dir.files().open(&path, OpenMode::Write)?);
        }
        Ok(())
    }

    /// Whether the `.idx` file of `volume` was removed, moved or replaced.
    pub(in crate::engine) fn is_displaced(&self, volume: &Volume) -> bool {
        let disk = &**volume.dir.files();
        let path = volume.name.idx(volume.dir.path());
        let own = self.file.as_ref().map_or(self.closed_as, |file| file.stamp());
        own.is_some_and(|own| lacks(disk, &path, |found| found.is_same_file(own)))
    }

    fn file(&self) -> io::Result<&Arc<dyn VolumeFile>> {
        self.file.as_ref().ok_or_else(|| {
            io::Error::other("cannot access the volume's index file: it was already closed")
        })
    }

    /// Truncates the file after the last row.
    pub fn trim(&self) -> io::Result<()> {
        let file = self.file()?;
        if self.is_read_only() || file.len()? == self.len {
            Ok(())
        } else {
            file.truncate(self.len)
        }
    }

    pub fn append(&mut self, rows: impl Iterator<Item = IndexRow>) -> io::Result<()> {
        let mut bytes = Vec::new();
        for row in rows {
            row.write_to(&mut bytes, self.width);
        }
        match &mut self.unstored {
            Some(unstored) => Arc::make_mut(unstored).extend(&bytes),
            None => write_all_at(&**self.file()?, &mut [IoSlice::new(&bytes)], self.len)?,
        }
        self.len += bytes.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, &bytes);
        Ok(())
    }

    /// The `count`-th row from the end; 1 is the last.
    pub fn row_before_end(&self, count: u64) -> io::Result<IndexRow> {
        let mut bytes = vec![0; self.width.row_len()];
        let behind = count.saturating_mul(bytes.len() as u64);
        let position = self.len.checked_sub(behind).ok_or(io::ErrorKind::UnexpectedEof)?;
        read_exact_at(&*self.contents()?, &mut bytes, position)?;
        IndexRow::parse(&bytes, self.width).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Truncates the last `count` rows. Returns the map, the index and the counters of the
    /// remaining ones.
    pub fn without_last(&self, count: u64) -> io::Result<(NeedleMap, Self, Counters)> {
        let mut loader = Loader::default();
        let mut counters = Counters::default();
        let len = self.len.saturating_sub(count.saturating_mul(self.width.row_len() as u64));
        let mut moved = |key, before, after| counters.moved(key, before, after, CURRENT_VERSION);
        let (loaded, crc) = load_rows(&**self.file()?, self.width, 0..len, |row| {
            let entry = Entry { offset: row.offset, size: row.size };
            loader.enter(row.key, entry, &mut moved);
        })?;
        if loaded != len {
            return Err(io::Error::other("the index file is damaged"));
        }
        let map = loader.finish(&mut moved);
        let idx = Self::over(self.file()?.clone(), self.width, len, crc);
        idx.trim()?;
        Ok((map, idx, counters))
    }

    /// Makes the rows durable.
    pub fn sync(&self) -> io::Result<()> {
        let written = self.file.as_ref().filter(|_| !self.is_read_only());
        written.map_or(Ok(()), |file| file.sync_data())
    }

    /// The length of the index in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the index has no rows.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// CRC-32C of all rows.
    pub fn crc(&self) -> u32 {
        self.crc
    }
}

/// The first `file_len` bytes of an index file, followed by rows in memory.
#[derive(Debug)]
pub(super) struct ExtendedIndex {
    pub(super) file: Arc<dyn VolumeFile>,
    pub(super) file_len: u64,
    pub(super) rows: Arc<Vec<u8>>,
}

impl VolumeFile for ExtendedIndex {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let distance = usize::try_from(offset.abs_diff(self.file_len)).unwrap_or(usize::MAX);
        if offset < self.file_len {
            let len = buffer.len().min(distance);
            return self.file.read_at(&mut buffer[..len], offset);
        }
        io::Read::read(&mut self.rows.get(distance..).unwrap_or_default(), buffer)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file_len + self.rows.len() as u64)
    }
}

/// Reads the rows in `range` in order, up to the first that is invalid or on a bad sector. Returns
/// the offset after the last valid row, and the CRC-32C of the valid rows.
pub fn load_rows(
    file: &dyn VolumeFile,
    width: OffsetWidth,
    range: Range<u64>,
    mut row: impl FnMut(IndexRow),
) -> io::Result<(u64, u32)> {
    let row_len = width.row_len();
    let bytes = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(usize::MAX);
    let mut buffer = vec![0; bytes.min(ROWS_PER_READ * row_len)];
    let mut position = range.start;
    let mut crc = 0;
    while position < range.end {
        let left = usize::try_from(range.end - position).unwrap_or(usize::MAX).min(buffer.len());
        let piece = &mut buffer[..left - left % row_len];
        if piece.is_empty() {
            break;
        }
        let (readable, result) = read_until_error(file, piece, position);
        result.or_else(|error| if is_bad_sector(&error) { Ok(()) } else { Err(error) })?;
        let parsed =
            piece[..readable].chunks_exact(row_len).map_while(|row| IndexRow::parse(row, width));
        let rows_len = parsed.map(&mut row).count() * row_len;
        position += rows_len as u64;
        crc = crc32c::crc32c_append(crc, &piece[..rows_len]);
        if rows_len < piece.len() {
            break;
        }
    }
    Ok((position, crc))
}

/// Reads every row in `range` that is readable and valid, also after damage. A row may be garbage,
/// so the caller must compare it with its record.
pub(crate) fn surviving_rows(
    file: &dyn VolumeFile,
    width: OffsetWidth,
    range: Range<u64>,
    mut row: impl FnMut(IndexRow),
) -> io::Result<()> {
    let row_len = width.row_len();
    let bytes = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(usize::MAX);
    let mut buffer = vec![0; bytes.min(ROWS_PER_READ * row_len)];
    let mut position = range.start;
    while position < range.end {
        let left = usize::try_from(range.end - position).unwrap_or(usize::MAX).min(buffer.len());
        let (readable, result) = read_until_error(file, &mut buffer[..left], position);
        let rows = buffer[..readable].chunks_exact(row_len);
        rows.filter_map(|row| IndexRow::parse(row, width)).for_each(&mut row);
        position += match result {
            Ok(()) => left as u64,
            Err(error) => {
                let end = end_of_bad_sector(file, error, position + readable as u64)?;
                (end - position).next_multiple_of(row_len as u64)
            }
        };
    }
    Ok(())
}
