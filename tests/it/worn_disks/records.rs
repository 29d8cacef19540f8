//! Finds the intact records in the bytes of a `.dat` file. It follows `volume/FORMAT.md`, and shares
//! no code with the product, whose judgement of damage is under test.

use std::{io::Read, ops::Range, path::Path};

use dulse_volume::disk::simulated::{BAD_SECTOR_BYTES, SimulatedDisk};
use flate2::read::GzDecoder;

/// The cookie of every file, by which records are found past damage.
pub(super) const COOKIE: u32 = 0xc00c_1e5a;
pub(super) const SUPERBLOCK_BYTES: u64 = 8;
const GZIP_FLAG: u8 = 1;
const HEADER_BYTES: usize = 16;
/// The length of a record's checksum and stamp.
const TRAILER_BYTES: usize = 12;
const ALIGNMENT: usize = 8;

/// A record whose checksums are valid. It may lie on a bad sector.
pub(super) struct Record {
    pub(super) key: u64,
    pub(super) range: Range<u64>,
    /// `None` in a tombstone.
    pub(super) data: Option<Vec<u8>>,
}

/// What a disk has of a file.
pub(super) struct StoredFile {
    pub(super) bytes: Vec<u8>,
    pub(super) bad_sectors: Vec<Range<u64>>,
    pub(super) records: Vec<Record>,
}

impl StoredFile {
    /// Examines the file at `path`. A missing one counts as empty.
    pub(super) fn on(disk: &SimulatedDisk, path: &Path) -> Self {
        let bad_sectors = disk.bad_sectors(path).into_iter();
        let bad_sectors = bad_sectors.map(|start| start..start + BAD_SECTOR_BYTES).collect();
        let bytes = disk.contents(path).unwrap_or_default();
        let mut records = Vec::new();
        let mut offset = 0;
        while offset < bytes.len() {
            let record = record_at(&bytes, offset);
            offset = record.as_ref().map_or(offset + ALIGNMENT, |it| it.range.end as usize);
            records.extend(record);
        }
        Self { bytes, bad_sectors, records }
    }

    pub(super) fn intact_records(&self) -> impl Iterator<Item = &Record> {
        self.records
            .iter()
            .filter(|record| !self.bad_sectors.iter().any(|sector| overlap(sector, &record.range)))
    }

    /// Whether intact records fill all of `range`, which begins with one.
    pub(super) fn is_intact(&self, range: Range<u64>) -> bool {
        let follow = |end, record: &Record| {
            if record.range.start == end { record.range.end } else { end }
        };
        self.intact_records().fold(range.start, follow) >= range.end
    }
}

pub(super) fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

fn record_at(file: &[u8], offset: usize) -> Option<Record> {
    let bytes = &file[offset..];
    if u32_at(bytes, 0)? != COOKIE {
        return None;
    }
    let size = u32_at(bytes, 12)? as usize;
    let body_end = HEADER_BYTES + size;
    let padding_start = body_end + TRAILER_BYTES;
    let (unpadded, padding) =
        bytes.get(..(padding_start + 1).next_multiple_of(ALIGNMENT))?.split_at(padding_start);
    let data_start = if size == 0 { HEADER_BYTES } else { HEADER_BYTES + 4 };
    let data_len = if size == 0 { 0 } else { u32_at(bytes, HEADER_BYTES)? as usize };
    let data = unpadded.get(data_start..data_start + data_len)?;
    let metadata = [&unpadded[..data_start], &unpadded[data_start + data_len..]].concat();
    let sums = [&[crc8(&metadata)][..], &crc32c::crc32c(&metadata).to_le_bytes(), &[0; 3]].concat();
    if !sums.starts_with(padding) || u32_at(bytes, body_end)? != crc32c::crc32c(data) {
        return None;
    }
    let is_compressed = size > 0 && unpadded[data_start + data_len] & GZIP_FLAG != 0;
    let data = if is_compressed { gunzipped(data) } else { data.to_vec() };
    Some(Record {
        key: u64::from_be_bytes(bytes[4..12].try_into().unwrap()),
        range: offset as u64..(offset + padding_start + padding.len()) as u64,
        data: (size > 0).then_some(data),
    })
}

fn gunzipped(data: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    GzDecoder::new(data).read_to_end(&mut plain).unwrap();
    plain
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// CRC-8/AUTOSAR.
fn crc8(bytes: &[u8]) -> u8 {
    let shift = |crc: u8, _| if crc & 0x80 == 0 { crc << 1 } else { crc << 1 ^ 0x2f };
    !bytes.iter().fold(0xff, |crc, byte| (0..8).fold(crc ^ byte, shift))
}
