//! The files of a staged copy: a prefix of a primary's files, which grows in rounds. Each round
//! appends what the primary has committed since the last one, and verifies that from the disk.
//!
//! The files lie in `.dulse-staged/`, where nothing takes them for a replica, and every start
//! empties that directory. Verification is the engine's own recovery, so it leaves an index and a
//! checkpoint with which the installed replica opens without a scan.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    path::PathBuf,
    sync::Arc,
};

use dulse_shared::{
    capacity::Work,
    id::{ClusterId, NeedleKey},
    wire::{Epoch, Member, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{
    log::{
        BadRecord, RecordBytes, Snapshot, overwrite_record,
        sidecar::{Checkpoint, FileFacts, Sidecar},
    },
    open::{Files, Opener, Recovered, remove_created, require_absent},
    volume::{Located, Volume},
};
use crate::{
    disk::{
        Claim, DataDir, OpenMode, VolumeFile, VolumeName, replace_file, staged_path, write_all_at,
    },
    format::{IndexRow, Version, record_len},
};

/// A name that no operator would give to a directory of volumes, because a start deletes those.
const DIRECTORY: &str = ".dulse-staged";
/// The number of bytes after which a transfer syncs. A single sync of a whole volume would stall
/// every other sync on the disk.
const UNSYNCED_BYTES: u64 = 4 << 20;

/// The committed part of a primary's files.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SourceFiles {
    pub(crate) primary: Member,
    pub(crate) snapshot: Snapshot,
}

impl SourceFiles {
    /// Whether these files begin with the bytes of `earlier`. Replicas are vacuumed independently,
    /// and a restart may rebuild the index, so both must come from one run of one server.
    fn continues(&self, earlier: &Self) -> bool {
        let layout = |file: FileFacts| (file.revision, file.own_from, file.log);
        let new = &self.snapshot;
        let old = &earlier.snapshot;
        self.primary == earlier.primary
            && layout(new.file) == layout(old.file)
            && new.dat_len >= old.dat_len
            && new.idx_len >= old.idx_len
            && new.log.contains(old.log.position_at(old.log.end))
    }
}

/// The offsets in the primary's `.dat` and `.idx` at which a round begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offsets {
    pub(crate) dat: u64,
    pub(crate) idx: u64,
}

/// A staged copy's files. All methods block on the disk.
#[derive(Debug)]
pub(crate) struct StagedFiles {
    dir: Arc<DataDir>,
    name: VolumeName,
    /// The primary's files in the latest round.
    source: Option<SourceFiles>,
    /// The bytes of `.dat` that have arrived. An interrupted round resumes there.
    dat_len: u64,
    round: Option<Round>,
    /// The primary's files in the last complete round, with a checkpoint over the staged ones.
    verified: Option<Snapshot>,
    corrupt: BTreeMap<NeedleKey, CorruptRecord>,
}

/// A corrupt live record of a staged copy.
#[derive(Debug)]
struct CorruptRecord {
    place: Located,
    version: Version,
    /// Whether every member has responded that it has no intact copy.
    is_lost: bool,
}

/// A round that is being received.
#[derive(Debug)]
struct Round {
    dat: Arc<dyn VolumeFile>,
    idx: Arc<dyn VolumeFile>,
    idx_len: u64,
    claim: Claim,
}

impl StagedFiles {
    pub(crate) fn new(dir: Arc<DataDir>, name: VolumeName) -> Self {
        Self {
            dir,
            name,
            source: None,
            dat_len: 0,
            round: None,
            verified: None,
            corrupt: BTreeMap::new(),
        }
    }

    fn directory(&self) -> PathBuf {
        self.dir.path().join(DIRECTORY)
    }

    pub(crate) fn offsets(&self) -> Offsets {
        Offsets { dat: self.dat_len, idx: self.verified.as_ref().map_or(0, |it| it.idx_len) }
    }

    /// Whether the next round can be one of `source`. It cannot after a vacuum, for example.
    pub(crate) fn is_prefix_of(&self, source: &SourceFiles) -> bool {
        self.source.as_ref().is_none_or(|earlier| source.continues(earlier))
    }

