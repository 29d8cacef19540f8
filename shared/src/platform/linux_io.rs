//! Linux's control over the page cache and over sockets.

use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZeroU64,
    path::Path,
    time::Duration,
};

use hyper_util::client::legacy::connect::HttpConnector;
use rustix::{
    fs::{Advice, fadvise, syncfs},
    io::{ReadWriteFlags, preadv2},
};
use socket2::SockRef;

/// Whether [`sync_file_system`] works.
pub const HAS_FILE_SYSTEM_SYNC: bool = true;

/// Makes all files on the file system of `dir` durable, at the cost of one sync.
pub fn sync_file_system(dir: &Path) -> io::Result<()> {
    Ok(syncfs(File::open(dir)?)?)
}

/// Evicts the clean pages of `len` bytes at `offset` from the page cache. Without a length, evicts
/// up to the end of the file.
pub fn evict(file: &File, offset: u64, len: Option<NonZeroU64>) -> io::Result<()> {
    Ok(fadvise(file, offset, len, Advice::DontNeed)?)
}

/// Fills `buffer` from the page cache without waiting for the disk, and returns whether that was
/// possible.
pub fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let len = buffer.len();
    preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) == Ok(len)
}

/// Lets the kernel queue at most `bytes` that it has not sent.
pub(crate) fn limit_unsent(socket: &SockRef<'_>, bytes: u32) -> io::Result<()> {
    socket.set_tcp_notsent_lowat(bytes)
}

/// Makes the connector's connections fail when sent data stays unacknowledged for `limit`.
pub(crate) fn limit_unacknowledged(connector: &mut HttpConnector, limit: Duration) {
    connector.set_tcp_user_timeout(Some(limit));
}
