//! Writes a large upload to a spool file in its volume's directory.
//!
//! One piece is written on the blocking pool while the next is received. That
//! bounds the upload's memory, and the runtime thread never waits for the disk. The file has no
//! name, so an abandoned upload leaves nothing behind.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
    sync::Arc,
};

use bytes::Bytes;
use dulse_shared::wire::{Code, Problem};
use tokio::task::JoinHandle;

use super::blocking::on_blocking_pool;
use crate::{
    disk::{DataDir, DirSpace, VolumeFile, write_all_at},
    engine::needle_data::{NeedleData, Spool},
};

/// The write size, at which the handover costs far less than the write. An upload holds one piece
/// that is filling, one that is being written, and the arriving chunk.
const PIECE_BYTES: usize = 512 << 10;
/// A slow sender's chunks are short, and each keeps a read buffer of its connection alive.
const MAX_PIECE_CHUNKS: usize = 64;

/// A spool file, and the chunks that are not written yet.
#[derive(Debug)]
pub(super) struct Spooler {
    file: Arc<dyn VolumeFile>,
    dir: PathBuf,
    space: Arc<DirSpace>,
    pending: Vec<Bytes>,
    pending_bytes: usize,
    /// Bytes that are in the file or on their way into it.
    handed_over: u64,
    /// The running write.
    writing: Option<JoinHandle<io::Result<()>>>,
}

impl Spooler {
    /// An empty spool in `dir`.
    pub(super) async fn create(dir: &DataDir) -> Result<Self, Problem> {
        let (files, path) = (dir.files().clone(), dir.path().to_owned());
        let created = on_blocking_pool(move || files.spool(&path)).await;
        Ok(Self {
            file: created.map_err(|error| problem(&error, dir.path().to_owned()))?,
            dir: dir.path().to_owned(),
            space: dir.space().clone(),
            pending: Vec::new(),
            pending_bytes: 0,
            handed_over: 0,
            writing: None,
        })
    }

    /// Bytes so far.
    pub(super) fn len(&self) -> u64 {
        self.handed_over + self.pending_bytes as u64
    }

    pub(super) async fn push(&mut self, chunk: Bytes) -> Result<(), Problem> {
        self.pending_bytes += chunk.len();
        self.pending.push(chunk);
        if self.pending_bytes < PIECE_BYTES && self.pending.len() < MAX_PIECE_CHUNKS {
            return Ok(());
        }
        self.hand_over().await
    }

    /// All bytes.
    pub(super) async fn finish(mut self) -> Result<NeedleData, Problem> {
        self.hand_over().await?;
        self.written().await?;
        Ok(NeedleData::Spooled(Spool::new(self.file, self.handed_over)))
    }

    /// Starts the write of the pending chunks, after the previous write has finished.
    async fn hand_over(&mut self) -> Result<(), Problem> {
        self.written().await?;
        let piece = std::mem::take(&mut self.pending);
        let (file, offset) = (self.file.clone(), self.handed_over);
        self.handed_over += std::mem::take(&mut self.pending_bytes) as u64;
        let (space, len) = (self.space.clone(), self.handed_over);
        self.writing = Some(tokio::task::spawn_blocking(move || {
            // The upload was admitted as a whole, possibly counting on trash that must be purged
            // now.
            space.clear_for(len);
            let mut slices: Vec<_> = piece.iter().map(|chunk| IoSlice::new(chunk)).collect();
            write_all_at(&*file, &mut slices, offset)
        }));
        Ok(())
    }

    async fn written(&mut self) -> Result<(), Problem> {
        if let Some(writing) = self.writing.take() {
            let written = writing.await.map_err(io::Error::other).flatten();
            written.map_err(|error| problem(&error, self.dir.clone()))?;
        }
        Ok(())
    }
}

fn problem(error: &io::Error, dir: PathBuf) -> Problem {
    let dir = dir.display();
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Problem::new(
            Code::VolumeFull,
            format!(
                "not enough free space in {dir} for this upload; nothing was stored: free space \
                 or assign a new fid"
            ),
        ),
        _ => Problem::new(
            Code::Internal,
            format!(
                "cannot buffer the upload in {dir}: {error}; nothing was stored: check the disk"
            ),
        ),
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

    #[tokio::test]
    async fn chunks_of_any_length_come_out_as_one() {
        let (_, dir) = test_dir();
        let mut spooler = Spooler::create(&dir).await.unwrap();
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
    async fn a_full_disk_is_the_volumes_and_any_other_failure_is_ours() {
        let (disk, dir) = test_dir();
        for (fault, code) in [
            (Fault::Fails(ENOSPC), Code::VolumeFull),
            (Fault::Tears, Code::VolumeFull),
            (Fault::Fails(5), Code::Internal),
        ] {
            let mut spooler = Spooler::create(&dir).await.unwrap();
            disk.plan(Operation::Write, None, 0, fault);
            spooler.push(Bytes::from_static(b"x")).await.unwrap();
            assert_eq!(spooler.finish().await.unwrap_err().code, code);
        }
        disk.plan(Operation::Create, None, 0, Fault::Fails(ENOSPC));
        assert_eq!(Spooler::create(&dir).await.unwrap_err().code, Code::VolumeFull);
    }
}
