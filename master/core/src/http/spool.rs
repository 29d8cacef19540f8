//! Spools a streamed upload to an unnamed file in the master's directory.
//!
//! A spool claims its space before it writes. It is needed only to send an upload again, so all
//! spools together take a small part of the free space, and leave the rest to any volumes on the
//! same disk.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use dulse_shared::{
    capacity::default_reserve, disk::progress::DiskProgress, platform, wire::DirReport,
};
use futures_util::{Stream, stream};

/// Limits the total size of all spools, which may take `1 / FREE_SPACE_DIVISOR` of the free space
/// above the reserve and the margin.
const FREE_SPACE_DIVISOR: u64 = 4;
/// The free space above the reserve that spools never use. A volume on the same disk needs twice an
/// upload's size, and a spool must not take that from it.
const MARGIN_BYTES: u64 = 1 << 30;
/// The step in which a body of unknown length claims disk space.
const CLAIM_STEP_BYTES: u64 = 4 << 20;
/// The size of one read from a spool, which matches a connection's buffer.
const READ_BYTES: u64 = 128 << 10;

/// The directory in which uploads are spooled, and the space that they have claimed there.
pub(super) struct SpoolDir {
    path: PathBuf,
    progress: DiskProgress,
    claimed_bytes: AtomicU64,
    /// The size of the directory's file system.
    total_bytes: u64,
    /// The free space to keep on the file system: the default reserve, or the highest that a volume
    /// server there has reported.
    reserve_bytes: AtomicU64,
}

/// An append-only temporary file that holds a copy of an upload. Dropping it frees its space and
/// its claim.
pub(super) struct Spool {
    file: Arc<ClaimedFile>,
    len_bytes: u64,
    /// The CRC-32C of all appended bytes. The volume server could not detect corruption caused by
    /// this disk.
    checksum: u32,
}

/// A spool's file and its claim on disk space. It is shared with blocking threads, which may
/// outlive a cancelled call.
struct ClaimedFile {
    file: File,
    dir: Arc<SpoolDir>,
    claimed_bytes: AtomicU64,
}

impl SpoolDir {
    pub(super) fn new(path: PathBuf, progress: DiskProgress) -> Arc<Self> {
        let total_bytes = platform::space_at(&path).map_or(0, |space| space.total_bytes);
        let reserve_bytes = default_reserve(total_bytes).into();
        Arc::new(Self {
            path,
            progress,
            claimed_bytes: AtomicU64::new(0),
            total_bytes,
            reserve_bytes,
        })
    }

    /// Raises the reserve to that of any of `dirs` on the same file system. File systems are
    /// matched by size, and a false match only keeps more space free.
    pub(super) fn respect_reserves(&self, dirs: &[DirReport]) {
        for dir in dirs.iter().filter(|dir| dir.total_bytes == self.total_bytes) {
            self.reserve_bytes.fetch_max(dir.min_free_bytes, Ordering::Relaxed);
        }
    }

    /// Creates an empty spool, and claims `expected_bytes` of disk space for it.
    pub(super) async fn create(self: &Arc<Self>, expected_bytes: u64) -> io::Result<Spool> {
        let dir = self.clone();
        let file = self.write(move || {
            let file = tempfile::tempfile_in(&dir.path)?;
            let file = ClaimedFile { file, dir, claimed_bytes: AtomicU64::new(0) };
            file.claim_up_to(expected_bytes).map(|()| file)
        });
        Ok(Spool { file: Arc::new(file.await?), len_bytes: 0, checksum: 0 })
    }

    /// Runs a write on a blocking thread. Fails instead of waiting if the disk stalls.
    async fn write<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let progress = self.progress.clone();
        tokio::select! {
            biased;
            () = self.progress.stalled() => Err(io::Error::new(io::ErrorKind::TimedOut, "the disk has stalled")),
            written = blocking(move || progress.write(write)) => written,
        }
    }
}

impl Spool {
    /// Appends `bytes` to the spool. A cancelled call has no effect, provided that the next one
    /// appends the same bytes.
    pub(super) async fn append(&mut self, bytes: &Bytes) -> io::Result<()> {
        let file = self.file.clone();
        let data = bytes.clone();
        let offset = self.len_bytes;
        let end = offset + bytes.len() as u64;
        self.file
            .dir
            .write(move || {
                if end > file.claimed_bytes.load(Ordering::Relaxed) {
                    file.claim_up_to(end.next_multiple_of(CLAIM_STEP_BYTES))?;
                }
                file.file.write_all_at(&data, offset)
            })
            .await?;
        self.len_bytes = end;
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        Ok(())
    }

