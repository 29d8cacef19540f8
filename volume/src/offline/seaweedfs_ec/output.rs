//! Writes an ordinary volume.
//!
//! `.dat.new` is created first and renamed last, as for any new volume. Whatever an interruption leaves
//! is therefore never served, and the next import or server start removes it.

use std::{
    collections::BTreeSet,
    io::{self, IoSlice},
    path::Path,
    sync::Arc,
};

use super::index::Index;
use crate::{
    disk::{
        Disk, OpenMode, VolumeFile, VolumeName, replace_file, staged_path, write_all_at, write_file,
    },
    engine::{
        log::load_rows,
        open::{Leftovers, find_leftovers, remove_leftovers},
        records::Scanner,
    },
    format::{IndexRow, Offset, OffsetWidth, SUPERBLOCK_LEN, Superblock, Version, vif},
    offline::directory::OfflineError,
};

/// The number of bytes that are buffered for one write.
const WRITE_BYTES: usize = 1 << 20;

/// Removes what an interrupted import of `name` left in `dir`.
pub(super) fn remove_unfinished(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
    let entries = disk.list(dir)?;
    let files: BTreeSet<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
    match find_leftovers(&files).into_iter().find(|(found, _)| found == name) {
        Some((_, Leftovers::Unmade(files))) => remove_leftovers(disk, dir, &files),
        _ => Ok(()),
    }
}

/// Whether `dir` already has this volume with exactly the needles of `index`. Any other file with its
/// id is an error.
pub(super) fn is_imported(
    disk: &dyn Disk,
    dir: &Path,
    name: &VolumeName,
    index: &Index,
) -> Result<bool, OfflineError> {
    let entries = disk.list(dir).map_err(OfflineError::at(dir))?;
    let has_same_id = |file: &&str| {
        let other = file.rsplit_once('.').and_then(|(_, suffix)| VolumeName::parse(file, suffix));
        other.is_some_and(|other| other.id == name.id)
    };
    let Some(existing) = entries.iter().map(|entry| entry.name.as_str()).find(has_same_id) else {
        return Ok(false);
    };
    let has_same_needles = || {
        let idx = disk.open(&name.idx(dir), OpenMode::Read)?;
        let mut live = index.live.iter();
        let mut is_same = disk.is_there(&name.dat(dir))?;
        load_rows(&*idx, index.width, 0..idx.len()?, |row| {
            is_same &= live.next().is_some_and(|live| (live.key, live.size) == (row.key, row.size));
        })?;
        io::Result::Ok(is_same && live.next().is_none())
    };
    if has_same_needles().unwrap_or(false) {
        return Ok(true);
    }
    Err(OfflineError(format!(
        "{} already exists, and is not a complete import of these shards: move that volume's files \
         away, or choose another output directory",
        dir.join(existing).display()
    )))
}

/// Appends to a file through a buffer.
struct Appender {
    file: Arc<dyn VolumeFile>,
    written: u64,
    buffer: Vec<u8>,
}

impl Appender {
    fn create(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        Ok(Self { file: disk.open(path, OpenMode::CreateNew)?, written: 0, buffer: Vec::new() })
    }

    fn len(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn flush_if_full(&mut self) -> io::Result<()> {
        if self.buffer.len() < WRITE_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        write_all_at(&*self.file, &mut [IoSlice::new(&self.buffer)], self.written)?;
        self.file.begin_writeback(self.written..self.len());
        self.written = self.len();
        self.buffer.clear();
        Ok(())
    }

    /// Discards the bytes from `len` on.
    fn rewind(&mut self, len: u64) {
        self.written = self.written.min(len);
        self.buffer.truncate((len - self.written) as usize);
    }

    fn sync(&mut self) -> io::Result<()> {
        self.flush()?;
        self.file.truncate(self.written)?;
        self.file.sync_data()
    }
}

pub(super) struct Output<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    name: &'a VolumeName,
    version: Version,
    width: OffsetWidth,
    dat: Appender,
    idx: Appender,
}

impl<'a> Output<'a> {
    /// Creates the output files. `source` is the superblock of the volume that was encoded.
    pub(super) fn create(
        disk: &'a dyn Disk,
        dir: &'a Path,
        name: &'a VolumeName,
        source: Superblock,
        width: OffsetWidth,
    ) -> io::Result<Self> {
        let mut dat = Appender::create(disk, &staged_path(&name.dat(dir)))?;
        disk.sync_dir(dir)?;
        let idx = Appender::create(disk, &name.idx(dir))?;
        // Increment the revision because the needles move, as in a compaction.
        let compaction_revision = source.compaction_revision.wrapping_add(1);
        dat.buffer.extend(Superblock { compaction_revision, extra_len: 0, ..source }.encode());
        Ok(Self { disk, dir, name, version: source.version, width, dat, idx })
    }

    /// The length of the volume file.
    pub(super) fn len(&self) -> u64 {
        self.dat.len()
    }

    /// Appends the record that `copy` passes to its sink, unless `copy` fails.
    pub(super) fn append<E>(
        &mut self,
        row: &IndexRow,
        copy: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<(), E>,
    ) -> io::Result<Result<(), E>> {
        let start = self.dat.len();
        let mut written = Ok(());
        let copied = copy(&mut |piece| {
            if written.is_ok() {
                self.dat.buffer.extend_from_slice(piece);
                written = self.dat.flush_if_full();
            }
        });
        written?;
        if copied.is_err() {
            self.dat.rewind(start);
            return Ok(copied);
        }
        let offset = Offset::from_bytes(start).filter(|_| start < self.width.max_bytes());
        let offset = offset.ok_or(io::ErrorKind::FileTooLarge)?;
        IndexRow { offset, ..*row }.write_to(&mut self.idx.buffer, self.width);
        self.idx.flush_if_full().map(Ok)
    }

    /// Verifies the volume file from disk, then renames it into place. `progress` gets the number
    /// of bytes verified.
    pub(super) fn publish(
        mut self,
        expire_at_secs: u64,
        progress: &mut dyn FnMut(u64),
    ) -> io::Result<()> {
        self.dat.sync()?;
        self.idx.sync()?;
        let file = &*self.dat.file;
        let len = self.dat.len();
        file.forget_cached(0..len)?;
        let mut scanner =
            Scanner::new(file, self.version, u64::MAX, SUPERBLOCK_LEN as u64, len).forgetting();
        while let Some(record) = scanner.advance()? {
            record.map_err(|error| io::Error::other(format!("it reads back corrupt: {error}")))?;
            progress(scanner.position());
        }
        let vif = vif::encode(self.width, expire_at_secs);
        write_file(self.disk, &self.name.vif(self.dir), vif.as_bytes())?;
        self.disk.sync_dir(self.dir)?;
        let dat = self.name.dat(self.dir);
        replace_file(self.disk, &staged_path(&dat), &dat)
    }
}