    /// Claims the space for the part of `source` that follows [`Self::offsets`], and returns its
    /// length.
    pub(crate) fn begin_round(&mut self, source: SourceFiles) -> io::Result<u64> {
        self.round = None;
        let from = self.offsets();
        let bytes = (source.snapshot.dat_len - from.dat) + (source.snapshot.idx_len - from.idx);
        let claim = self.dir.space().claim(Work::Repair, bytes)?;
        let disk = self.dir.files();
        let directory = self.directory();
        disk.create_dir(&directory)?;
        let dat = disk.open(&self.name.dat(&directory), OpenMode::WriteOrCreate)?;
        let idx = disk.open(&self.name.idx(&directory), OpenMode::WriteOrCreate)?;
        let idx_len = self.verified.as_ref().map_or(0, |it| it.file.checkpoint.idx_len);
        dat.truncate(self.dat_len)?;
        idx.truncate(idx_len)?;
        self.source = Some(source);
        self.round = Some(Round { dat, idx, idx_len, claim });
        Ok(bytes)
    }

    /// Appends the round's next bytes: first those of `.dat`, then those of `.idx`.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let (source, round) = self.source.as_ref().zip(self.round.as_mut()).ok_or_else(no_round)?;
        let missing = usize::try_from(source.snapshot.dat_len - self.dat_len).unwrap_or(usize::MAX);
        let (of_dat, of_idx) = bytes.split_at(missing.min(bytes.len()));
        write_claimed(&*round.dat, &round.claim, of_dat, self.dat_len)?;
        self.dat_len += of_dat.len() as u64;
        write_claimed(&*round.idx, &round.claim, of_idx, round.idx_len)?;
        round.idx_len += of_idx.len() as u64;
        Ok(())
    }

    /// Ends a round: syncs the new records, and verifies them from the disk. Corrupt ones stay
    /// until they are settled. After a failure the files must be removed.
    pub(crate) fn verify(
        &mut self,
        cluster: ClusterId,
        config: &VolumeConfig,
        now_ns: u64,
    ) -> io::Result<()> {
        self.round.take().ok_or_else(no_round)?;
        let mut snapshot = self.source.as_ref().ok_or_else(no_round)?.snapshot.clone();
        if let Some(earlier) = self.verified.take() {
            snapshot.file.checkpoint = earlier.file.checkpoint;
        }
        let files =
            Files::of_width(self.dir.files(), &self.directory(), &self.name, snapshot.width());
        let files = files.map_err(io::Error::other)?;
        let sidecar = Sidecar::new(cluster, config.clone(), snapshot.file);
        let facts = files.check_superblock(&sidecar).map_err(io::Error::other)?;
        let found =
            files.recover(Some(facts), &self.dir.trash(), now_ns).map_err(io::Error::other)?;
        if let Some(damage) = found.damage {
            return Err(io::Error::other(damage));
        }
        if (found.end, found.next_index) != (snapshot.dat_len, snapshot.log.end) {
            let message = format!("the received file is unreadable from offset {} on", found.end);
            return Err(io::Error::other(message));
        }
        found.idx.sync()?;
        self.note_corrupt_records(&files, facts, &found);
        snapshot.file.checkpoint = Checkpoint::covering(
            found.end,
            found.next_index,
            &found.idx,
            &found.counters,
            found.last_ts,
        );
        self.verified = Some(snapshot);
        Ok(())
    }

    /// Adds the corrupt records that a round has `found`, and drops those that it has replaced.
    fn note_corrupt_records(&mut self, files: &Files, facts: FileFacts, found: &Recovered) {
        self.corrupt.retain(|key, record| {
            found.map.lookup(*key).is_some_and(|live| live.offset.as_bytes() == record.place.offset)
        });
        for IndexRow { key, offset, size } in found.bad.iter().map(|bad| bad.row) {
            let offset = offset.as_bytes();
            let is_own = offset >= facts.own_from;
            let place = Located {
                dat: files.dat.clone(),
                revision: facts.revision,
                offset,
                size,
                is_own,
                policy: Default::default(),
            };
            let version = files.superblock.version;
            self.corrupt.entry(key).or_insert(CorruptRecord { place, version, is_lost: false });
        }
    }

    /// The corrupt live records that are not settled, as the members of `epoch` identify them.
    pub(crate) fn corrupt_records(&self, epoch: Epoch) -> Vec<BadRecord> {
        let describe = |(key, record): (&NeedleKey, &CorruptRecord)| {
            let len = record_len(record.place.body_len(), record.version);
            BadRecord { key: *key, len, ts: None, epoch }
        };
        self.corrupt.iter().filter(|(_, record)| !record.is_lost).map(describe).collect()
    }

    /// Overwrites the corrupt record of `key` with its `intact` copy, and verifies that from the
    /// disk. Without a copy, the record is given up.
    pub(crate) fn settle_record(
        &mut self,
        key: NeedleKey,
        intact: Option<&RecordBytes>,
    ) -> io::Result<()> {
        // The files may have become a replica meanwhile.
        self.verified.as_ref().ok_or_else(no_round)?;
        let Some(corrupt) = self.corrupt.get_mut(&key) else { return Ok(()) };
        let Some(record) = intact else {
            corrupt.is_lost = true;
            return Ok(());
        };
        overwrite_record(key, &corrupt.place, corrupt.version, record)?;
        self.corrupt.remove(&key);
        Ok(())
    }

    /// Opens the verified part as a replica under `config`. `None` if no round is complete.
    pub(crate) fn install(
        &mut self,
        opener: &Opener,
        cluster: ClusterId,
        config: VolumeConfig,
    ) -> io::Result<Option<Arc<Volume>>> {
        self.round = None;
        let Some(mut snapshot) = self.verified.take() else { return Ok(None) };
        let disk = &**self.dir.files();
        require_absent(disk, self.dir.path(), &self.name).map_err(io::Error::other)?;
        self.move_to_data_directory(snapshot.file.checkpoint)
            .inspect_err(|_| remove_created(disk, self.dir.path(), &self.name))?;
        if !self.corrupt.is_empty() {
            // Every recovery must find those records again, until they are repaired.
            snapshot.file.checkpoint = Checkpoint::of_copy(snapshot.dat_len);
        }
        opener.adopt(&self.dir, cluster, config, snapshot).map(Some).map_err(io::Error::other)
    }

    /// Moves what `checkpoint` covers to where [`Opener::adopt`] finds it.
    fn move_to_data_directory(&self, checkpoint: Checkpoint) -> io::Result<()> {
        let disk = &**self.dir.files();
        let directory = self.directory();
        let home = self.dir.path();
        // The `.dat` goes first, because it tells a start that the other files hold no data.
        for (from, to, len) in [
            (self.name.dat(&directory), self.name.dat(home), checkpoint.dat_len),
            (self.name.idx(&directory), self.name.idx(home), checkpoint.idx_len),
        ] {
            let file = disk.open(&from, OpenMode::Write)?;
            if file.len()? != len {
                file.truncate(len)?;
                file.sync_data()?;
            }
            replace_file(disk, &from, &staged_path(&to))?;
        }
        Ok(())
    }

    /// Removes the files, so that the next round begins with nothing.
    pub(crate) fn remove(&mut self) -> io::Result<()> {
        *self = Self::new(self.dir.clone(), self.name.clone());
        let directory = self.directory();
        let idx = self.name.idx(&directory);
        for path in [self.name.dat(&directory), staged_path(&idx), idx] {
            match self.dir.files().remove(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Removes the staged copies that an earlier run has left in `dir`.
pub(crate) fn remove_staged_copies(dir: &DataDir) -> io::Result<()> {
    let disk = dir.files();
    let directory = dir.path().join(DIRECTORY);
    if !disk.is_there(&directory)? {
        return Ok(());
    }
    let is_staged = |file: &str| {
        ["dat", "idx", "idx.new"].iter().any(|suffix| VolumeName::parse(file, suffix).is_some())
    };
    let mut entries = disk.list(&directory)?.into_iter().filter(|entry| is_staged(&entry.name));
    entries.try_for_each(|entry| disk.remove(&directory.join(entry.name)))
}

/// Writes the next bytes of a file that is received in order, at offset `at`.
pub(crate) fn write_claimed(
    file: &dyn VolumeFile,
    claim: &Claim,
    bytes: &[u8],
    at: u64,
) -> io::Result<()> {
    claim.consume(bytes.len() as u64)?;
    write_all_at(file, &mut [IoSlice::new(bytes)], at)?;
    let end = at + bytes.len() as u64;
    if end / UNSYNCED_BYTES > at / UNSYNCED_BYTES { file.sync_data() } else { Ok(()) }
}

fn no_round() -> io::Error {
    io::Error::other("the staged copy was installed or removed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{
        simulated::{EIO, Fault, Operation},
        test_dir,
    };

    #[test]
    fn a_transfer_syncs_as_it_goes_and_ends_if_that_fails() {
        let (disk, dir) = test_dir();
        let file = dir.files().open(&dir.path().join("received"), OpenMode::CreateNew).unwrap();
        let claim = dir.space().claim(Work::Repair, UNSYNCED_BYTES).unwrap();
        let half = vec![1; UNSYNCED_BYTES as usize / 2];
        disk.plan(Operation::Sync, None, 0, Fault::Fails(EIO));
        write_claimed(&*file, &claim, &half, 0).unwrap();
        let error = write_claimed(&*file, &claim, &half, UNSYNCED_BYTES / 2).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(EIO));
    }
}
