//! The fallbacks for other systems: every read may block, and every write goes through the page
//! cache.

use std::{fs::File, io, ops::Range};

use memmap2::MmapMut;

#[derive(Debug, Default)]
pub(crate) struct FastPaths {}

impl FastPaths {
    pub(crate) fn read_cached(
        &self,
        _file: &File,
        _buffer: &mut [u8],
        _offset: u64,
    ) -> io::Result<Option<usize>> {
        Ok(None)
    }

    pub(crate) fn write_direct(&self, _file: &File, _bytes: &[u8], _offset: u64) -> Option<usize> {
        None
    }
}

pub(crate) fn read_direct(
    _file: &File,
    _buffer: &mut [u8],
    _offset: u64,
) -> Option<io::Result<usize>> {
    None
}

pub(crate) fn direct_alignment(_file: &File) -> usize {
    rustix::param::page_size()
}

pub(crate) fn begin_reading(_file: &File, _range: Range<u64>) {}

pub(crate) fn begin_writeback(_file: &File, _range: Range<u64>) {}

pub(crate) fn prefer_huge_pages(_buffer: &MmapMut) {}
