//! This server's copy of the masters' lineage, kept in every data directory. `volume/FORMAT.md`
//! describes the file.
//!
//! The file is overwritten in place, so that a full disk does not stop garbage collection. A
//! lineage is reported as stored only once it is synced, because the masters take an older one for
//! a rollback of this server. An invalid file therefore counts as no lineage at all, never as an
//! older one.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::wire::{Lineage, LineageOffer, LineageReply};
use parking_lot::Mutex;

use super::Store;
use crate::disk::{DataDir, OpenMode, read_exact_at, write_all_at};

const FILE: &str = "catalog.lineage";
const FILE_BYTES: usize = 4_096;
const CHECKSUM_BYTES: usize = 4;
const VERSION: u8 = 1;
/// How long an offer waits for the lock, so that offers do not pile up behind a hung disk.
const LOCK_LIMIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct StoredLineage {
    dirs: Vec<Arc<DataDir>>,
    /// The lineage that this server holds, or `None` if it is unknown. The lock is held while the
    /// files are written.
    held: Mutex<Option<Lineage>>,
}

impl StoredLineage {
    /// Reads the newest lineage from `dirs`. A server with a catalog position but no lineage file
    /// predates the first lineage epoch, and so holds the empty lineage.
    pub(super) fn open(dirs: &[Arc<DataDir>], has_position: bool) -> Self {
        let joined = || dirs.iter().filter(|dir| dir.identity().cluster.is_some());
        let latest = joined().filter_map(|dir| read(dir)).max_by_key(Lineage::epoch);
        let is_absent =
            |dir: &Arc<DataDir>| matches!(dir.files().is_there(&dir.path().join(FILE)), Ok(false));
        let held =
            latest.or_else(|| (has_position && joined().all(is_absent)).then(Lineage::default));
        Self { dirs: dirs.to_vec(), held: Mutex::new(held) }
    }

    pub(crate) fn of(store: &Store) -> &Self {
        &store.0.lineage
    }

    /// Stores the offered lineage, unless the held one reveals a rollback. Blocks on the disks.
    pub(crate) fn consider(&self, offer: &LineageOffer) -> LineageReply {
        let Some(mut held) = self.held.try_lock_for(LOCK_LIMIT) else {
            return LineageReply::Unwritable;
        };
        if let Some(refusal) = held.as_ref().and_then(|held| offer.refusal(held)) {
            return refusal;
        }
        // Write even an unchanged lineage, because the file that was read at the start may not have
        // been synced.
        if offer.lineage.epoch() > 0 && !self.write_everywhere(&offer.lineage) {
            return LineageReply::Unwritable;
        }
        *held = Some(offer.lineage.clone());
        LineageReply::Stored
    }

    /// Writes the lineage to every usable directory. Returns whether at least one write succeeded.
    fn write_everywhere(&self, lineage: &Lineage) -> bool {
        let bytes = encode(lineage);
        let mut is_stored = false;
        for dir in self.dirs.iter().filter(|dir| dir.failure().is_none()) {
            match write(dir, &bytes) {
                Ok(()) => is_stored = true,
                Err(error) => {
                    tracing::warn!("cannot write {FILE} in {}: {error}", dir.path().display());
                }
            }
        }
        is_stored
    }
}

fn encode(lineage: &Lineage) -> Vec<u8> {
    let mut bytes = [&[VERSION], lineage.to_string().as_bytes()].concat();
    bytes.resize(FILE_BYTES - CHECKSUM_BYTES, 0);
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Lineage> {
    let text = bytes.get(1..)?.split(|byte| *byte == 0).next()?;
    let lineage = str::from_utf8(text).ok()?.parse().ok()?;
    (encode(&lineage) == bytes).then_some(lineage)
}

fn read(dir: &DataDir) -> Option<Lineage> {
    let file = dir.files().open(&dir.path().join(FILE), OpenMode::Read).ok()?;
    let mut bytes = vec![0; FILE_BYTES];
    read_exact_at(&*file, &mut bytes, 0).ok()?;
    decode(&bytes)
}

fn write(dir: &DataDir, bytes: &[u8]) -> io::Result<()> {
    let file = dir.files().open(&dir.path().join(FILE), OpenMode::WriteOrCreate)?;
    if file.is_empty()? {
        dir.files().sync_dir(dir.path())?;
    }
    write_all_at(&*file, &mut [io::IoSlice::new(bytes)], 0)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &[u8] = include_bytes!("../../../tests/fixtures/catalog-lineage-1.bin");

    #[test]
    fn format_1_is_pinned() {
        let lineage = (1..=20).fold(Lineage::default(), |lineage, token| lineage.advanced(token));
        assert_eq!(decode(FORMAT_1).as_ref(), Some(&lineage));
        assert_eq!(encode(&lineage), FORMAT_1);
    }

    #[test]
    fn a_damaged_file_is_no_record() {
        for at in [0, 1, 20, 2_000, FILE_BYTES - 1] {
            let mut bytes = FORMAT_1.to_vec();
            bytes[at] ^= 1;
            assert_eq!(decode(&bytes), None, "byte {at}");
        }
    }
}
