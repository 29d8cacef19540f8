//! A local replica as a source of intact records. It is only read.
//!
//! A donor may be out of date or corrupt. Its index only says where to look: every record is verified
//! before it is used.

use std::{
    collections::{BTreeMap, HashSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::id::{LogIndex, NeedleKey, VolumeId};

use super::{
    landmarks::{Landmarks, Successor},
    version::{Evidence, Verdict},
};
use crate::{
    disk::{DataDir, OpenMode, Stub, TrashedVolume, VolumeFile, stub::is_damaged_header},
    engine::{
        log::{BadRecord, Records, load_rows, surviving_rows},
        open::width_in_vif,
        records::{Scanned, Scanner},
        volume::Volume,
    },
    format::{CURRENT_VERSION, IndexRow, OffsetWidth, Version},
};

/// A local volume file from which intact records are taken for a repair, with the locations of the
/// wanted needles' versions.
pub(super) struct Donor {
    pub(super) dat: Arc<dyn VolumeFile>,
    /// The body length of each version, by key and offset.
    versions: BTreeMap<(NeedleKey, u64), u32>,
    /// Whether rows are missing, so that a version may be too.
    has_gaps: bool,
}

impl Donor {
    fn new(dat: Arc<dyn VolumeFile>, has_gaps: bool) -> Self {
        Self { dat, versions: BTreeMap::new(), has_gaps }
    }

    /// Uses an open replica as the source for the needles `keys`. Its uncommitted records count,
    /// because the primary may have acknowledged them.
    pub(super) fn of_replica(volume: &Volume, keys: &HashSet<NeedleKey>) -> Self {
        let log = volume.log();
        let published = volume.published();
        let mut donor = Self::new(published.dat.clone(), volume.has_gaps);
        for key in keys {
            let entry = published.map.lookup(*key);
            let row = entry.map(|e| IndexRow { key: *key, offset: e.offset, size: e.size });
            row.into_iter().for_each(|row| donor.enter(row, keys));
        }
        drop(published);
        log.pending_rows().for_each(|row| donor.enter(row, keys));
        // Only the index knows a version that a write in a diverged tail has replaced.
        let idx = volume.dir.files().open(&volume.name.idx(volume.dir.path()), OpenMode::Read);
        drop(log);
        if let Err(error) = idx.and_then(|idx| donor.read_index(&*idx, volume.width, keys)) {
            tracing::warn!(volume = %volume.id(), "cannot read the index for a repair: {error}");
            donor.has_gaps = true;
        }
        donor
    }

    /// The readable replicas and truncated tails of a volume in the trash of `dirs`, opened one at a
    /// time.
    pub(super) fn in_trash(
        dirs: &[Arc<DataDir>],
        id: VolumeId,
        keys: &HashSet<NeedleKey>,
    ) -> impl Iterator<Item = Self> {
        trashed_files(dirs, id).into_iter().filter_map(move |(dir, trashed)| {
            let (opened, path) = match &trashed {
                Trashed::Replica(files) => (Self::of_trashed(&dir, files, keys), &files.dat),
                Trashed::Tail(path) => (Self::of_tail(&dir, path, keys), path),
            };
            let warn = |error: &io::Error| {
                tracing::warn!("cannot read {} for a repair: {error}", path.display());
            };
            opened.inspect_err(warn).ok()
        })
    }

    /// Searches a truncated tail for the needles `keys`. After a power cut, rot beyond the last
    /// checkpoint looks like a torn write, so acknowledged records can lie there.
    fn of_tail(dir: &DataDir, path: &Path, keys: &HashSet<NeedleKey>) -> io::Result<Self> {
        let dat = dir.files().open(path, OpenMode::Read)?;
        let mut donor = Self::new(dat.clone(), true);
        let mut scanner = Scanner::new(&*dat, CURRENT_VERSION, 0, 0, dat.len()?).forgetting();
        let mut position = 0;
        while let Some(record) = scanner.search_from(position)? {
            if keys.contains(&record.key) {
                donor.versions.insert((record.key, record.offset), record.size);
            }
            position = record.offset + record.len;
        }
        Ok(donor)
    }

    fn of_trashed(
        dir: &DataDir,
        files: &TrashedVolume,
        keys: &HashSet<NeedleKey>,
    ) -> io::Result<Self> {
        let disk = dir.files();
        let width = width_in_vif(&**disk, &files.vif)?;
        let file = disk.open(&files.dat, OpenMode::Read)?;
        let dat = match Stub::wrap(file.clone()) {
            Err(error) if is_damaged_header(&error) => file,
            dat => dat?,
        };
        let mut donor = Self::new(dat, false);
        let idx = disk.open(&files.idx, OpenMode::Read)?;
        donor.read_index(&*idx, width.unwrap_or_default(), keys)?;
        Ok(donor)
    }

    fn read_index(
        &mut self,
        idx: &dyn VolumeFile,
        width: OffsetWidth,
        keys: &HashSet<NeedleKey>,
    ) -> io::Result<()> {
        let len = idx.len()?;
        let (valid_len, _) = load_rows(idx, width, 0..len, |row| self.enter(row, keys))?;
        self.has_gaps |= valid_len < len;
        surviving_rows(idx, width, valid_len..len, |row| self.enter(row, keys))
    }

    fn enter(&mut self, row: IndexRow, keys: &HashSet<NeedleKey>) {
        if keys.contains(&row.key) {
            self.versions.entry((row.key, row.offset.as_bytes())).or_insert(row.size.body_len());
        }
    }

    /// The offset and body length of each version of a needle, newest first.
    pub(super) fn versions(&self, key: NeedleKey) -> impl Iterator<Item = (u64, u32)> {
        let versions = self.versions.range((key, 0)..=(key, u64::MAX)).rev();
        versions.map(|((_, offset), size)| (*offset, *size))
    }

    /// The offset of a needle's last version before offset `end`. With rows missing, the records in
    /// between must show that there is no later one.
    pub(super) fn last_version_before(&self, key: NeedleKey, end: u64) -> Option<u64> {
        let (offset, _) = self.versions(key).find(|(offset, _)| *offset < end)?;
        if !self.has_gaps {
            return Some(offset);
        }
        let mut scanner =
            Scanner::new(&*self.dat, CURRENT_VERSION, 0, offset, end).in_small_steps();
        while let Some(record) = scanner.advance().ok()? {
            let record = record.ok()?;
            if record.key == key && record.offset > offset {
                return None;
            }
        }
        Some(offset)
    }

    /// The offset of the record with log index `index` in the donor, which was made from `volume`.
    fn offset_of(&self, volume: &Volume, index: LogIndex) -> Option<u64> {
        let mut log = volume.log();
        let extent = log.replica.log();
        let is_known = (extent.begin..=extent.end).contains(&index)
            && !self.has_gaps
            && Arc::ptr_eq(&self.dat, &volume.published().dat);
        is_known.then(|| log.offset_of(volume, index).ok()).flatten()
    }

    /// The donor's intact copy of the record `bad`. Without a timestamp, that is the needle's last
    /// version before `successor`, or before the offset `shared_end`.
    fn copy_of(
        &self,
        bad: &BadRecord,
        successor: Option<Successor>,
        shared_end: Option<u64>,
    ) -> Option<Records> {
        let intact = |offset| self.intact(offset, CURRENT_VERSION, true);
        let with_stamp = |key, ts| {
            let mut records = self.versions(key).filter_map(|(offset, _)| intact(offset));
            records.find(|record| (record.key, record.ts) == (key, ts))
        };
        let record = match bad.ts {
            Some(ts) => with_stamp(bad.key, ts)?,
            None => {
                let next = successor.and_then(|Successor { key, ts }| with_stamp(key, ts));
                let end = next.map(|next| next.offset).or(shared_end)?;
                intact(self.last_version_before(bad.key, end)?)?
            }
        };
        let range = record.offset..record.offset + record.len;
        let evidence = Evidence { key: bad.key, len: bad.len, ts: bad.ts, earlier_ts: None };
        (evidence.judge(&record, bad.ts.is_none()) == Verdict::Same)
            .then(|| Records { dat: self.dat.clone(), range })
    }

    /// The record at `offset`, if it is readable and verifies. With `is_own`, the checksums in its
    /// padding are verified too.
    pub(super) fn intact(&self, offset: u64, version: Version, is_own: bool) -> Option<Scanned> {
        let own_from = if is_own { 0 } else { u64::MAX };
        let scanner = Scanner::new(&*self.dat, version, own_from, offset, self.dat.len().ok()?);
        scanner.in_small_steps().record_at(offset).ok()?.ok()
    }
}

/// Files in the trash that hold records.
pub(super) enum Trashed {
    Replica(TrashedVolume),
    Tail(PathBuf),
}

/// The files of a volume in the trash of `dirs`.
pub(super) fn trashed_files(dirs: &[Arc<DataDir>], id: VolumeId) -> Vec<(Arc<DataDir>, Trashed)> {
    let mut found = Vec::new();
    for dir in dirs.iter().filter(|dir| dir.failure().is_none()) {
        let trash = dir.trash();
        match trash.replicas_of(id).and_then(|replicas| Ok((replicas, trash.tails_of(id)?))) {
            Ok((replicas, tails)) => {
                let replicas = replicas.into_iter().map(Trashed::Replica);
                let all = replicas.chain(tails.into_iter().map(Trashed::Tail));
                found.extend(all.map(|trashed| (dir.clone(), trashed)));
            }
            Err(error) => {
                tracing::warn!("cannot list the trash of {}: {error}", dir.path().display());
            }
        }
    }
    found
}

/// Searches the trash of `dirs` for an intact copy of another replica's corrupt record. `bad` must
/// have a timestamp, because nothing else identifies a version there.
pub fn trashed_record(dirs: &[Arc<DataDir>], id: VolumeId, bad: &BadRecord) -> Option<Records> {
    former_record(None, dirs, id, bad, Landmarks::default())
}

/// Searches replicas that may be out of date for an intact copy of another replica's corrupt
/// record: `open`, and those in the trash of `dirs`.
pub(crate) fn former_record(
    open: Option<&Volume>,
    dirs: &[Arc<DataDir>],
    id: VolumeId,
    bad: &BadRecord,
    landmarks: Landmarks,
) -> Option<Records> {
    if bad.ts.is_none() && landmarks == Landmarks::default() {
        return None;
    }
    let Landmarks { successor, shared_end } = landmarks;
    let keys = successor.iter().map(|next| next.key).chain([bad.key]).collect();
    let from_open = open.and_then(|volume| {
        let donor = Donor::of_replica(volume, &keys);
        donor.copy_of(bad, successor, shared_end.and_then(|index| donor.offset_of(volume, index)))
    });
    from_open.or_else(|| {
        Donor::in_trash(dirs, id, &keys).find_map(|donor| donor.copy_of(bad, successor, None))
    })
}
