//! A view of a file in which its bad sectors read as zeros.
//!
//! Zeros can pass for preallocation, a torn tail or the end of an index. So this view is only for
//! readers that verify each record, and that know from an intact index where the records lie.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;

use super::{VolumeFile, end_of_bad_sector};

/// A read-only file that returns zeros instead of the error of a bad sector.
#[derive(Debug)]
pub(crate) struct ZeroFilled {
    file: Arc<dyn VolumeFile>,
    /// The bytes that replace the start of the file.
    header: Vec<u8>,
}

impl ZeroFilled {
    pub(crate) fn new(file: Arc<dyn VolumeFile>) -> Self {
        Self::with_header(file, Vec::new())
    }

    /// Like [`ZeroFilled::new`], but the file begins with `header`, whatever the disk has there.
    pub(crate) fn with_header(file: Arc<dyn VolumeFile>, header: Vec<u8>) -> Self {
        Self { file, header }
    }
}

impl VolumeFile for ZeroFilled {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if offset < self.header.len() as u64 {
            return io::Read::read(&mut &self.header[offset as usize..], buffer);
        }
        self.file.read_at(buffer, offset).or_else(|error| {
            let end = end_of_bad_sector(&*self.file, error, offset)?.min(self.file.len()?);
            let len = end.saturating_sub(offset).min(buffer.len() as u64);
            buffer[..len as usize].fill(0);
            Ok(len as usize)
        })
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        if offset < self.header.len() as u64 {
            return Ok(None);
        }
        self.file.read_cached_at(buffer, offset)
    }

    fn shared_bytes(&self, range: Range<u64>) -> Option<Bytes> {
        self.file.shared_bytes(range)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
