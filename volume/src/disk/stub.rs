//! A stub: the `.dat` file that a member of an erasure-coded volume keeps. It has the descriptor
//! and rows of the base (the needles stored in shards), followed by the log.
//!
//! As a [`VolumeFile`], a stub presents base and log as one ordinary volume file, so offsets keep
//! their meaning for the engine. Reading the base that way waits for other servers: never do it
//! while holding the log's lock.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use dulse_shared::{
    id::ServerId,
    wire::{GenerationId, VolumeConfig},
};
use parking_lot::RwLock;

use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, VolumeFile, is_bad_sector, read_exact_at, write_all_at,
        write_unless_bad_edges,
    },
    erasure::{BaseReader, BaseRow, Descriptor, ROW_BYTES, ShardAccess, UNAVAILABLE},
    format::{CURRENT_VERSION, SUPERBLOCK_LEN, Superblock},
};

/// The first byte of a stub. It replaces the superblock's version, so that programs which do not
/// know stubs refuse the file.
const STUB_VERSION: u8 = 0xec;
/// The size of a stub's fixed prefix: the superblock and the descriptor's length.
const PREAMBLE_BYTES: usize = SUPERBLOCK_LEN + 4;
const MAX_DESCRIPTOR_BYTES: u32 = 64 << 10;
/// The size of the chunks in which a stub's rows (its list of needles) are read.
const ROWS_PIECE_BYTES: u64 = 16_384 * ROW_BYTES as u64;
/// The maximum number of bytes that one blocking read fetches from the shards.
const BASE_PIECE_BYTES: u64 = 2 << 20;

/// The local `.dat` file of an erasure-coded volume. It reads like an ordinary volume file: needles
/// come from the shards, and later tombstones and restored needles from the local log.
#[derive(Debug)]
pub struct Stub {
    file: Arc<dyn VolumeFile>,
    /// The superblock as an ordinary volume file has it, with the real version byte.
    superblock: [u8; SUPERBLOCK_LEN],
    descriptor: Arc<Descriptor>,
    /// The bytes that precede the rows in the local file.
    header: Vec<u8>,
    /// The servers last known to hold the shards. They are kept after the shard generation is
    /// retired, for the reads that began before.
    holders: RwLock<Arc<[ServerId]>>,
    access: OnceLock<Arc<dyn ShardAccess>>,
    has_corrupt_rows: AtomicBool,
    wants_vacuum: AtomicBool,
}

#[derive(Debug, thiserror::Error)]
#[error("the header of the erasure-coded volume file is corrupt")]
struct CorruptHeader;

/// Whether [`Stub::wrap`] failed because the start of the file is destroyed.
pub(crate) fn is_damaged_header(error: &io::Error) -> bool {
    is_bad_sector(error) || error.get_ref().is_some_and(|cause| cause.is::<CorruptHeader>())
}

impl Stub {
    /// Wraps `file` in a `Stub` if it is one, and otherwise returns it unchanged.
    pub(crate) fn wrap(file: Arc<dyn VolumeFile>) -> io::Result<Arc<dyn VolumeFile>> {
        let mut preamble = [0; PREAMBLE_BYTES];
        if file.read_at(&mut preamble[..1], 0)? == 0 || preamble[0] != STUB_VERSION {
            return Ok(file);
        }
        let corrupt = || io::Error::other(CorruptHeader);
        read_exact_at(&*file, &mut preamble, 0)?;
        let [mut superblock @ .., l0, l1, l2, l3] = preamble;
        let len =
            Some(u32::from_be_bytes([l0, l1, l2, l3])).filter(|len| *len <= MAX_DESCRIPTOR_BYTES);
        let mut header = vec![0; PREAMBLE_BYTES + len.ok_or_else(corrupt)? as usize + 4];
        if header.len() as u64 > file.len()? {
            return Err(corrupt());
        }
        read_exact_at(&*file, &mut header, 0)?;
        let (covered, crc) = header.split_at(header.len() - 4);
        if crc32c::crc32c(covered).to_be_bytes() != crc {
            return Err(corrupt());
        }
        let descriptor: Descriptor = serde_json::from_slice(&covered[PREAMBLE_BYTES..])?;
        descriptor.validate()?;
        superblock[0] = CURRENT_VERSION.as_byte();
        let stub = Self::new(file, superblock, Arc::new(descriptor), header);
        if stub.file.len()? < stub.log_start() {
            return Err(io::Error::other("the erasure-coded volume file is truncated"));
        }
        Ok(Arc::new(stub))
    }

