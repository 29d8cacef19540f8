//! Linux's non-blocking reads, direct I/O and hints to the page cache.

use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZeroU64,
    ops::Range,
    os::fd::OwnedFd,
    sync::atomic::{AtomicBool, Ordering},
};

use dulse_shared::platform::path_of;
use memmap2::MmapMut;
use rustix::{
    fs::{Advice, AtFlags, Mode, OFlags, StatxFlags, fadvise, fcntl_getfl, statx},
    io::{Errno, ReadWriteFlags, pread, preadv2, pwrite},
};

/// Non-blocking reads and direct writes for one file. Once the file system refuses either, it is
/// not tried again.
#[derive(Debug, Default)]
pub(crate) struct FastPaths {
    lacks_nowait: AtomicBool,
    lacks_direct: AtomicBool,
}

impl FastPaths {
    /// Reads from the page cache only. `None` if the read would wait for the disk, or non-blocking
    /// reads are unsupported.
    pub(crate) fn read_cached(
        &self,
        file: &File,
        buffer: &mut [u8],
        offset: u64,
    ) -> io::Result<Option<usize>> {
        if self.lacks_nowait.load(Ordering::Relaxed) {
            return Ok(None);
        }
        match preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
            Ok(read) => Ok(Some(read)),
            Err(Errno::AGAIN | Errno::INTR) => Ok(None),
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                self.lacks_nowait.store(true, Ordering::Relaxed);
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Writes with direct I/O, and returns the length written. `None` if the caller must write
    /// through the page cache instead.
    pub(crate) fn write_direct(&self, file: &File, bytes: &[u8], offset: u64) -> Option<usize> {
        if self.lacks_direct.load(Ordering::Relaxed) {
            return None;
        }
        let written = try_direct_write(file, bytes, offset);
        written.inspect_err(|error| self.note_failed_write(error)).ok()
    }

    fn note_failed_write(&self, error: &io::Error) {
        if is_unavailable(error) {
            tracing::info!("direct writes are unavailable: {error}; using the page cache");
            self.lacks_direct.store(true, Ordering::Relaxed);
        } else {
            // A full or failing disk also fails the retry or its sync, and is then handled as for
            // any other write.
            tracing::warn!("a direct write failed: {error}; retrying through the page cache");
        }
    }
}

/// Whether direct I/O failed because the system does not offer it, and not because of the disk.
fn is_unavailable(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOENT | Errno::ACCESS))
}

/// Reads with direct I/O, and returns the disk's result. `None` if the file system has no such read.
pub(crate) fn read_direct(
    file: &File,
    buffer: &mut [u8],
    offset: u64,
) -> Option<io::Result<usize>> {
    Some(try_direct_read(file, buffer, offset))
        .filter(|result| !result.as_ref().is_err_and(is_unavailable))
}

fn try_direct_read(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut aligned = MmapMut::map_anon(buffer.len())?;
    let len = pread(reopen_direct(file, OFlags::RDONLY)?, &mut aligned[..], offset)?;
    buffer[..len].copy_from_slice(&aligned[..len]);
    Ok(len)
}

fn try_direct_write(file: &File, bytes: &[u8], offset: u64) -> io::Result<usize> {
    let access = fcntl_getfl(file)? & OFlags::RWMODE;
    Ok(pwrite(reopen_direct(file, access)?, bytes, offset)?)
}

/// Opens a temporary `O_DIRECT` descriptor. The file is reopened for each operation, because
/// readers share its descriptor and flags, and a permanent second one for every volume would double
/// the open files. A read must not ask for write `access`, which a file system refuses once an
/// error has made it read-only.
fn reopen_direct(file: &File, access: OFlags) -> io::Result<OwnedFd> {
    let flags = access | OFlags::DIRECT | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path_of(file)?, flags, Mode::empty())?)
}

/// The alignment that direct writes to `file` need: at least a page, because the kernel caches
/// whole pages. Kernels before 6.1 report no alignment, and refuse a write that needs a larger one.
pub(crate) fn direct_alignment(file: &File) -> usize {
    let stat = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    let needed = stat.map_or(0, |stat| stat.stx_dio_offset_align.max(stat.stx_dio_mem_align));
    rustix::param::page_size().max(needed as usize)
}

pub(crate) fn begin_reading(file: &File, range: Range<u64>) {
    hint(file, range, Advice::WillNeed);
}

/// Starts writeback of `range` with `POSIX_FADV_DONTNEED`, which also drops clean pages. These
/// pages were just written, so none is dropped. If the hint has no effect, the sync does all the
/// work.
pub(crate) fn begin_writeback(file: &File, range: Range<u64>) {
    hint(file, range, Advice::DontNeed);
}

fn hint(file: &File, range: Range<u64>, advice: Advice) {
    let len = NonZeroU64::new(range.end.saturating_sub(range.start));
    if len.is_some() {
        let _ = fadvise(file, range.start, len, advice);
    }
}

/// Advises the kernel to back `buffer` with huge pages, which it pins faster and builds larger
/// requests from.
pub(crate) fn prefer_huge_pages(buffer: &MmapMut) {
    let _ = buffer.advise(memmap2::Advice::HugePage);
}