    /// Streams everything that has been appended so far. On a checksum mismatch, an error replaces
    /// the last block.
    pub(super) fn read(&self) -> impl Stream<Item = io::Result<Bytes>> + use<> {
        let file = self.file.clone();
        let len_bytes = self.len_bytes;
        let expected = self.checksum;
        stream::try_unfold((0, 0), move |(offset, checksum)| {
            let file = file.clone();
            async move {
                if offset == len_bytes {
                    return Ok(None);
                }
                let end = len_bytes.min(offset + READ_BYTES);
                let mut block = vec![0; usize::try_from(end - offset).map_err(io::Error::other)?];
                let read = move || file.file.read_exact_at(&mut block, offset).map(|()| block);
                let block = blocking(read).await?;
                let checksum = crc32c::crc32c_append(checksum, &block);
                if end == len_bytes && checksum != expected {
                    return Err(io::Error::other("checksum mismatch"));
                }
                Ok(Some((block.into(), (end, checksum))))
            }
        })
    }
}

impl ClaimedFile {
    fn claim_up_to(&self, bytes: u64) -> io::Result<()> {
        let space = platform::space_of(&self.file)?;
        let spared = self.dir.reserve_bytes.load(Ordering::Relaxed).saturating_add(MARGIN_BYTES);
        let limit = space.free_bytes.saturating_sub(spared) / FREE_SPACE_DIVISOR;
        let more = bytes.saturating_sub(self.claimed_bytes.load(Ordering::Relaxed));
        let grown = |all: u64| all.checked_add(more).filter(|all| *all <= limit);
        if self.dir.claimed_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, grown).is_err() {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough free space"));
        }
        self.claimed_bytes.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }
}

impl Drop for ClaimedFile {
    fn drop(&mut self) {
        self.dir.claimed_bytes.fetch_sub(*self.claimed_bytes.get_mut(), Ordering::Relaxed);
    }
}

impl Drop for Spool {
    /// Truncates the file on a blocking thread, because freeing a large file's pages takes as long
    /// as many small requests.
    fn drop(&mut self) {
        let file = self.file.clone();
        let runtime = tokio::runtime::Handle::try_current();
        if let Ok(runtime) = runtime {
            runtime.spawn_blocking(move || file.file.set_len(0));
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    async fn content(spool: &Spool) -> io::Result<Vec<u8>> {
        Ok(spool.read().try_collect::<Vec<_>>().await?.concat())
    }

    #[tokio::test]
    async fn a_spool_returns_its_bytes_or_an_error() {
        let scratch = tempfile::tempdir().unwrap();
        let mut spool =
            SpoolDir::new(scratch.path().into(), DiskProgress::default()).create(0).await.unwrap();
        let mut expected = Vec::new();
        for (byte, len) in [(1, 0), (2, 7), (3, 300_000)] {
            spool.append(&vec![byte; len].into()).await.unwrap();
            expected.extend(vec![byte; len]);
            assert!(content(&spool).await.unwrap() == expected);
        }
        spool.file.file.write_all_at(b"x", 3).unwrap();
        assert_eq!(content(&spool).await.unwrap_err().to_string(), "checksum mismatch");
    }

    #[tokio::test]
    async fn spools_share_a_part_of_the_free_space_and_return_their_claims() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = SpoolDir::new(scratch.path().into(), DiskProgress::default());
        let space = platform::space_at(scratch.path()).unwrap();
        let reserve = default_reserve(space.total_bytes);
        let sixth = (space.free_bytes - reserve - MARGIN_BYTES) / 6;
        let first = dir.create(sixth).await.unwrap();
        assert_eq!(dir.create(sixth).await.err().unwrap().kind(), io::ErrorKind::StorageFull);
        drop(first);
        while dir.claimed_bytes.load(Ordering::Relaxed) > 0 {
            tokio::task::yield_now().await;
        }
        dir.create(sixth).await.unwrap();

        let total_bytes = dir.total_bytes;
        let min_free_bytes = dir.total_bytes;
        dir.respect_reserves(&[DirReport {
            total_bytes,
            min_free_bytes,
            ..crate::testing::dir(1, 0)
        }]);
        assert_eq!(dir.create(1).await.err().unwrap().kind(), io::ErrorKind::StorageFull);
    }
}
