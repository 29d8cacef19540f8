//! A volume that is read from a backup's files, with the checks of any other read. Nothing is written or repaired.

use std::{io, sync::Arc};

use dulse_shared::id::{Cookie, NeedleKey, VolumeId};

use super::reader::{Found, ReadError, ReadableVolume, read_located};
use crate::{
    engine::{
        log::sidecar::FileFacts,
        map::{Entry, NeedleMap},
        open::Files,
        verified::VerificationLocks,
        volume::Located,
    },
    format::{RowSize, Version},
};

/// The files of a volume in a backup, and its needle map.
#[derive(Debug)]
pub struct ArchivedVolume {
    files: Files,
    /// The offset from which records have checksums over their header and metadata.
    own_from: u64,
    map: NeedleMap,
    /// The time against which TTLs are checked, in seconds since 1970.
    now_secs: u64,
    verified: VerificationLocks,
}

impl ArchivedVolume {
    /// Loads the volume's needle map from its whole index, which must match `idx_crc32c`. Blocks.
    pub fn load(
        files: Files,
        facts: Option<FileFacts>,
        idx_crc32c: Option<u32>,
        now_secs: u64,
    ) -> io::Result<Self> {
        let map = files.load_map(facts, idx_crc32c)?;
        let own_from = facts.map_or(u64::MAX, |facts| facts.own_from);
        Ok(Self { files, own_from, map, now_secs, verified: VerificationLocks::default() })
    }

    /// The number of keys in the map, tombstones included.
    pub fn keys(&self) -> usize {
        self.map.len()
    }

    pub(crate) fn is_s3(&self) -> bool {
        self.files.name.collection.is_s3()
    }

    pub(crate) async fn read(
        self: &Arc<Self>,
        key: NeedleKey,
        cookie: Cookie,
    ) -> Result<Found, ReadError> {
        let live = self.map.lookup(key).filter(|entry| entry.size != RowSize::Tombstone);
        let Entry { offset, size } = live.ok_or(ReadError::NotFound)?;
        let located = Located {
            dat: self.files.dat.clone(),
            revision: self.files.superblock.compaction_revision,
            offset: offset.as_bytes(),
            size,
            is_own: offset.as_bytes() >= self.own_from,
            policy: Default::default(),
        };
        read_located(self, key, cookie, located).await
    }
}

impl ReadableVolume for ArchivedVolume {
    fn id(&self) -> VolumeId {
        self.files.name.id
    }

    fn version(&self) -> Version {
        self.files.superblock.version
    }

    fn now_secs(&self) -> u64 {
        self.now_secs
    }

    fn verified(&self) -> &VerificationLocks {
        &self.verified
    }

    /// Does nothing, because a backup has no other replica to repair from, and the read reports its
    /// own error.
    fn note_suspect(&self, _: NeedleKey) {}
}
