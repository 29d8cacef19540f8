//! The volumes of a backup in progress: the location and log position of each.
//!
//! A volume is either in the published directory, where it only grows, or staged as a whole.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{
        File, {self},
    },
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::{
    clock::Clock,
    disk::{
        replace_file, {self},
    },
    eprintln,
    id::{Ttl, VolumeId},
    platform::{Space, space_at},
    size::ByteSize,
    wire::mirror::{ENDING_BYTES, KnownCopy, TailCursor},
};
use tokio::task::spawn_blocking;

use super::{
    BackupDir, FileEntry, Manifest, VolumeEntry,
    append::{Appender, IndexTail},
    corrupt_records::{CorruptRecord, Scan},
    files::remove,
    manifest::Cursors,
    snapshot_header::SnapshotHeader,
};

/// The name of the directory that holds a volume's download until it is complete and verified.
pub(crate) const PART: &str = ".dulse-part-volume";
/// The extension of a file that describes a staged volume to the next run, should this one be interrupted.
const RECEIPT: &str = "receipt";
/// The offset of the TTL in a volume's superblock.
const TTL_OFFSET: u64 = 2;
/// The minimum free space that downloads leave for the manifest and for index rows.
const MIN_RESERVE_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct VolumeSet {
    dir: Arc<BackupDir>,
    cluster: String,
    /// Each volume's entry, with the directory that has its files.
    pub(crate) copies: BTreeMap<VolumeId, (VolumeEntry, PathBuf)>,
    /// Each copy's log position. Damaged copies keep theirs, so that a volume that lost records
    /// cannot replace them either.
    pub(crate) cursors: Cursors,
    /// The published volumes that may be appended to in place, because unpublished records in them
    /// are truncated after a crash.
    growable: BTreeSet<VolumeId>,
    /// Volumes that were dropped on purpose.
    pub(crate) pruned: BTreeSet<VolumeId>,
    /// The volumes whose published copy failed verification, and that have not been copied again
    /// yet.
    pub(crate) damaged: BTreeSet<VolumeId>,
    /// The published volumes whose files are missing or truncated.
    pub(crate) unusable: BTreeSet<VolumeId>,
    /// The scans of the copies that may have corrupt live records.
    pub(crate) scans: BTreeMap<VolumeId, Scan>,
    /// The free space that the backup must leave for other users of the disk.
    pub(crate) left_free_bytes: u64,
    /// The free space that downloads must leave, so that the run can still be published.
    reserve_bytes: u64,
}

impl VolumeSet {
    /// Starts from the previous backup's volumes, and from those that an interrupted run staged.
    pub(crate) async fn open(
        dir: Arc<BackupDir>,
        cluster: &str,
        previous: Option<&Manifest>,
        cursors: Cursors,
        damaged: BTreeSet<VolumeId>,
    ) -> io::Result<Self> {
        let catalog_bytes = previous.and_then(|it| it.catalog).map_or(0, |it| it.file.bytes);
        let mut set = Self {
            dir,
            cluster: cluster.to_owned(),
            copies: BTreeMap::new(),
            growable: cursors.keys().copied().collect(),
            cursors,
            pruned: BTreeSet::new(),
            damaged,
            unusable: BTreeSet::new(),
            scans: BTreeMap::new(),
            left_free_bytes: 0,
            reserve_bytes: catalog_bytes.saturating_mul(2).max(MIN_RESERVE_BYTES),
        };
        for entry in previous.iter().flat_map(|previous| &previous.volumes) {
            set.carry_over(entry).await?;
        }
        let failed = previous.iter().flat_map(|previous| &previous.failed_volumes);
        set.scans.extend(failed.map(|id| (*id, Scan::default())));
        for file in fs::read_dir(set.dir.staging())? {
            let path = file?.path();
            if path.extension().is_some_and(|extension| extension == RECEIPT)
                && let Some((entry, cursor)) = set.read_receipt(&path)
            {
                set.insert_staged(entry, cursor);
            }
        }
        Ok(set)
    }

