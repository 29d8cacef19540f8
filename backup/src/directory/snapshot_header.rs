//! The part of a volume's snapshot header that a backup reads.

use dulse_shared::{
    id::LogIndex,
    wire::{Epoch, mirror::TailCursor},
};
use dulse_volume::engine::tombstones::DeletedKeys;
use serde::Deserialize;

#[derive(Deserialize)]
pub(crate) struct SnapshotHeader {
    pub(crate) dat_len: u64,
    pub(crate) idx_len: u64,
    pub(crate) is_large: bool,
    log: Option<LogExtent>,
    #[serde(default)]
    pub(crate) file: FileFacts,
}

#[derive(Default, Deserialize)]
pub(crate) struct FileFacts {
    #[serde(default)]
    pub(crate) deleted: DeletedKeys,
}

#[derive(Deserialize)]
struct LogExtent {
    /// Each epoch with the index of its first record.
    history: Vec<(Epoch, LogIndex)>,
    begin: LogIndex,
    end: LogIndex,
}

impl SnapshotHeader {
    /// Derives a cursor from the header, for a copy that was made without one. `ending` is the
    /// checksum of the last bytes of the copy's `.dat` file.
    pub(crate) fn cursor(self, ending: Option<u32>) -> Option<TailCursor> {
        let LogExtent { history, begin, end } = self.log?;
        let epoch = history.iter().rfind(|(_, first)| *first < end).map(|(epoch, _)| *epoch);
        Some(TailCursor { next: end, epoch, ending: ending.filter(|_| end > begin), digest: None })
    }
}
