//! Accounts for the disk space of spool files, which buffer large uploads.
//!
//! Spooled data is on the disk twice until it is stored. A spool claims the space of its file, like
//! a job. The space for the copy in the volume must stay available, because the volume takes it as
//! for any upload, so it is withheld only from other spools.

use std::{io, sync::Arc};

use dulse_shared::{
    capacity::Work,
    disk::{DiskFailure, progress::DiskProgress},
    net::gateway::SpoolSpace,
    wire::{Code, Problem},
};
use futures_util::future::BoxFuture;

use super::{DirSpace, SpaceCounters};

/// Why a spool file cannot get disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SpaceShortage {
    /// The spool may fit once other uploads have released their spools.
    Temporary,
    Lasting,
}

/// The disk space claimed for one spool file. The claim must outlive the file.
#[derive(Debug)]
pub(crate) struct SpoolClaim {
    space: Arc<DirSpace>,
    bytes: u64,
    unwritten_bytes: u64,
    written_bytes: u64,
}

impl SpoolClaim {
    pub(crate) fn new(space: &Arc<DirSpace>) -> Self {
        Self { space: space.clone(), bytes: 0, unwritten_bytes: 0, written_bytes: 0 }
    }

    /// Raises the claim to `bytes`, if an upload of that size fits twice beside the other spools. Blocks.
    pub(crate) fn try_grow_to(&mut self, bytes: u64) -> Result<(), SpaceShortage> {
        let more = bytes.saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        // A spool that ends during the measurement may still be included in the measured usage.
        let spools_before = self.space.counts().spool_bytes;
        self.space.refresh();
        let wanted = more.saturating_mul(2).saturating_add(self.space.must_leave(Work::Upload));
        let space = self.space.clone();
        let mut counts = space.file_system.counts();
        if counts.available_bytes() >= wanted.saturating_add(counts.spool_bytes) {
            self.add(&mut counts, more);
            return Ok(());
        }
        let others = counts.spool_bytes.max(spools_before) - self.bytes;
        if counts.available_bytes().saturating_add(others) >= wanted.saturating_add(self.bytes) {
            Err(SpaceShortage::Temporary)
        } else {
            Err(SpaceShortage::Lasting)
        }
    }

    /// Claims as much of `bytes` as is available, for records that a replica cannot refuse.
    pub(crate) fn force(&mut self, bytes: u64) {
        let space = self.space.clone();
        let mut counts = space.file_system.counts();
        let more = bytes.min(counts.available_bytes());
        self.add(&mut counts, more);
    }

    /// Counts `bytes` that are about to be written, and purges the trash in their way. Blocks.
    pub(crate) fn consume(&mut self, bytes: u64) {
        let covered = bytes.min(self.unwritten_bytes);
        self.space.clear_for(bytes - covered);
        let mut counts = self.space.file_system.counts();
        counts.claimed_bytes -= covered;
        counts.taken_bytes += bytes;
        self.unwritten_bytes -= covered;
        self.written_bytes += bytes;
    }

    /// The response to an upload that gets no space.
    pub(crate) fn refusal(&self, shortage: SpaceShortage) -> Problem {
        let dir = self.space.path.display();
        match shortage {
            SpaceShortage::Temporary => Problem::new(
                Code::Overloaded,
                format!(
                    "other uploads have claimed the free space in {dir}; nothing was stored: \
                     retry later"
                ),
            ),
            SpaceShortage::Lasting => Problem::new(
                Code::VolumeFull,
                format!(
                    "not enough free space in {dir} for this upload; nothing was stored: free \
                     space or assign a new fid"
                ),
            ),
        }
    }

    /// The response to an upload whose spool file failed. Blocks.
    pub(crate) fn failure(&self, error: &io::Error) -> Problem {
        self.space.note_write_error(error, 0);
        if DiskFailure::Full.caused(error) {
            return self.refusal(SpaceShortage::Lasting);
        }
        let dir = self.space.path.display();
        let text = format!(
            "cannot buffer the upload in {dir}: {error}; nothing was stored: check the disk"
        );
        Problem::new(Code::Internal, text)
    }

    fn add(&mut self, counts: &mut SpaceCounters, bytes: u64) {
        counts.claimed_bytes += bytes;
        counts.spool_bytes += bytes;
        self.unwritten_bytes += bytes;
        self.bytes += bytes;
    }
}

impl Drop for SpoolClaim {
    fn drop(&mut self) {
        let mut counts = self.space.file_system.counts();
        counts.claimed_bytes -= self.unwritten_bytes;
        counts.spool_bytes -= self.bytes;
        counts.release_spool(self.written_bytes);
    }
}

impl SpoolSpace for SpoolClaim {
    fn dir(&self) -> &std::path::Path {
        &self.space.path
    }

    /// Claims and accounts for `bytes` more. It fails instead of waiting for space, because spools
    /// that each hold a part of it would deadlock.
    fn take(&mut self, bytes: u64) -> Result<(), Problem> {
        let total = (self.bytes - self.unwritten_bytes).saturating_add(bytes);
        self.try_grow_to(total).map_err(|shortage| self.refusal(shortage))?;
        self.consume(bytes);
        Ok(())
    }

    fn stalled(&self) -> BoxFuture<'static, ()> {
        let progress = DiskProgress::of_device(self.space.device());
        Box::pin(async move { progress.stalled().await })
    }
}
