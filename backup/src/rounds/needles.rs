//! Which needles the files of a backed-up volume hold.

use std::{collections::HashMap, io, path::Path};

use dulse_shared::{
    id::{Fid, NeedleKey},
    process::one_line,
};
use dulse_volume::{
    disk::read_exact_at,
    engine::{
        check::{Finding, check_files},
        counters::Counters,
        log::load_rows,
        map::{Entry, Loader, NeedleMap},
        open::Files,
    },
    format::{CURRENT_VERSION, HEADER_LEN, IndexRow, NeedleHeader, RowSize},
};

use super::volume_files::{facts_of, open_files};
use crate::directory::{VolumeEntry, progress};

/// Reads and verifies every record of a backed-up volume. The error describes the first corruption.
pub fn verify_volume(volume: &VolumeEntry, dir: &Path) -> Result<(), String> {
    let scanned = open_files(volume, dir).and_then(|files| ScannedNeedles::read(volume, files));
    let scanned = scanned.map_err(|error| one_line(&error))?;
    scanned.damage.first().map_or(Ok(()), |damage| Err(damage.to_string()))
}

/// The needles of the records that a volume has gained since `before`, and whether each is live.
pub(crate) fn appended_needles(
    volume: &VolumeEntry,
    dir: &Path,
    before: &VolumeEntry,
) -> io::Result<HashMap<NeedleKey, bool>> {
    let rows = before.files[1].bytes..volume.files[1].bytes;
    let mut is_live = HashMap::new();
    if !rows.is_empty() {
        let files = open_files(volume, dir)?;
        load_rows(&*files.idx, files.width, rows, |row| {
            is_live.insert(row.key, row.size != RowSize::Tombstone);
        })?;
    }
    Ok(is_live)
}

/// An approximate set of needle keys, with false positives. It rules out most rows of an index at a
/// fraction of a map's cost.
pub(crate) struct KeyFilter(Vec<bool>);

impl KeyFilter {
    /// The number of slots in the filter, small enough to fit in the CPU cache.
    const SLOTS: usize = 1 << 15;

    pub(crate) fn new() -> Self {
        Self(vec![false; Self::SLOTS])
    }

    pub(crate) fn insert(&mut self, key: NeedleKey) {
        self.0[key.as_u64() as usize % Self::SLOTS] = true;
    }

    fn may_contain(&self, key: NeedleKey) -> bool {
        self.0[key.as_u64() as usize % Self::SLOTS]
    }
}

/// Selected needles, loaded from a volume's index. The index of a snapshot may lack the volume's
/// last records.
pub(crate) struct IndexedNeedles(NeedleMap);

impl IndexedNeedles {
    /// Reads the index up to the length in `volume`, and keeps the `wanted` needles.
    pub(crate) fn read(volume: &VolumeEntry, dir: &Path, wanted: &KeyFilter) -> io::Result<Self> {
        let files = open_files(volume, dir)?;
        let mut loader = Loader::default();
        let enter = |IndexRow { key, offset, size }| {
            if wanted.may_contain(key) {
                loader.enter(key, Entry { offset, size }, |_, _, _| {});
            }
        };
        load_rows(&*files.idx, files.width, 0..volume.files[1].bytes, enter)?;
        progress::advance();
        Ok(Self(loader.finish(|_, _, _| {})))
    }

    /// Computes how much the volume's digest, by which replicas are compared, changes when the
    /// `latest` entries replace the loaded ones. Their keys must have been among the wanted
    /// needles.
    pub(crate) fn digest_change(&self, latest: &HashMap<NeedleKey, Entry>) -> u64 {
        let mut counters = Counters::default();
        for (key, entry) in latest {
            counters.moved(*key, self.0.lookup(*key), *entry, CURRENT_VERSION);
        }
        counters.digest
    }

    pub(crate) fn contains(&self, fid: Fid) -> bool {
        live(&self.0, fid.key).is_some()
    }
}

/// The needles of a volume whose every record was read and verified.
pub struct ScannedNeedles {
    files: Files,
    map: NeedleMap,
    pub count: u64,
    pub damage: Vec<Finding>,
}

impl ScannedNeedles {
    pub fn read(volume: &VolumeEntry, files: Files) -> io::Result<Self> {
        let checked = check_files(&files.subject(facts_of(volume)), &mut |_| progress::advance())?;
        let mut damage = checked.findings.as_slice().to_vec();
        // An index that lags behind is not damage, because a server rebuilds it.
        damage.retain(|finding| !matches!(finding, Finding::Index { .. }));
        Ok(Self { files, map: checked.map, count: checked.counters.live_needles, damage })
    }

    /// Whether the needle is live, not among the corrupt ones, and has the fid's cookie.
    pub fn contains(&self, fid: Fid) -> io::Result<bool> {
        let Some(entry) = live(&self.map, fid.key) else { return Ok(false) };
        let mut header = [0; HEADER_LEN];
        read_exact_at(&*self.files.dat, &mut header, entry.offset.as_bytes())?;
        let names_it =
            |finding: &Finding| matches!(finding, Finding::Record { key, .. } if *key == fid.key);
        Ok(NeedleHeader::parse(&header).is_ok_and(|header| header.cookie == fid.cookie)
            && !self.damage.iter().any(names_it))
    }
}

fn live(map: &NeedleMap, key: NeedleKey) -> Option<Entry> {
    map.lookup(key).filter(|entry| entry.size != RowSize::Tombstone)
}