    /// Writes a stub of `base` with an empty log into `file`, and reopens it from the disk.
    pub(crate) fn create(
        file: Arc<dyn VolumeFile>,
        superblock: Superblock,
        base: &BaseReader,
    ) -> io::Result<Arc<dyn VolumeFile>> {
        let json = serde_json::to_vec(&base.descriptor)?;
        let mut header = superblock.encode().to_vec();
        header[0] = STUB_VERSION;
        header.extend((json.len() as u32).to_be_bytes().into_iter().chain(json));
        header.extend(crc32c::crc32c(&header).to_be_bytes());
        file.truncate(0)?;
        write_all_at(&*file, &mut [IoSlice::new(&header)], 0)?;
        let unverified =
            Self::new(file.clone(), superblock.encode(), base.descriptor.clone(), header);
        unverified.copy_rows(base)?;
        let written = Self::wrap(file)?;
        let stub =
            written.stub().ok_or_else(|| io::Error::other("the new stub does not verify"))?;
        stub.connect(&base.access);
        *stub.holders.write() = base.holders.clone();
        Ok(written)
    }

    fn new(
        file: Arc<dyn VolumeFile>,
        superblock: [u8; SUPERBLOCK_LEN],
        descriptor: Arc<Descriptor>,
        header: Vec<u8>,
    ) -> Self {
        let (holders, access, has_corrupt_rows, wants_vacuum) = Default::default();
        Self {
            file,
            superblock,
            descriptor,
            header,
            holders,
            access,
            has_corrupt_rows,
            wants_vacuum,
        }
    }

    /// Returns this stub backed by `file`, which is a byte-for-byte copy of its local file.
    pub(crate) fn copied_to(&self, file: Arc<dyn VolumeFile>) -> Self {
        Self {
            holders: RwLock::new(self.holders.read().clone()),
            access: self.access.clone(),
            has_corrupt_rows: self.has_corrupt_rows().into(),
            wants_vacuum: self.wants_vacuum().into(),
            ..Self::new(file, self.superblock, self.descriptor.clone(), self.header.clone())
        }
    }

    pub(crate) fn descriptor(&self) -> &Descriptor {
        &self.descriptor
    }

    pub(crate) fn generation(&self) -> GenerationId {
        self.descriptor.generation
    }

    /// Whether the record at `offset` lies in the shards.
    pub(crate) fn is_in_base(&self, offset: u64) -> bool {
        offset < self.descriptor.records_end
    }

    /// The underlying local file, without the translation of offsets.
    pub(crate) fn stored_file(&self) -> &Arc<dyn VolumeFile> {
        &self.file
    }

    /// Translates an offset in the volume to one in the local file. Offsets in the erasure-coded
    /// part map to the start of the log.
    pub(crate) fn stored_offset(&self, offset: u64) -> u64 {
        self.log_start().saturating_add(offset.saturating_sub(self.descriptor.records_end))
    }

    /// The inverse of [`Self::stored_offset`]. Offsets before the log map to its start.
    pub(crate) fn volume_offset(&self, stored_offset: u64) -> u64 {
        self.descriptor.records_end + stored_offset.saturating_sub(self.log_start())
    }

    /// The bytes that precede the rows in the local file, as they were written.
    pub(crate) fn header(&self) -> &[u8] {
        &self.header
    }

    fn rows_start(&self) -> u64 {
        self.header.len() as u64
    }