    /// Keeps a published volume, unless its files were removed or truncated.
    async fn carry_over(&mut self, entry: &VolumeEntry) -> io::Result<()> {
        let id = entry.id;
        let dir = self.dir.path().to_owned();
        let [dat, ..] = entry.paths(&dir);
        if !dat.try_exists()? {
            self.cursors.remove(&id);
        }
        match with_checksums(entry.clone(), dir.clone()).await {
            Ok(kept) => drop(self.copies.insert(id, (kept, dir))),
            Err(error) => {
                eprintln!("the previous backup of volume {id} is unusable: {error}");
                self.damaged.remove(&id);
                self.unusable.insert(id);
            }
        }
        Ok(())
    }

    fn read_receipt(&self, path: &Path) -> Option<(VolumeEntry, Option<TailCursor>)> {
        let (cluster, entry, cursor): (String, VolumeEntry, _) =
            serde_json::from_slice(&fs::read(path).ok()?).ok()?;
        let staging = self.dir.staging();
        entry.truncate(&staging).and_then(|()| entry.check_lengths(&staging)).ok()?;
        (cluster == self.cluster && entry.snapshot.is_some()).then_some((entry, cursor))
    }

    fn insert_staged(&mut self, entry: VolumeEntry, cursor: Option<TailCursor>) {
        self.damaged.remove(&entry.id);
        self.scans.remove(&entry.id);
        self.cursors.remove(&entry.id);
        self.cursors.extend(cursor.map(|cursor| (entry.id, cursor)));
        self.copies.insert(entry.id, (entry, self.dir.staging()));
    }

    pub(crate) fn part(&self) -> PathBuf {
        self.dir.staging().join(PART)
    }

    /// Makes the files in [`Self::part`] the volume's copy. One with `corrupt` live records gets no
    /// receipt, because the next run would take it for intact.
    pub(crate) fn stage(
        &mut self,
        entry: VolumeEntry,
        cursor: Option<TailCursor>,
        corrupt: Vec<CorruptRecord>,
    ) -> io::Result<()> {
        let staging = self.dir.staging();
        let receipt = staging.join(format!("{}.{RECEIPT}", entry.id));
        // Remove the entry and the receipt first, so that neither describes files that are being
        // replaced.
        if self.copies.get(&entry.id).is_some_and(|(_, dir)| *dir == staging) {
            self.copies.remove(&entry.id);
        }
        remove(&receipt)?;
        disk::fsync_dir(&staging)?;
        for (from, to) in entry.paths(&self.part()).iter().zip(entry.paths(&staging)) {
            fs::rename(from, to)?;
        }
        disk::fsync_dir(&staging)?;
        if corrupt.is_empty() {
            replace_file(&receipt, &serde_json::to_vec(&(&self.cluster, &entry, cursor))?)?;
            self.insert_staged(entry, cursor);
        } else {
            let VolumeEntry { id, files, .. } = entry;
            self.insert_staged(entry, cursor);
            self.scans.insert(id, Scan { files, corrupt });
        }
        Ok(())
    }

    /// Returns a volume's copy if it passed verification when it was downloaded, except for the
    /// records that its scan finds.
    pub(crate) fn intact(&self, id: VolumeId) -> Option<&(VolumeEntry, PathBuf)> {
        self.copies.get(&id).filter(|(entry, _)| entry.snapshot.is_some())
    }

    /// Returns a volume's copy if it passed verification when it was downloaded, and has not been
    /// found damaged since.
    pub(crate) fn reusable(&self, id: VolumeId) -> Option<&(VolumeEntry, PathBuf)> {
        self.intact(id).filter(|_| !self.damaged.contains(&id))
    }

