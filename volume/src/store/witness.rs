//! The S3 catalog's position as a leader last reported it, kept in every data directory. From
//! feature level 3 it is no longer updated, and reveals only a rollback of the masters to a lower
//! level.
//!
//! The file holds a version, the tenure, the index and their CRC32C, little-endian. It is
//! overwritten in place and never synced: an older or invalid file only hides a rollback of the
//! masters to that moment.

use std::{io, sync::Arc};

use bytes::Buf;
use dulse_shared::wire::CatalogPosition;
use parking_lot::Mutex;

use super::Store;
use crate::disk::{DataDir, OpenMode, read_exact_at, write_all_at};

const FILE: &str = "catalog.position";
const FILE_BYTES: usize = 21;
const VERSION: u8 = 1;

#[derive(Debug)]
pub(crate) struct StoredCatalogPosition {
    dirs: Vec<Arc<DataDir>>,
    latest: Mutex<Option<CatalogPosition>>,
    /// The position that was last written to the files. The lock is held while they are written.
    stored: Mutex<Option<CatalogPosition>>,
}

impl StoredCatalogPosition {
    pub(super) fn open(dirs: &[Arc<DataDir>]) -> Self {
        let joined = dirs.iter().filter(|dir| dir.identity().cluster.is_some());
        let latest = joined.filter_map(|dir| read(dir)).max_by_key(|position| position.index);
        Self { dirs: dirs.to_vec(), latest: Mutex::new(latest), stored: Mutex::default() }
    }

    pub(crate) fn of(store: &Store) -> &Self {
        &store.0.witness
    }

    pub(crate) fn latest(&self) -> Option<CatalogPosition> {
        *self.latest.lock()
    }

    /// Records the catalog's position, and writes it to every directory unless another call is
    /// already writing. Blocks on the disks.
    pub(crate) fn record(&self, position: CatalogPosition) {
        *self.latest.lock() = Some(position);
        let Some(mut stored) = self.stored.try_lock() else { return };
        if stored.replace(position) == Some(position) {
            return;
        }
        for dir in self.dirs.iter().filter(|dir| dir.failure().is_none()) {
            if let Err(error) = write(dir, position) {
                tracing::warn!("cannot write {FILE} in {}: {error}", dir.path().display());
            }
        }
    }
}

fn encode(position: CatalogPosition) -> Vec<u8> {
    let mut bytes =
        [&[VERSION][..], &position.tenure.to_le_bytes(), &position.index.to_le_bytes()].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn read(dir: &DataDir) -> Option<CatalogPosition> {
    let file = dir.files().open(&dir.path().join(FILE), OpenMode::Read).ok()?;
    let mut bytes = [0; FILE_BYTES];
    read_exact_at(&*file, &mut bytes, 0).ok()?;
    let mut fields = &bytes[1..];
    let position = CatalogPosition { tenure: fields.get_u64_le(), index: fields.get_u64_le() };
    (encode(position) == bytes).then_some(position)
}

fn write(dir: &DataDir, position: CatalogPosition) -> io::Result<()> {
    let file = dir.files().open(&dir.path().join(FILE), OpenMode::WriteOrCreate)?;
    write_all_at(&*file, &mut [io::IoSlice::new(&encode(position))], 0)
}
