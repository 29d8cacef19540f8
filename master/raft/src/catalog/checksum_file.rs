//! The format of `catalog.checksums`, which has the checksum of every page of the catalog file.
//!
//! The file is a base with all checksums as of one redb commit, followed by a record of the changed
//! ones for each later commit. A reader applies them up to the commit that the catalog file is at.
//! Each record's CRC continues the previous one, so that no record is valid in another's place.

use std::io;

use crc32c::crc32c_append;
use redb::StorageBackend;

/// The file's first bytes, which end with the version of its format.
const MAGIC: [u8; 8] = *b"DULSECK1";
/// The most checksums that are read or written with one call.
const CHUNK_ENTRIES: usize = 16 << 10;
/// The length of the records below which the file is never rewritten.
const MIN_RECORD_BYTES: u64 = 1 << 20;

/// What identifies a commit of a redb file: the file's geometry, and the commit slot, which has a
/// hash of all live pages. A log entry would not do, because redb also commits when it closes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CommitId([u8; 140]);

impl CommitId {
    /// The length of redb's header, which begins the file.
    pub(super) const HEADER_BYTES: usize = 320;

    /// Returns the commit that redb continues from if it finds `header`. `None` unless that commit
    /// took two phases, because redb may otherwise choose the other slot.
    pub(super) fn of_header(header: &[u8]) -> Option<Self> {
        const SECOND_SLOT: u8 = 1;
        const TWO_PHASES: u8 = 4;
        let header = header.first_chunk::<{ Self::HEADER_BYTES }>()?;
        let flags = header[9];
        let geometry = &header[12..24];
        let slot = if flags & SECOND_SLOT == 0 { &header[64..192] } else { &header[192..] };
        let id = Self([geometry, slot].concat().try_into().ok()?);
        (flags & TWO_PHASES != 0).then_some(id)
    }
}

/// The checksum of one page.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageChecksum {
    pub(super) number: usize,
    pub(super) checksum: u32,
}

/// An open `catalog.checksums`.
#[derive(Debug)]
pub(super) struct ChecksumFile {
    file: Box<dyn StorageBackend>,
    base_bytes: u64,
    /// Where the next record goes. `None` if the file has to be rewritten first.
    end: Option<Position>,
}

/// An offset in the file, with the CRC of the contents before it.
#[derive(Clone, Copy, Default, Debug)]
struct Position {
    offset: u64,
    crc: u32,
}

impl ChecksumFile {
    pub(super) fn new(file: impl StorageBackend) -> Self {
        Self { file: Box::new(file), base_bytes: 0, end: None }
    }

    /// Reads the checksums as of `commit`. The next record replaces those of any later commits.
    pub(super) fn load(&mut self, commit: CommitId) -> io::Result<Vec<u32>> {
        let mut cursor = Cursor { file: &*self.file, position: Position::default() };
        if cursor.read_array()? != MAGIC {
            return Err(invalid("its format is unknown"));
        }
        let mut reached = CommitId(cursor.read_array()?);
        let mut checksums = Vec::new();
        cursor.read_entries(|entry| checksums.push(u32::from_le_bytes(entry)))?;
        cursor.verify_crc()?;
        self.base_bytes = cursor.position.offset;
        while reached != commit {
            reached = CommitId(cursor.read_array()?);
            let mut changed = Vec::new();
            cursor.read_entries(|entry| changed.push(PageChecksum::decode(entry)))?;
            cursor.verify_crc()?;
            changed.into_iter().for_each(|page| page.apply_to(&mut checksums));
        }
        self.end = Some(cursor.position);
        Ok(checksums)
    }

    /// Durably replaces the contents by a base. A crash meanwhile leaves a file that fails to load,
    /// which costs one full verification. Writing in place needs no space for a second file.
    pub(super) fn rewrite(&mut self, commit: CommitId, checksums: &[u32]) -> io::Result<()> {
        self.end = None;
        self.file.set_len(0)?;
        let mut cursor = Cursor { file: &*self.file, position: Position::default() };
        cursor.write(&MAGIC)?;
        cursor.write_record(commit, checksums, |checksum| checksum.to_le_bytes())?;
        self.base_bytes = cursor.position.offset;
        self.end = Some(cursor.position);
        Ok(())
    }

