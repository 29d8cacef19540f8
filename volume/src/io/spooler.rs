//! Writes a large upload to a spool file in its volume's directory.
//!
//! One piece is written on the blocking pool while the next is received. That
//! bounds the upload's memory, and the runtime thread never waits for the disk. The file has no
//! name, so an abandoned upload leaves nothing behind.

use std::{
    io::{self, IoSlice},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    memory::Pool,
    net::{body_budget::BodyBudget, gateway::SpoolSpace},
    wire::{Code, Problem},
};
use parking_lot::Mutex;
use tokio::{
    task::{JoinError, JoinHandle, spawn_blocking},
    time::{Instant, sleep},
};

use crate::{
    disk::{DataDir, SpaceShortage, SpoolClaim, VolumeFile, write_all_at},
    engine::needle_data::{NeedleData, Spool},
};

/// The maximum size of one write to the spool file. At this size, the handover to the blocking pool
/// costs far less than the write.
const MAX_PIECE_BYTES: u64 = 512 << 10;
/// The minimum size of a piece's buffer, which is the longest chunk that a connection reads.
const MIN_PIECE_BYTES: u64 = 128 << 10;
/// The number of concurrent uploads that the spool memory should fit. Pieces get smaller if it
/// would fit fewer.
const WANTED_UPLOADS: u64 = 256;
/// The maximum number of chunks in one piece. A slow sender's chunks are short, and each keeps a
/// read buffer of its connection alive.
const MAX_PIECE_CHUNKS: usize = 64;
/// How long an upload waits for disk space that other spools hold.
const SPACE_WAIT: Duration = Duration::from_secs(60);
const SPACE_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The memory that a spooler holds: one piece that is filling, and one that is being written.
pub(crate) fn memory_bytes() -> u64 {
    (Pool::Spools.bytes() / WANTED_UPLOADS).clamp(2 * MIN_PIECE_BYTES, 2 * MAX_PIECE_BYTES)
}

/// Who sends the data that is spooled.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SpoolSource<'a> {
    /// A client, whose upload is refused unless it fits on the disk. While it waits for space, it
    /// evicts the slowest uploads of this budget.
    Client(&'a BodyBudget),
    /// Another replica, whose records cannot be refused.
    Replica,
    /// The compression of an upload, which claims space as it grows, and gives up if there is none.
    Compression,
}

/// A spool file, and the chunks that are not written yet.
#[derive(Debug)]
pub(super) struct Spooler {
    file: Arc<ClaimedFile>,
    is_refusable: bool,
    pending: Vec<Bytes>,
    pending_bytes: u64,
    /// The number of bytes that are written to the file or being written.
    handed_over: u64,
    /// The running write.
    writing: Option<JoinHandle<Result<(), Problem>>>,
}

impl Spooler {
    /// Creates an empty spool in `dir`, and claims disk space for the `expected` bytes. Beyond
    /// them, it claims space as it grows.
    pub(super) async fn create(
        dir: &DataDir,
        sender: SpoolSource<'_>,
        expected: u64,
    ) -> Result<Self, Problem> {
        let mut claim = SpoolClaim::new(dir.space());
        match sender {
            SpoolSource::Client(others) => claim = wait_for_space(claim, expected, others).await?,
            SpoolSource::Replica => claim.force(expected),
            SpoolSource::Compression => {}
        }
        let files = dir.files().clone();
        let created = spawn_blocking(move || match files.spool(claim.dir()) {
            Ok(file) => Ok(ClaimedFile { file, claim: Mutex::new(claim) }),
            Err(error) => Err(claim.failure(&error)),
        });
        Ok(Self {
            file: Arc::new(created.await.map_err(aborted)??),
            is_refusable: !matches!(sender, SpoolSource::Replica),
            pending: Vec::new(),
            pending_bytes: 0,
            handed_over: 0,
            writing: None,
        })
    }

    /// The number of bytes pushed so far.
    pub(super) fn len(&self) -> u64 {
        self.handed_over + self.pending_bytes
    }

    pub(super) async fn push(&mut self, chunk: Bytes) -> Result<(), Problem> {
        self.pending_bytes += chunk.len() as u64;
        self.pending.push(chunk);
        // Write the piece now if another chunk of the usual length would overfill it.
        let is_full = self.pending_bytes + MIN_PIECE_BYTES / 2 > memory_bytes() / 2;
        if !is_full && self.pending.len() < MAX_PIECE_CHUNKS {
            return Ok(());
        }
        self.hand_over().await
    }

    /// Writes the remaining chunks, and returns the spooled data.
    pub(super) async fn finish(mut self) -> Result<NeedleData, Problem> {
        self.hand_over().await?;
        self.written().await?;
        Ok(NeedleData::Spooled(Spool::new(self.file, self.handed_over)))
    }

    /// Starts the write of the pending chunks, after the previous write has finished.
    async fn hand_over(&mut self) -> Result<(), Problem> {
        self.written().await?;
        let piece = std::mem::take(&mut self.pending);
        let len = std::mem::take(&mut self.pending_bytes);
        let file = self.file.clone();
        let offset = self.handed_over;
        let is_refusable = self.is_refusable;
        self.handed_over += len;
        self.writing = Some(spawn_blocking(move || {
            let mut claim = file.claim.lock();
            if is_refusable {
                claim.take(len)?;
            } else {
                claim.consume(len);
            }
            let mut slices: Vec<_> = piece.iter().map(|chunk| IoSlice::new(chunk)).collect();
            write_all_at(&*file.file, &mut slices, offset).map_err(|error| claim.failure(&error))
        }));
        Ok(())
    }

