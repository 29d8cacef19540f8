//! New records in the buffers that they arrived in, readable at their offsets in the volume file.
//!
//! Large records bypass the page cache, so reading them from the file would go to the disk.

use std::{
    io,
    ops::Range,
    sync::{Arc, Weak},
};

use bytes::Bytes;

use super::append::RecordBytes;
use crate::{
    disk::VolumeFile,
    engine::needle_data::NeedleData,
    format::{DataLen, Record},
};

/// Consecutive new records, readable at their file offsets from the buffers that they arrived in.
/// Reads outside them return nothing.
#[derive(Debug)]
pub(super) struct BufferedRecords {
    /// The buffers in file order, each with its range in the volume file.
    parts: Vec<(Range<u64>, NeedleData)>,
}

impl BufferedRecords {
    pub(super) fn new<'a>(start: u64, records: impl IntoIterator<Item = &'a RecordBytes>) -> Self {
        let mut parts = Vec::new();
        let mut end = start;
        let mut push = |data: NeedleData| {
            let start = end;
            end += data.data_len();
            parts.push((start..end, data));
        };
        let copy = |bytes: &[u8]| Bytes::copy_from_slice(bytes).into();
        for record in records {
            match record {
                RecordBytes::Put { record: Record { head, data, tail }, .. } => {
                    [copy(head), data.clone(), copy(tail)].into_iter().for_each(&mut push);
                }
                RecordBytes::Tombstone(bytes) => push(copy(bytes)),
                RecordBytes::Copied { data, .. } => push(data.clone()),
            }
        }
        Self { parts }
    }

    /// Finds the buffer that holds file offset `offset`, and the range in it of up to `len` bytes
    /// from there.
    fn find(&self, offset: u64, len: usize) -> Option<(&NeedleData, Range<usize>)> {
        let index = self.parts.partition_point(|(range, _)| range.end <= offset);
        let (range, data) = self.parts.get(index)?;
        let from = offset.checked_sub(range.start)? as usize;
        Some((data, from..from + len.min((range.end - offset) as usize)))
    }
}

impl VolumeFile for BufferedRecords {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some((data, range)) = self.find(offset, buffer.len()) else { return Ok(0) };
        let buffer = &mut buffer[..range.len()];
        match data {
            NeedleData::Memory(bytes) => buffer.copy_from_slice(&bytes[range]),
            NeedleData::Spooled(spool) => spool.read_exact_at(buffer, range.start as u64)?,
        }
        Ok(buffer.len())
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        match self.find(offset, buffer.len()) {
            Some((NeedleData::Spooled(spool), range)) => {
                spool.file().read_cached_at(&mut buffer[..range.len()], range.start as u64)
            }
            _ => self.read_at(buffer, offset).map(Some),
        }
    }

    fn shared_bytes(&self, range: Range<u64>) -> Option<Bytes> {
        match self.find(range.start, (range.end - range.start) as usize)? {
            (NeedleData::Memory(bytes), range) if !range.is_empty() => Some(bytes.slice(range)),
            _ => None,
        }
    }

    fn buffer_address(&self, offset: u64) -> Option<usize> {
        let (data, range) = self.find(offset, 0)?;
        (range.start == 0).then(|| data.address())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.parts.last().map_or(0, |(range, _)| range.end))
    }
}

/// A volume file whose newest records are read from their upload buffers while the log keeps those,
/// and otherwise from the disk. The reference is weak, so a stalled send queue holds no memory.
#[derive(Debug)]
pub(super) struct Overlay {
    dat: Arc<dyn VolumeFile>,
    buffered: Weak<BufferedRecords>,
}

impl Overlay {
    pub(super) fn new(dat: Arc<dyn VolumeFile>, buffered: &Arc<BufferedRecords>) -> Self {
        Self { dat, buffered: Arc::downgrade(buffered) }
    }

    fn source(&self, offset: u64) -> Arc<dyn VolumeFile> {
        match self.buffered.upgrade() {
            Some(buffered) if buffered.find(offset, 0).is_some() => buffered,
            _ => self.dat.clone(),
        }
    }
}

impl VolumeFile for Overlay {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.source(offset).read_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        self.source(offset).read_cached_at(buffer, offset)
    }

    fn shared_bytes(&self, range: Range<u64>) -> Option<Bytes> {
        self.source(range.start).shared_bytes(range)
    }

    fn buffer_address(&self, offset: u64) -> Option<usize> {
        self.source(offset).buffer_address(offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.dat.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{disk::read_exact_at, engine::needle_data::Spool};

    fn copied(data: impl Into<NeedleData>) -> RecordBytes {
        RecordBytes::Copied { data: data.into(), checksum: 0 }
    }

    fn file(text: &'static str) -> Arc<dyn VolumeFile> {
        Arc::new(BufferedRecords::new(0, [&copied(Bytes::from(text))]))
    }

    #[test]
    fn records_are_read_from_their_buffers_until_those_are_freed() {
        let spooled = NeedleData::Spooled(Spool::new(file("FGH, and more"), 3));
        let records = [copied(Bytes::from("CDE")), copied(Bytes::new()), copied(spooled)];
        let buffered = Arc::new(BufferedRecords::new(2, &records));
        let overlay = Overlay::new(file("abcdefghij"), &buffered);
        let mut read = [0; 7];
        read_exact_at(&overlay, &mut read, 3).unwrap();
        assert_eq!(&read, b"DEFGHij");
        assert_eq!(overlay.shared_bytes(3..9).unwrap(), "DE");
        assert_eq!(overlay.shared_bytes(5..9), None);
        assert_eq!(overlay.read_cached_at(&mut read, 6).unwrap(), Some(2));
        drop(buffered);
        read_exact_at(&overlay, &mut read, 3).unwrap();
        assert_eq!(&read, b"defghij");
    }
}