    /// Durably adds the record of `commit`. Does nothing while the file has to be rewritten, as it
    /// has after a failure.
    pub(super) fn append(&mut self, commit: CommitId, changed: &[PageChecksum]) -> io::Result<()> {
        let Some(position) = self.end.take() else { return Ok(()) };
        let mut cursor = Cursor { file: &*self.file, position };
        cursor.write_record(commit, changed, PageChecksum::encode)?;
        self.end = Some(cursor.position);
        Ok(())
    }

    /// Whether the file lacks a commit, or its records have outgrown its base.
    pub(super) fn needs_rewrite(&self) -> bool {
        let limit = self.base_bytes + self.base_bytes.max(MIN_RECORD_BYTES);
        self.end.is_none_or(|end| end.offset > limit)
    }

    /// Durably empties the file.
    pub(super) fn discard(self) -> io::Result<()> {
        self.file.set_len(0)?;
        Ok(self.file.sync_data()?)
    }
}

impl PageChecksum {
    pub(super) fn apply_to(self, checksums: &mut Vec<u32>) {
        if checksums.len() <= self.number {
            checksums.resize(self.number + 1, 0);
        }
        checksums[self.number] = self.checksum;
    }

    fn encode(&self) -> [u8; 12] {
        let mut entry = [0; 12];
        entry[..8].copy_from_slice(&(self.number as u64).to_le_bytes());
        entry[8..].copy_from_slice(&self.checksum.to_le_bytes());
        entry
    }

    fn decode(entry: [u8; 12]) -> Self {
        let [number @ .., a, b, c, d] = entry;
        let checksum = u32::from_le_bytes([a, b, c, d]);
        Self { number: u64::from_le_bytes(number) as usize, checksum }
    }
}

/// Reads or writes the file in sequence, and computes the CRC meanwhile.
struct Cursor<'a> {
    file: &'a dyn StorageBackend,
    position: Position,
}

impl Cursor<'_> {
    fn advance(&mut self, bytes: &[u8]) {
        self.position.offset += bytes.len() as u64;
        self.position.crc = crc32c_append(self.position.crc, bytes);
    }

    fn read(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let read = self.file.read(self.position.offset, bytes).map_err(io::Error::from);
        read.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => invalid("it lacks the catalog's last commit"),
            _ => error,
        })?;
        self.advance(bytes);
        Ok(())
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read(&mut bytes).map(|()| bytes)
    }

    /// Reads a count, and then that many entries.
    fn read_entries<const N: usize>(&mut self, mut visit: impl FnMut([u8; N])) -> io::Result<()> {
        let mut left = u64::from_le_bytes(self.read_array()?);
        while left > 0 {
            let mut entries = vec![[0; N]; left.min(CHUNK_ENTRIES as u64) as usize];
            self.read(entries.as_flattened_mut())?;
            left -= entries.len() as u64;
            entries.into_iter().for_each(&mut visit);
        }
        Ok(())
    }

    fn verify_crc(&mut self) -> io::Result<()> {
        let crc = self.position.crc;
        let stored = u32::from_le_bytes(self.read_array()?);
        // A CRC over its own value is constant, and would not depend on the earlier records.
        self.position.crc = crc;
        if stored == crc { Ok(()) } else { Err(invalid("it fails its own checksum")) }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write(self.position.offset, bytes)?;
        self.advance(bytes);
        Ok(())
    }

    /// Writes and syncs a base or a record.
    fn write_record<T, const N: usize>(
        &mut self,
        commit: CommitId,
        entries: &[T],
        encode: impl Fn(&T) -> [u8; N],
    ) -> io::Result<()> {
        self.write(&[&commit.0[..], &(entries.len() as u64).to_le_bytes()].concat())?;
        for chunk in entries.chunks(CHUNK_ENTRIES) {
            self.write(chunk.iter().map(&encode).collect::<Vec<_>>().as_flattened())?;
        }
        let crc = self.position.crc;
        self.write(&crc.to_le_bytes())?;
        self.position.crc = crc;
        Ok(self.file.sync_data()?)
    }
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
