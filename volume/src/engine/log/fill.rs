//! Preallocation: zeros after the last record while a volume is being written.
//!
//! A sync that must record a new length or new blocks also writes file system metadata, which takes
//! longer than the needles. So an append that extends the file writes zeros after itself, and later
//! appends overwrite them. The amount equals what was written since the volume was last idle, up to
//! a limit: a single write costs little extra, and a busy volume writes each byte about twice at
//! most.
//!
//! The zeros are trimmed when the volume is idle, so that other programs can read the file. Key 0
//! does not exist, so recovery cannot mistake them for a record.

use std::{
    io::{self, IoSlice},
    ops::Range,
};

use crate::disk::{VolumeFile, end_of_bad_sector, is_bad_sector, read_exact_at, read_until_error};

/// The maximum number of zeros that one write preallocates. Up to this size they hardly lengthen
/// the sync.
const MAX_FILL_BYTES: u64 = 512 << 10;
/// The append size from which nothing is preallocated, because writing the bytes twice costs more
/// than the metadata update.
const UNFILLED_FROM_BYTES: u64 = 128 << 10;
/// The alignment of the end of the preallocated zeros.
const PAGE_BYTES: u64 = 4 << 10;
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// Tracks how far a volume file is preallocated with zeros.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::engine) struct FillAhead {
    filled_to: u64,
    /// The offset of the first record since the last trim.
    busy_from: u64,
}

impl FillAhead {
    /// The state of a file of `len` bytes without preallocation.
    pub(in crate::engine) fn at_rest(len: u64) -> Self {
        Self { filled_to: len, busy_from: len }
    }

    /// The number of zeros to write after records that span `start..end`.
    pub(super) fn zeros_after(&self, start: u64, end: u64) -> u64 {
        let appended = end.saturating_sub(start);
        if end <= self.filled_to || appended >= UNFILLED_FROM_BYTES {
            return 0;
        }
        let written = end.saturating_sub(self.busy_from);
        let target = end + written.min(MAX_FILL_BYTES);
        target.next_multiple_of(PAGE_BYTES) - end
    }

    /// Records that the file is written up to `len`.
    pub(in crate::engine) fn reaches(&mut self, len: u64) {
        self.filled_to = self.filled_to.max(len);
    }

    /// Whether the file extends past `end`.
    pub(super) fn is_beyond(&self, end: u64) -> bool {
        self.filled_to > end
    }
}

/// Appends `len` zeros to a vectored write.
pub(super) fn push_zeros(slices: &mut Vec<IoSlice<'_>>, mut len: u64) {
    while len > 0 {
        let piece = usize::try_from(len).unwrap_or(usize::MAX).min(ZEROS.len());
        slices.push(IoSlice::new(&ZEROS[..piece]));
        len -= piece as u64;
    }
}

/// The offset at which the trailing zeros of a file of `len` bytes begin, but at least `from`. A
/// bad sector counts as data.
pub fn end_of_data(file: &dyn VolumeFile, from: u64, len: u64) -> io::Result<u64> {
    let mut buffer = vec![0; ZEROS.len()];
    let mut end = len;
    while end > from {
        let piece = usize::try_from(end - from).unwrap_or(usize::MAX).min(buffer.len());
        let start = end - piece as u64;
        let bytes = &mut buffer[..piece];
        match read_exact_at(file, bytes, start) {
            Err(error) if is_bad_sector(&error) => return end_after_bad_sector(file, start..end),
            read => read?,
        }
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(from)
}

/// The end of the data in `range`, which has a bad sector.
fn end_after_bad_sector(file: &dyn VolumeFile, range: Range<u64>) -> io::Result<u64> {
    let mut buffer = vec![0; (range.end - range.start) as usize];
    let mut position = range.start;
    let mut end = position;
    while position < range.end {
        let bytes = &mut buffer[..(range.end - position) as usize];
        let (readable, result) = read_until_error(file, bytes, position);
        if let Some(last) = bytes[..readable].iter().rposition(|byte| *byte != 0) {
            end = position + last as u64 + 1;
        }
        position += readable as u64;
        if let Err(error) = result {
            position = range.end.min(end_of_bad_sector(file, error, position)?);
            end = position;
        }
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_grow_with_what_is_written_up_to_a_limit() {
        let mut fill = FillAhead::at_rest(8);
        let mut end = 8;
        let mut fills = Vec::new();
        for _ in 0..2000 {
            let start = end;
            end += 1096;
            let zeros = fill.zeros_after(start, end);
            fill.reaches(end + zeros);
            if zeros > 0 {
                assert_eq!((end + zeros) % PAGE_BYTES, 0);
                fills.push(zeros);
            }
            assert!(fill.filled_to >= end);
        }
        assert!(fills[0] < 2 * PAGE_BYTES, "a lone write writes little more: {fills:?}");
        assert!(fills.len() < 20 && fills.iter().sum::<u64>() <= 2 * end, "{fills:?}");
        let most = MAX_FILL_BYTES + PAGE_BYTES;
        assert!(fills.iter().all(|zeros| *zeros < most), "{fills:?}");
        assert!(fill.is_beyond(end) && !FillAhead::at_rest(end).is_beyond(end));
    }

    #[test]
    fn a_large_append_writes_none() {
        let fill = FillAhead::at_rest(8);
        assert_eq!(fill.zeros_after(8, 8 + UNFILLED_FROM_BYTES), 0);
    }

    #[test]
    fn the_end_of_the_data_is_found_behind_any_number_of_zeros() {
        let dir = tempfile::tempdir().unwrap();
        let file =
            crate::disk::RealFile::open(&dir.path().join("f"), crate::disk::OpenMode::CreateNew)
                .unwrap();
        for (data, zeros) in [(1, 0), (1, 1), (70_000, 5), (3, 200_000), (100_000, 131_072)] {
            let mut slices = vec![IoSlice::new(&[7; 100_000][..data])];
            push_zeros(&mut slices, zeros);
            file.truncate(0).unwrap();
            crate::disk::write_all_at(&file, &mut slices, 0).unwrap();
            let len = data as u64 + zeros;
            assert_eq!(file.len().unwrap(), len);
            assert_eq!(end_of_data(&file, 0, len).unwrap(), data as u64);
            assert_eq!(end_of_data(&file, len, len).unwrap(), len);
        }
    }
}
