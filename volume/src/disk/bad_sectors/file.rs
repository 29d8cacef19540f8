//! A file whose reads avoid its bad sectors.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use dulse_shared::disk::DiskFailure;
use rustix::io::Errno;

use super::{BadSector, registry::BadSectors};
use crate::disk::{
    FileStamp,
    file::{CACHED_AS_ONE_BYTES, FileIdentity, VolumeFile},
};

/// How often one read searches its range, before it gives up on a disk whose errors keep moving.
const MAX_SEARCHES: usize = 3;

#[derive(Debug)]
pub(super) struct SectorFile {
    file: Arc<dyn VolumeFile>,
    sectors: Arc<BadSectors>,
    /// Determined on first use, which a healthy disk never has.
    geometry: OnceLock<Geometry>,
}

#[derive(Clone, Copy, Debug)]
struct Geometry {
    identity: FileIdentity,
    sector_bytes: u64,
}

impl Geometry {
    /// Widens `range` to whole sectors.
    fn sectors_of(self, range: Range<u64>) -> Range<u64> {
        range.start - range.start % self.sector_bytes..range.end.next_multiple_of(self.sector_bytes)
    }
}

impl SectorFile {
    pub(super) fn new(file: Arc<dyn VolumeFile>, sectors: Arc<BadSectors>) -> Self {
        Self { file, sectors, geometry: OnceLock::new() }
    }

    fn geometry(&self) -> Option<Geometry> {
        if let Some(geometry) = self.geometry.get() {
            return Some(*geometry);
        }
        let identity = self.file.identity()?;
        let sector_bytes = self.file.direct_alignment() as u64;
        Some(*self.geometry.get_or_init(|| Geometry { identity, sector_bytes }))
    }

    /// The file's geometry, unless its disk has no bad sectors.
    fn geometry_if_worn(&self) -> Option<Geometry> {
        if self.sectors.has_any() { self.geometry() } else { None }
    }

    pub(super) fn forget_sectors_beyond_end(&self) {
        if let Some(geometry) = self.geometry_if_worn()
            && let Ok(len) = self.file.len()
        {
            self.sectors.forget(geometry.identity, len..u64::MAX);
        }
    }

    /// Whether the page cache might touch a bad sector to read `len` bytes at `offset`.
    fn is_near_bad_sector(&self, offset: u64, len: u64) -> bool {
        self.geometry_if_worn().is_some_and(|geometry| {
            let start = offset.saturating_sub(CACHED_AS_ONE_BYTES);
            let end = offset.saturating_add(len).saturating_add(CACHED_AS_ONE_BYTES);
            self.sectors.may_have_bad_sector_in(geometry.identity, start..end)
        })
    }

    /// Reads through the page cache, unless that may touch a bad sector.
    fn read(&self, buffer: &mut [u8], offset: u64, max_searches: usize) -> io::Result<usize> {
        let len = buffer.len() as u64;
        if !self.is_near_bad_sector(offset, len) {
            match self.file.read_at(buffer, offset) {
                Err(error) if DiskFailure::Unreadable.caused(&error) => {
                    let Some(Geometry { identity, .. }) = self.geometry() else {
                        return Err(error);
                    };
                    self.sectors.suspect(&self.file, identity, offset..offset.saturating_add(len));
                    if max_searches == 0 {
                        return Err(error);
                    }
                }
                read => return read,
            }
        }
        self.read_to_bad_sector(buffer, offset, max_searches)
    }

    /// Reads with direct I/O, up to the next bad sector. An error of the disk makes it search for
    /// new ones, at most `max_searches` times.
    fn read_to_bad_sector(
        &self,
        buffer: &mut [u8],
        offset: u64,
        max_searches: usize,
    ) -> io::Result<usize> {
        let geometry = self.geometry().ok_or(Errno::IO)?;
        let Geometry { identity, sector_bytes } = geometry;
        let len = CACHED_AS_ONE_BYTES.min(buffer.len() as u64);
        let end = offset.saturating_add(len).min(self.file.len()?);
        if offset >= end {
            return Ok(0);
        }
        let wanted = geometry.sectors_of(offset..end);
        let mut searches = 0;
        loop {
            if self.sectors.is_bad(&*self.file, identity, wanted.start)? {
                return Err(io::Error::other(BadSector(wanted.start..wanted.start + sector_bytes)));
            }
            let next_known = self.sectors.first_in(identity, wanted.start + 1..wanted.end);
            let intact = wanted.start..next_known.unwrap_or(wanted.end);
            match self.read_sectors(intact.clone(), buffer, offset) {
                Some(Err(error))
                    if DiskFailure::Unreadable.caused(&error) && searches < max_searches => {}
                Some(read) => return read,
                None => return self.file.read_at(buffer, offset),
            }
            searches += 1;
            self.sectors.search(&*self.file, identity, intact)?;
        }
    }

    /// Reads whole `sectors`, and copies those from `offset` on into `buffer`. `None` without
    /// direct I/O.
    fn read_sectors(
        &self,
        sectors: Range<u64>,
        buffer: &mut [u8],
        offset: u64,
    ) -> Option<io::Result<usize>> {
        let mut bytes = vec![0; (sectors.end - sectors.start) as usize];
        let read = self.file.read_direct_at(&mut bytes, sectors.start)?;
        Some(read.and_then(|len| {
            let mut wanted = bytes.get((offset - sectors.start) as usize..len).unwrap_or_default();
            io::Read::read(&mut wanted, buffer)
        }))
    }

    /// Records a write, which may have healed the sectors that it touched.
    fn note_written(&self, offset: u64, len: usize) {
        if let Some(geometry) = self.geometry_if_worn() {
            self.sectors.doubt(geometry.identity, geometry.sectors_of(offset..offset + len as u64));
        }
    }
}

impl VolumeFile for SectorFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read(buffer, offset, MAX_SEARCHES)
    }

    fn read_once(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read(buffer, offset, 0)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        // A miss would start a read of the surrounding pages.
        if self.is_near_bad_sector(offset, buffer.len() as u64) {
            return Ok(None);
        }
        self.file.read_cached_at(buffer, offset)
    }

    fn shared_bytes(&self, range: Range<u64>) -> Option<Bytes> {
        self.file.shared_bytes(range)
    }

    fn begin_reading(&self, range: Range<u64>) {
        if !self.is_near_bad_sector(range.start, range.end.saturating_sub(range.start)) {
            self.file.begin_reading(range);
        }
    }

    fn write_vectored_at(&self, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.file.write_vectored_at(slices, offset).inspect(|len| self.note_written(offset, *len))
    }

    fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.file.write_direct_at(bytes, offset).inspect(|len| self.note_written(offset, *len))
    }

    fn direct_alignment(&self) -> usize {
        self.file.direct_alignment()
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn begin_writeback(&self, range: Range<u64>) {
        self.file.begin_writeback(range);
    }

    fn forget_cached(&self, range: Range<u64>) -> io::Result<()> {
        self.file.forget_cached(range)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.truncate(len)?;
        self.forget_sectors_beyond_end();
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn stamp(&self) -> Option<FileStamp> {
        self.file.stamp()
    }

    fn bad_sectors(&self) -> Vec<Range<u64>> {
        let Some(geometry) = self.geometry_if_worn() else { return Vec::new() };
        let offsets = self.sectors.all_in(geometry.identity).into_iter();
        offsets.map(|offset| offset..offset + geometry.sector_bytes).collect()
    }

    fn retry_bad_sectors(&self, range: Range<u64>) {
        if let Some(geometry) = self.geometry_if_worn() {
            self.sectors.doubt(geometry.identity, range);
        }
    }
}