    fn log_start(&self) -> u64 {
        self.rows_start() + self.descriptor.rows_bytes()
    }

    /// What was written to `range` of the local file, as far as it precedes the log. The rows come
    /// from the shards.
    pub(crate) fn original_bytes(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let in_header = |offset: u64| offset.min(self.rows_start()) as usize;
        let mut bytes = self.header[in_header(range.start)..in_header(range.end)].to_vec();
        let in_base = |offset: u64| {
            let in_rows = offset.min(self.log_start()).saturating_sub(self.rows_start());
            self.descriptor.records_end + in_rows
        };
        let rows = in_base(range.start)..in_base(range.end);
        if !rows.is_empty() {
            bytes.extend(self.base()?.read_blocking(rows)?);
        }
        Ok(bytes)
    }

    pub(crate) fn connect(&self, access: &Arc<dyn ShardAccess>) {
        self.access.get_or_init(|| access.clone());
    }

    /// Updates the list of shard holders from `config`, if it lists this stub's shard generation.
    pub(crate) fn follow(&self, config: &VolumeConfig) {
        let coding = config.coding.as_deref();
        if let Some(generation) = coding.and_then(|coding| coding.generation(self.generation())) {
            *self.holders.write() = generation.holders.as_slice().into();
        }
    }

    pub(crate) fn base(&self) -> io::Result<BaseReader> {
        let unconnected = || io::Error::new(UNAVAILABLE, "the shards are not accessible yet");
        let access = self.access.get().ok_or_else(unconnected)?.clone();
        let descriptor = self.descriptor.clone();
        let holders = self.holders.read().clone();
        Ok(BaseReader { descriptor, holders, access })
    }

    /// Calls `visit` with the row of each erasure-coded record, in file order. After an error, none
    /// of the visited rows may be trusted.
    pub(crate) fn rows(&self, mut visit: impl FnMut(BaseRow) -> io::Result<()>) -> io::Result<()> {
        let mut crc = 0;
        for piece in self.row_pieces() {
            let mut bytes = vec![0; (piece.end - piece.start) as usize];
            self.read_rows(&mut bytes, piece.start)?;
            crc = crate::format::append_crc(crc, &bytes);
            for row in bytes.as_chunks().0 {
                visit(BaseRow::parse(row).ok_or_else(|| self.corrupt_rows())?)?;
            }
        }
        if crc == self.descriptor.rows_crc32c { Ok(()) } else { Err(self.corrupt_rows()) }
    }

    /// Verifies the stub's rows (its list of needles), bypassing the page cache.
    pub(crate) fn verify_rows(&self) -> io::Result<()> {
        self.forget_rows()?;
        self.rows(|_| Ok(()))
    }

    /// Finds the row of the erasure-coded record at `offset`, by binary search.
    pub(crate) fn row_at(&self, offset: u64) -> io::Result<BaseRow> {
        let mut candidates = 0..self.descriptor.rows;
        let mut bytes = [0; ROW_BYTES];
        while !candidates.is_empty() {
            let middle = candidates.start.midpoint(candidates.end);
            self.read_rows(&mut bytes, middle * ROW_BYTES as u64)?;
            let row = BaseRow::parse(&bytes).ok_or_else(|| self.corrupt_rows())?;
            match row.offset.as_bytes().cmp(&offset) {
                std::cmp::Ordering::Equal => return Ok(row),
                std::cmp::Ordering::Less => candidates.start = middle + 1,
                std::cmp::Ordering::Greater => candidates.end = middle,
            }
        }
        Err(self.corrupt_rows())
    }

    pub(crate) fn has_corrupt_rows(&self) -> bool {
        self.has_corrupt_rows.load(Ordering::Relaxed)
    }

    /// Rewrites the stub's rows from their copy in the shards. The bytes are the same, so an
    /// interruption does no harm. A bad sector that they share with other bytes stays.
    pub(crate) fn repair_rows(&self) -> io::Result<()> {
        self.copy_rows(&self.base()?)?;
        self.has_corrupt_rows.store(false, Ordering::Relaxed);
        self.verify_rows()
    }

