//! Any number of byte streams in one temporary file. A file without a name must stay open, and a
//! cluster can have more volumes than a process may open files.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    ops::Range,
    os::unix::fs::FileExt,
    slice,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use dulse_shared::disk::temporary_file;

const READ_BYTES: usize = 64 << 10;

pub(crate) struct Scratch {
    file: File,
    /// The number of bytes that streams have taken.
    len: AtomicU64,
}

impl Scratch {
    pub(crate) fn create() -> io::Result<Arc<Self>> {
        let file = temporary_file(&std::env::temp_dir())?;
        Ok(Arc::new(Self { file, len: AtomicU64::new(0) }))
    }

    pub(super) fn stream(self: &Arc<Self>) -> Stream {
        Stream { scratch: Arc::clone(self), extents: Vec::new() }
    }
}

pub(super) struct Stream {
    scratch: Arc<Scratch>,
    extents: Vec<Range<u64>>,
}

impl Stream {
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let start = self.scratch.len.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        let end = start + bytes.len() as u64;
        self.scratch.file.write_all_at(bytes, start)?;
        match self.extents.last_mut() {
            Some(last) if last.end == start => last.end = end,
            _ => self.extents.push(start..end),
        }
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.scratch.file.sync_data()
    }

    pub(super) fn reader(&self) -> impl BufRead {
        let reader = Reader { file: &self.scratch.file, unread: 0..0, later: self.extents.iter() };
        BufReader::with_capacity(READ_BYTES, reader)
    }
}

struct Reader<'a> {
    file: &'a File,
    /// The rest of the current extent.
    unread: Range<u64>,
    later: slice::Iter<'a, Range<u64>>,
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            let Some(next) = self.later.next() else { return Ok(0) };
            self.unread = next.clone();
        }
        let len = (self.unread.end - self.unread.start).min(buffer.len() as u64);
        self.file.read_exact_at(&mut buffer[..len as usize], self.unread.start)?;
        self.unread.start += len;
        Ok(len as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaved_streams_keep_their_own_bytes() {
        let scratch = Scratch::create().unwrap();
        let mut streams = [scratch.stream(), scratch.stream()];
        let mut expected = [String::new(), String::new()];
        for (number, len) in [3, 0, READ_BYTES + 1, 0, 5, 1, 2 * READ_BYTES].into_iter().enumerate()
        {
            let piece = number.to_string().repeat(len);
            let at = usize::from(number % 3 == 0);
            streams[at].append(piece.as_bytes()).unwrap();
            expected[at] += &piece;
        }
        assert_eq!(streams.map(|stream| io::read_to_string(stream.reader()).unwrap()), expected);
    }
}
