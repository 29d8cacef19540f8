//! A backup's file, open for reading, with the length that one generation gives it.
//!
//! A run only appends to a file or replaces it whole, so these bytes never change, whatever happens to the path.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{
        Read, {self},
    },
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::wire::FileDigest;
use parking_lot::Mutex;

use super::{
    digest::{
        BUFFER_BYTES, {self},
    },
    entry::FileEntry,
    files::at,
    progress,
};

/// An open file, which several generations may use with different lengths.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) path: PathBuf,
    file: File,
    /// The file's length when it was opened.
    len: u64,
    /// The checksums that reads have computed so far. Present only while the file is being
    /// verified.
    checksums: Option<Mutex<PrefixChecksums>>,
}

/// The checksums of some prefixes of a file. They are computed from whatever is read in order, so that a scan of
/// the needles and the checksums of all generations share one pass.
#[derive(Debug)]
struct PrefixChecksums {
    read: FileDigest,
    /// The checksum for each wanted prefix length, or `None` until that prefix has been read.
    by_length: BTreeMap<u64, Option<u32>>,
}

impl PrefixChecksums {
    fn observe(&mut self, offset: u64, bytes: &[u8]) {
        let known = self.read.bytes.checked_sub(offset).and_then(|known| known.try_into().ok());
        let Some(mut new) = known.and_then(|known: usize| bytes.get(known..)) else { return };
        let end = self.read.bytes + new.len() as u64;
        for (length, checksum) in self.by_length.range_mut(self.read.bytes..=end) {
            let (before, after) = new.split_at((length - self.read.bytes) as usize);
            digest::append(&mut self.read, before);
            *checksum = Some(self.read.crc32c);
            new = after;
        }
        digest::append(&mut self.read, new);
    }
}

impl OpenFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), file, len, checksums: None })
    }

    /// Makes reads compute the checksums of the prefixes with these lengths.
    pub(crate) fn watch(&mut self, lengths: impl Iterator<Item = u64>) {
        let by_length = lengths.map(|length| (length, (length == 0).then_some(0))).collect();
        self.checksums =
            Some(Mutex::new(PrefixChecksums { read: FileDigest::default(), by_length }));
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = self.file.read_at(buffer, offset).map_err(at(&self.path))?;
        if let Some(checksums) = &self.checksums {
            checksums.lock().observe(offset, &buffer[..read]);
        }
        progress::advance();
        Ok(read)
    }
}

/// An open backup file, limited to the length that it has in one generation. Clones share the
/// descriptor, and may read concurrently.
#[derive(Clone, Debug)]
pub struct BackupFile {
    file: Arc<OpenFile>,
    entry: FileEntry,
}

impl BackupFile {
    /// Opens a file that must have exactly the entry's length.
    pub(crate) fn open(path: &Path, entry: FileEntry) -> io::Result<Self> {
        Self::whole(Arc::new(OpenFile::open(path).map_err(at(path))?), entry)
    }

    pub(crate) fn whole(file: Arc<OpenFile>, entry: FileEntry) -> io::Result<Self> {
        entry.check_found_length(file.len).map_err(at(&file.path))?;
        Ok(Self { file, entry })
    }

    /// Wraps the first `entry.bytes` bytes of a file that later runs may have appended to.
    pub(crate) fn prefix(file: Arc<OpenFile>, entry: FileEntry) -> io::Result<Self> {
        entry.check_found_length(file.len.min(entry.bytes)).map_err(at(&file.path))?;
        Ok(Self { file, entry })
    }

    /// Wraps up to `entry.bytes` bytes of a file that may be damaged. It has no checksum, so
    /// [`Self::verify`] only computes one.
    pub(crate) fn remainder(file: Arc<OpenFile>, entry: FileEntry) -> Self {
        let entry = FileEntry { bytes: file.len.min(entry.bytes), crc32c: None };
        Self { file, entry }
    }

