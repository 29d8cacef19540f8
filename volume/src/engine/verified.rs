//! Locations of records, and the locks under which large ones are verified whole.

use tokio::sync::{Mutex, MutexGuard};

/// A record's location: the compaction revision of the volume file, and the offset in it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Place {
    /// The file's compaction revision.
    pub revision: u16,
    /// The record's offset in the file, in bytes.
    pub offset: u64,
}

/// Striped locks by location, so that concurrent readers of one record verify it only once.
#[derive(Debug, Default)]
pub(crate) struct VerificationLocks([Mutex<()>; 16]);

impl VerificationLocks {
    /// Waits until no other reader is verifying the record at `place`, and returns the guard to
    /// hold while verifying it.
    pub(crate) async fn turn(&self, place: Place) -> MutexGuard<'_, ()> {
        self.0[(place.offset / 8 % 16) as usize].lock().await
    }
}
