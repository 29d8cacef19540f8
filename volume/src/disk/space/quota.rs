//! Notices a file system that refuses writes although it reports free space, as Btrfs does at a quota.
//!
//! The directory then counts as low on space, until a test write succeeds.

use std::{
    io::{self, IoSlice},
    time::Duration,
};

use dulse_shared::{
    capacity::Work,
    clock::BootTime,
    disk::{DiskFailure, progress::DiskProgress},
};
use rand::Rng;

use super::DirSpace;
use crate::disk::write_all_at;

const TEST_INTERVAL: Duration = Duration::from_secs(5);
const TEST_BYTES: usize = 4 << 20;

/// A refusal that no test write has disproved yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    next_test_at: Option<BootTime>,
}

impl DirSpace {
    /// Takes note of a failed write of `bytes`. Blocks.
    pub(crate) fn note_write_error(&self, error: &io::Error, bytes: u64) {
        if !DiskFailure::Full.caused(error) {
            return;
        }
        self.refresh();
        if self.spare_bytes() > bytes {
            self.refusal.lock().get_or_insert(Refusal { next_test_at: None });
        }
    }

    /// Whether the file system refuses writes for lack of space, although it reports enough.
    pub(crate) fn refuses_writes(&self) -> bool {
        self.refusal.lock().is_some()
    }

    /// Ends a refusal once writes succeed again, or once the free space explains it. Blocks.
    pub(super) fn test_refusal(&self, now: BootTime) {
        {
            let mut refusal = self.refusal.lock();
            let Some(Refusal { next_test_at }) = &mut *refusal else { return };
            if now < *next_test_at.get_or_insert(now.plus(TEST_INTERVAL)) {
                return;
            }
            *next_test_at = Some(now.plus(TEST_INTERVAL));
        }
        if !self.admits(Work::Placement, 0) || self.write_test_file().is_ok() {
            *self.refusal.lock() = None;
        }
    }

    /// The bytes are random, because a file system may compress them.
    fn write_test_file(&self) -> io::Result<()> {
        let mut piece = vec![0; 64 << 10];
        DiskProgress::of_device(self.device).write(|| {
            let file = self.files.spool(&self.path)?;
            for offset in (0..TEST_BYTES).step_by(piece.len()) {
                rand::rng().fill_bytes(&mut piece);
                write_all_at(&*file, &mut [IoSlice::new(&piece)], offset as u64)?;
            }
            Ok(())
        })
    }
}