    async fn written(&mut self) -> Result<(), Problem> {
        match self.writing.take() {
            Some(writing) => writing.await.map_err(aborted)?,
            None => Ok(()),
        }
    }
}

/// Waits until an empty claim can grow to `bytes`. The claim holds no space meanwhile, so no two
/// uploads wait for each other.
async fn wait_for_space(
    mut claim: SpoolClaim,
    bytes: u64,
    others: &BodyBudget,
) -> Result<SpoolClaim, Problem> {
    let begun = Instant::now();
    loop {
        let outcome;
        let trying = spawn_blocking(move || (claim.try_grow_to(bytes), claim));
        (outcome, claim) = trying.await.map_err(aborted)?;
        match outcome {
            Ok(()) => return Ok(claim),
            Err(SpaceShortage::Temporary) if begun.elapsed() < SPACE_WAIT => others.evict_slowest(),
            Err(shortage) => return Err(claim.refusal(shortage)),
        }
        sleep(SPACE_RETRY_PAUSE).await;
    }
}

/// Refuses an upload of `bytes` that would not fit even without the other spools, before its body is read.
pub(crate) async fn check_space(dir: &DataDir, bytes: u64) -> Result<(), Problem> {
    if dir.has_room_for(bytes.saturating_mul(2)) {
        return Ok(());
    }
    let mut claim = SpoolClaim::new(dir.space());
    let checking = spawn_blocking(move || match claim.try_grow_to(bytes) {
        Ok(()) | Err(SpaceShortage::Temporary) => Ok(()),
        Err(shortage) => Err(claim.refusal(shortage)),
    });
    checking.await.map_err(aborted)?
}

fn aborted(error: JoinError) -> Problem {
    Problem::new(Code::Internal, format!("cannot buffer the upload: {error}; nothing was stored"))
}

/// A spool file that releases its claim on disk space when it is dropped.
#[derive(Debug)]
struct ClaimedFile {
    file: Arc<dyn VolumeFile>,
    claim: Mutex<SpoolClaim>,
}

impl VolumeFile for ClaimedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<Option<usize>> {
        self.file.read_cached_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::disk::{
        simulated::{ENOSPC, Fault, Operation},
        test_dir,
    };

    const PIECE_BYTES: usize = MAX_PIECE_BYTES as usize;

    #[tokio::test]
    async fn chunks_of_any_length_are_concatenated() {
        let (_, dir) = test_dir();
        let mut spooler = Spooler::create(&dir, SpoolSource::Replica, 0).await.unwrap();
        let mut whole = Vec::new();
        for len in [1, 0, PIECE_BYTES, 7, PIECE_BYTES - 1, 3 * PIECE_BYTES, 5] {
            let start = whole.len();
            whole.extend((0..len).map(|at| ((start + at) / 3 % 251) as u8));
            spooler.push(Bytes::copy_from_slice(&whole[start..])).await.unwrap();
            assert_eq!(spooler.len(), whole.len() as u64);
        }
        let data = spooler.finish().await.unwrap();
        let mut read = Vec::new();
        data.reader().read_to_end(&mut read).unwrap();
        assert!(data.is_spooled() && read == whole);
    }

    #[tokio::test]
    async fn a_full_disk_gives_volume_full_and_other_failures_are_internal_errors() {
        let (disk, dir) = test_dir();
        for (fault, code) in [
            (Fault::Fails(ENOSPC), Code::VolumeFull),
            (Fault::Tears, Code::VolumeFull),
            (Fault::Fails(5), Code::Internal),
        ] {
            let mut spooler = Spooler::create(&dir, SpoolSource::Replica, 0).await.unwrap();
            disk.plan(Operation::Write, None, 0, fault);
            spooler.push(Bytes::from_static(b"x")).await.unwrap();
            assert_eq!(spooler.finish().await.unwrap_err().code, code);
        }
        disk.plan(Operation::Create, None, 0, Fault::Fails(ENOSPC));
        assert_eq!(
            Spooler::create(&dir, SpoolSource::Replica, 0).await.unwrap_err().code,
            Code::VolumeFull
        );
    }

    #[tokio::test]
    async fn an_upload_waits_for_the_space_of_another_spool_and_never_takes_the_reserve() {
        let (disk, dir) = test_dir();
        // Uploads leave 3 MiB.
        disk.limit_free_bytes(11 << 20);
        dir.measure(&dulse_shared::clock::Clock::System);
        assert_eq!(check_space(&dir, (4 << 20) + 1).await.unwrap_err().code, Code::VolumeFull);
        let budget = BodyBudget::new(0, 0, Duration::ZERO);
        let create = |expected| Spooler::create(&dir, SpoolSource::Client(&budget), expected);
        let first = create(3 << 20).await.unwrap();
        check_space(&dir, 4 << 20).await.unwrap();
        let mut second = std::pin::pin!(create(2 << 20));
        assert!(tokio::time::timeout(3 * SPACE_RETRY_PAUSE, second.as_mut()).await.is_err());
        drop(first);
        let mut second = second.await.unwrap();
        second.push(vec![0; 4 << 20].into()).await.unwrap();
        second.push(vec![0; 1].into()).await.unwrap();
        assert_eq!(second.finish().await.unwrap_err().code, Code::VolumeFull);
    }
}