    /// Asks the masters to encode the volume again without its garbage.
    pub(crate) fn request_vacuum(&self) {
        self.wants_vacuum.store(true, Ordering::Relaxed);
    }

    pub(crate) fn wants_vacuum(&self) -> bool {
        self.wants_vacuum.load(Ordering::Relaxed)
    }

    fn copy_rows(&self, base: &BaseReader) -> io::Result<()> {
        let start = self.descriptor.records_end;
        for piece in self.row_pieces() {
            let bytes = base.read_blocking(start + piece.start..start + piece.end)?;
            write_unless_bad_edges(&*self.file, &bytes, self.rows_start() + piece.start)?;
        }
        self.file.sync_data()?;
        self.forget_rows()
    }

    fn forget_rows(&self) -> io::Result<()> {
        self.file.forget_cached(0..self.log_start().next_multiple_of(CACHED_AS_ONE_BYTES))
    }

    fn row_pieces(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let len = self.descriptor.rows_bytes();
        let starts = (0..len.div_ceil(ROWS_PIECE_BYTES)).map(|piece| piece * ROWS_PIECE_BYTES);
        starts.map(move |start| start..len.min(start + ROWS_PIECE_BYTES))
    }

    fn read_rows(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        read_exact_at(&*self.file, buffer, self.rows_start() + offset)
            .inspect_err(|_| self.has_corrupt_rows.store(true, Ordering::Relaxed))
    }

    fn corrupt_rows(&self) -> io::Error {
        self.has_corrupt_rows.store(true, Ordering::Relaxed);
        io::Error::other("the needle list in the erasure-coded volume file is corrupt")
    }

    /// Translates `offset` to the local file for a write. Fails if it lies in the immutable,
    /// erasure-coded part.
    fn writable_offset(&self, offset: u64) -> io::Result<u64> {
        if self.is_in_base(offset) {
            Err(io::Error::other("the erasure-coded part of a volume cannot be modified"))
        } else {
            Ok(self.stored_offset(offset))
        }
    }

    fn stored_range(&self, range: Range<u64>) -> Range<u64> {
        self.stored_offset(range.start)..self.stored_offset(range.end)
    }
}

impl VolumeFile for Stub {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Descriptor { records_start, records_end, .. } = *self.descriptor;
        if offset >= records_end {
            return self.file.read_at(buffer, self.stored_offset(offset));
        }
        let bytes = if offset < records_start {
            let mut start = self.superblock.to_vec();
            start.resize(records_start as usize, 0);
            start.split_off(offset as usize)
        } else {
            let len = BASE_PIECE_BYTES.min(buffer.len() as u64).min(records_end - offset);
            // A lost page reads as zeros, like a corrupt sector: the checksums of its records expose it, and
            // a backup or an export goes on with the others.
            self.base()?.wait_for(async move |base| {
                let mut bytes = vec![0; len as usize];
                base.read_zeroing_lost_pages(&mut bytes, offset).await.map(|_| bytes)
            })?
        };
        io::Read::read(&mut bytes.as_slice(), buffer)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        if self.is_in_base(offset) {
            Ok(None)
        } else {
            self.file.read_cached_at(buffer, self.stored_offset(offset))
        }
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.file.write_vectored_at(slices, self.writable_offset(offset)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Widens the range to whole cache units again, because translating the offsets loses the
    /// caller's alignment.
    fn forget_cached(&self, range: Range<u64>) -> io::Result<()> {
        let Range { start, end } = self.stored_range(range);
        let start = start / CACHED_AS_ONE_BYTES * CACHED_AS_ONE_BYTES;
        self.file.forget_cached(start..end.next_multiple_of(CACHED_AS_ONE_BYTES))
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.truncate(self.writable_offset(len)?)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.descriptor.records_end + self.file.len()?.saturating_sub(self.log_start()))
    }

    fn stub(&self) -> Option<&Stub> {
        Some(self)
    }
}
