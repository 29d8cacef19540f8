//! Writes a long run of bytes with direct I/O, bypassing the page cache.
//!
//! Direct I/O needs memory that is aligned like the file offset, which is unknown while an upload
//! arrives. So the bytes are copied through an aligned buffer. The partial pages at both ends go
//! through the page cache, so no byte outside the run is ever written.
//!
//! Only a run that extends its file bypasses the cache. Within the file, a reader's readahead could
//! load the old bytes during the write, and later reads would find those in the cache.

use std::io::{self, IoSlice};

use memmap2::MmapMut;
use parking_lot::Mutex;

use super::{
    file::{VolumeFile, write_all_at},
    platform,
};

/// The size of the aligned buffer, and so of each write: one huge page. The kernel splits a write
/// into parallel requests.
const BUFFER_BYTES: usize = 2 << 20;
/// The maximum number of buffers kept for reuse. Reuse saves the kernel from zeroing a new one.
const MAX_IDLE: usize = 4;

static IDLE: Mutex<Vec<MmapMut>> = Mutex::new(Vec::new());

pub(crate) struct DirectWriter<'a> {
    file: &'a dyn VolumeFile,
    buffer: MmapMut,
    /// The alignment of direct writes, in bytes. `None` if everything goes through the page cache.
    alignment: Option<usize>,
    /// The file offset of the buffer's first byte, which is aligned.
    offset: u64,
    /// The bytes from `start` to `end` of the buffer are not written yet.
    start: usize,
    end: usize,
}

impl<'a> DirectWriter<'a> {
    pub(crate) fn new(file: &'a dyn VolumeFile, offset: u64) -> io::Result<Self> {
        let idle = IDLE.lock().pop();
        let buffer = idle.map_or_else(new_buffer, Ok)?;
        let is_append = offset >= file.len()?;
        let alignment = Some(file.direct_alignment())
            .filter(|alignment| is_append && BUFFER_BYTES.is_multiple_of(*alignment));
        let start = alignment.map_or(0, |alignment| (offset % alignment as u64) as usize);
        Ok(Self { file, buffer, alignment, offset: offset - start as u64, start, end: start })
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let space = self.next_bytes(bytes.len())?;
            let (now, later) = bytes.split_at(space.len());
            space.copy_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    /// Returns buffer space for up to `at_most` more bytes. The caller must fill all of it, or drop
    /// the writer.
    pub(crate) fn next_bytes(&mut self, at_most: usize) -> io::Result<&mut [u8]> {
        if self.end == BUFFER_BYTES {
            self.flush()?;
            (self.offset, self.start, self.end) = (self.offset + BUFFER_BYTES as u64, 0, 0);
        }
        let from = self.end;
        self.end += at_most.min(BUFFER_BYTES - from);
        Ok(&mut self.buffer[from..self.end])
    }

    /// Writes the buffered bytes, and returns the file offset after them.
    pub(crate) fn finish(mut self) -> io::Result<u64> {
        self.flush()?;
        let mut idle = IDLE.lock();
        if idle.len() < MAX_IDLE {
            idle.push(self.buffer);
        }
        Ok(self.offset + self.end as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        let aligned = |unit: usize| self.start.next_multiple_of(unit)..self.end / unit * unit;
        let pages = self.alignment.map_or(0..0, aligned);
        if !pages.is_empty() {
            self.write_cached_up_to(pages.start)?;
            let offset = self.offset + pages.start as u64;
            match self.file.write_direct_at(&self.buffer[pages], offset) {
                Ok(written) => self.start += written,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        // Write the partial last page, and whatever a short direct write left, through the page
        // cache.
        self.write_cached_up_to(self.end)
    }

    fn write_cached_up_to(&mut self, end: usize) -> io::Result<()> {
        let bytes = IoSlice::new(&self.buffer[self.start..end]);
        write_all_at(self.file, &mut [bytes], self.offset + self.start as u64)?;
        self.start = end;
        Ok(())
    }
}

fn new_buffer() -> io::Result<MmapMut> {
    let buffer = MmapMut::map_anon(BUFFER_BYTES)?;
    platform::prefer_huge_pages(&buffer);
    Ok(buffer)
}

#[cfg(test)]
mod tests {
    use std::{fs, ops::Range, path::Path};

    use super::*;
    use crate::disk::{OpenMode, RealFile};

    const PAGE_BYTES: usize = 4 << 10;

    /// A file on a device with large blocks, which records its direct writes.
    #[derive(Debug)]
    struct LargeBlocks {
        len: u64,
        direct: Mutex<Vec<Range<u64>>>,
    }

    impl VolumeFile for LargeBlocks {
        fn read_at(&self, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
            Ok(0)
        }

        fn write_vectored_at(&self, slices: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
            Ok(slices.iter().map(|slice| slice.len()).sum())
        }

        fn write_direct_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
            self.direct.lock().push(offset..offset + bytes.len() as u64);
            Ok(bytes.len())
        }

        fn direct_alignment(&self) -> usize {
            64 << 10
        }

        fn len(&self) -> io::Result<u64> {
            Ok(self.len)
        }
    }

    #[test]
    fn direct_writes_have_the_alignment_of_the_file_and_never_overlap_its_bytes() {
        let direct_writes = |len| {
            let file = LargeBlocks { len, direct: Mutex::default() };
            let mut writer = DirectWriter::new(&file, 5_000).unwrap();
            writer.write(&vec![1; 3 << 20]).unwrap();
            writer.finish().unwrap();
            file.direct.into_inner()
        };
        assert_eq!(direct_writes(5_000), [64 << 10..2 << 20, 2 << 20..3 << 20]);
        assert!(direct_writes(100_000).is_empty());
    }

    #[test]
    fn a_run_at_any_alignment_replaces_exactly_its_bytes_also_in_the_page_cache() {
        let run = b"eleven byte".repeat(BUFFER_BYTES / 10);
        let tmpfs = Some(Path::new("/dev/shm")).filter(|path| path.is_dir());
        for parent in tmpfs.into_iter().chain([&*std::env::temp_dir()]) {
            let dir = tempfile::tempdir_in(parent).unwrap();
            let path = dir.path().join("f");
            for offset in [0, 8, PAGE_BYTES - 8, PAGE_BYTES] {
                let lens = [0, 8, PAGE_BYTES, 9_000, BUFFER_BYTES - offset, run.len()];
                for (len, file_len) in
                    lens.into_iter().flat_map(|len| [(len, offset), (len, 5 * PAGE_BYTES)])
                {
                    let mut expected = vec![1; file_len];
                    fs::write(&path, &expected).unwrap();
                    let file = RealFile::open(&path, OpenMode::Write).unwrap();
                    let mut writer = DirectWriter::new(&file, offset as u64).unwrap();
                    run[..len].chunks(70_001).for_each(|chunk| writer.write(chunk).unwrap());
                    assert_eq!(writer.finish().unwrap(), (offset + len) as u64);
                    let after = expected.split_off(expected.len().min(offset + len));
                    let expected = [&expected[..offset], &run[..len], &after].concat();
                    assert!(fs::read(&path).unwrap() == expected, "{len} bytes at {offset}");
                }
            }
        }
    }
}