    /// Describes a volume's copy, so that a server can tell whether its replica continues that
    /// copy's log.
    pub(crate) fn describe(&self, id: VolumeId) -> Option<KnownCopy> {
        let copy = self.copies.get(&id);
        let file = copy.and_then(|(entry, dir)| {
            let len = entry.files[0].bytes;
            let ending =
                read_dat::<ENDING_BYTES>(entry, dir, len.checked_sub(ENDING_BYTES as u64)?)?;
            Some((len, crc32c::crc32c(&ending)))
        });
        let cursor = self.cursors.get(&id).copied().or_else(|| {
            let header: SnapshotHeader = serde_json::from_str(copy?.0.snapshot.as_ref()?).ok()?;
            header.cursor(file.map(|(_, ending)| ending))
        })?;
        Some(KnownCopy { cursor, file })
    }

    /// Returns an appender for a volume's copy, or `None` if the copy can only be replaced as a
    /// whole.
    pub(crate) fn appender(&self, id: VolumeId, index_tail: IndexTail) -> Option<Appender> {
        let (entry, dir) = self.intact(id)?.clone();
        let may_grow = self.growable.contains(&id) || dir == self.dir.staging();
        let appender = Appender { entry, dir, index_tail, _lock: self.dir.clone() };
        (may_grow && !appender.is_shared()).then_some(appender)
    }

    /// Fails if a download of this size would not fit, so that it is refused before the transfer.
    pub(crate) fn require_space(&self, bytes: u64) -> io::Result<()> {
        let Space { total_bytes, free_bytes: free, .. } = space_at(self.dir.path())?;
        let needed = bytes.saturating_add(self.reserve_bytes).saturating_add(self.left_free_bytes);
        // Some network file systems report no size.
        if needed <= free || total_bytes == 0 {
            return Ok(());
        }
        let dir = self.dir.path().display();
        let free = ByteSize(free);
        let needed = ByteSize(needed);
        let message = format!("not enough free space in {dir}: it has {free} and needs {needed}");
        Err(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    /// Drops volumes that the cluster no longer lists: all of them if `all` is set, and otherwise
    /// those whose TTL has passed.
    pub(crate) fn prune(&mut self, listed: &BTreeSet<VolumeId>, all: bool) -> io::Result<()> {
        let staging = self.dir.staging();
        let is_dropped = |id: &VolumeId, (entry, dir): &mut (VolumeEntry, PathBuf)| {
            !listed.contains(id) && (all || has_expired(entry, dir).unwrap_or(false))
        };
        for (id, (entry, _)) in self.copies.extract_if(.., is_dropped) {
            self.pruned.insert(id);
            self.scans.remove(&id);
            self.damaged.remove(&id);
            remove(&staging.join(format!("{id}.{RECEIPT}")))?;
            entry.paths(&staging).iter().try_for_each(|path| remove(path))?;
        }
        Ok(())
    }
}

/// Whether the volume's TTL has passed since its copy was last written, which no record in it
/// postdates. `None` if the volume has no TTL or cannot be read.
fn has_expired(entry: &VolumeEntry, dir: &Path) -> Option<bool> {
    let lifetime = Ttl::from_bytes(read_dat(entry, dir, TTL_OFFSET)?)?.volume_lifetime()?;
    let [dat, ..] = entry.paths(dir);
    let copied_secs = u64::try_from(fs::metadata(dat).ok()?.mtime()).ok()?;
    Some(Clock::System.wall_secs().saturating_sub(copied_secs) > lifetime.as_secs())
}

fn read_dat<const N: usize>(entry: &VolumeEntry, dir: &Path, offset: u64) -> Option<[u8; N]> {
    let [dat, ..] = entry.paths(dir);
    let mut bytes = [0; N];
    File::open(dat).ok()?.read_exact_at(&mut bytes, offset).ok()?;
    Some(bytes)
}

/// Checks the lengths of a volume's files, and computes the checksums that format 1 lacks.
async fn with_checksums(mut entry: VolumeEntry, dir: PathBuf) -> io::Result<VolumeEntry> {
    let checked = spawn_blocking(move || {
        entry.check_lengths(&dir)?;
        if entry.files.iter().any(|file| file.crc32c.is_none()) {
            entry.files = entry.verify(&dir)?.map(FileEntry::from);
        }
        Ok(entry)
    });
    checked.await?
}
