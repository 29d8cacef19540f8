//! Leaves the page cache and sockets to the kernel.

use std::{fs::File, io, num::NonZeroU64, path::Path, time::Duration};

use hyper_util::client::legacy::connect::HttpConnector;
use socket2::SockRef;

/// Whether [`sync_file_system`] works.
pub const HAS_FILE_SYSTEM_SYNC: bool = false;

/// Fails, because `sync(2)` may return before the data is durable.
pub fn sync_file_system(_dir: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Evicts nothing, so a later read may come from the cache instead of the disk.
pub fn evict(_file: &File, _offset: u64, _len: Option<NonZeroU64>) -> io::Result<()> {
    Ok(())
}

/// Reads nothing, because any read might wait for the disk.
pub fn read_cached(_file: &File, _buffer: &mut [u8], _offset: u64) -> bool {
    false
}

/// Does nothing, so the size of the send buffer stays the only limit on unsent data.
pub(crate) fn limit_unsent(_socket: &SockRef<'_>, _bytes: u32) -> io::Result<()> {
    Ok(())
}

/// Does nothing. A connection whose sent data stays unacknowledged ends with its request's timeout,
/// or when the kernel stops retransmitting.
pub(crate) fn limit_unacknowledged(_connector: &mut HttpConnector, _limit: Duration) {}