    /// Returns a file without any bytes, to stand in for a damaged one.
    #[must_use]
    pub fn emptied(&self) -> Self {
        Self::remainder(self.file.clone(), FileEntry::default())
    }

    /// The file's length and checksum, as the manifest records them.
    pub fn entry(&self) -> FileEntry {
        self.entry
    }

    /// The path at which the file was opened. A run may have moved it since.
    pub fn path(&self) -> &Path {
        &self.file.path
    }

    /// Reads up to `buffer.len()` bytes, and none beyond the generation's length.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let left = usize::try_from(self.entry.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        match left.min(buffer.len()) {
            0 => Ok(0),
            len => self.file.read_at(&mut buffer[..len], offset),
        }
    }

    /// Returns a sequential reader from `offset` to the length that the file has in this
    /// generation.
    pub fn reader(&self, offset: u64) -> FileReader {
        FileReader { file: self.clone(), offset }
    }

    /// Verifies the file's length and checksum against the manifest. If earlier reads have already
    /// checksummed a prefix, only the rest is read.
    pub fn verify(&self) -> io::Result<FileDigest> {
        let mut found = FileDigest::default();
        if let Some(checksums) = &self.file.checksums {
            let checksums = checksums.lock();
            match checksums.by_length.get(&self.entry.bytes) {
                Some(Some(crc32c)) => {
                    found = FileDigest { bytes: self.entry.bytes, crc32c: *crc32c };
                }
                Some(None) => found = checksums.read,
                None => {}
            }
        }
        let mut buffer = vec![0; BUFFER_BYTES];
        while let read @ 1.. = self.read_at(&mut buffer, found.bytes)? {
            digest::append(&mut found, &buffer[..read]);
        }
        let checked = self.entry.check_found_length(found.bytes);
        checked.and_then(|()| self.entry.check_checksum(found)).map_err(at(self.path()))?;
        Ok(found)
    }
}

/// Reads a [`BackupFile`] in order.
#[derive(Debug)]
pub struct FileReader {
    file: BackupFile,
    offset: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn entry_of(bytes: &[u8]) -> FileEntry {
        FileEntry { bytes: bytes.len() as u64, crc32c: Some(crc32c::crc32c(bytes)) }
    }

    #[test]
    fn reads_stop_at_the_generations_length() {
        let stored = tempfile::NamedTempFile::new().unwrap();
        fs::write(&stored, "published, and a tail").unwrap();
        let file = Arc::new(OpenFile::open(stored.path()).unwrap());
        let prefix = BackupFile::prefix(file.clone(), entry_of(b"published")).unwrap();
        assert_eq!(io::read_to_string(prefix.reader(3)).unwrap(), "lished");
        prefix.verify().unwrap();
        assert!(BackupFile::whole(file.clone(), entry_of(b"published")).is_err());
        assert!(BackupFile::prefix(file, entry_of(&[0; 30])).is_err());
    }

    #[test]
    fn bytes_that_were_read_in_order_are_not_read_again_for_any_prefix() {
        let text = b"first, second and third generation";
        let stored = tempfile::NamedTempFile::new().unwrap();
        fs::write(&stored, text).unwrap();
        let lengths = [0, 5, 13, text.len()];
        let mut file = OpenFile::open(stored.path()).unwrap();
        file.watch(lengths.into_iter().map(|length| length as u64));
        let file = Arc::new(file);
        let prefixes = lengths
            .map(|length| BackupFile::prefix(file.clone(), entry_of(&text[..length])).unwrap());
        // Reads that overlap, and one that skips ahead.
        for (offset, len) in [(0, 8), (25, 4), (4, 16)] {
            prefixes[3].read_at(&mut vec![0; len], offset).unwrap();
        }
        fs::write(&stored, [&[0; 20], &text[20..]].concat()).unwrap();
        assert!(prefixes.iter().all(|prefix| prefix.verify().is_ok()));
        let wrong = BackupFile::prefix(file, entry_of(b"other")).unwrap();
        assert!(wrong.verify().unwrap_err().to_string().contains("checksum mismatch"));
    }
}
