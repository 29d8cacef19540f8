//! Opens an existing volume, creates a new one, or installs transferred files.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::{Arc, OnceLock},
};

use dulse_shared::{
    disk::DiskFailure,
    id::{ClusterId, LogIndex, Ts},
    wire::{
        Condition, Epoch, FeatureLevel, Member, ReadOnlyReason, VolumeConfig, VolumeState,
        marks::{Mark, VolumeMark},
        replicas::OF_OTHER_CLUSTER,
    },
};
use parking_lot::Mutex;

use super::{
    damaged::{has_other_replicas, open_damaged},
    error::OpenError,
    files::{Files, floor_in_vif, width_in_vif, write_denial},
    leftovers::{remove_leftovers, stray_names},
    recover::{AFTER_FOREIGN, Recovered},
    sidecar::{read_sidecar, set_unreadable_sidecar_aside},
    walk::BadRecord,
};
use crate::{
    disk::{
        DataDir, Disk, OpenMode, VolumeName, replace_file, staged_path, write_file,
        write_unless_bad_edges,
    },
    engine::{
        compact::finish_swap,
        displaced::Displacement,
        log::{
            FillAhead, Log, Pending, Progress, Queue, Snapshot,
            sidecar::{Checkpoint, FileFacts, LogStart, Sidecar},
        },
        marks::{learn_mark, recover_standing},
        move_order::MoveOrder,
        obstacle::WriteBlocker,
        published::Published,
        scrub::ScrubBook,
        tombstones::DeletedKeys,
        tracked::Tracked,
        verified::{Place, VerificationLocks},
        volume::{ServingState, Shared, Volume},
    },
    format::{CURRENT_VERSION, OffsetWidth, Superblock, vif},
    replica::{Event, LogExtent, Replica, StoredStanding},
};

/// Opens and creates the volumes of one server.
#[derive(Clone, Debug)]
pub struct Opener {
    pub shared: Arc<Shared>,
    /// The offset width of new volumes.
    pub default_width: OffsetWidth,
}

/// A volume's files, and what recovery has made of them.
struct Opened {
    files: Files,
    /// The sidecar's entry for the files, if there is a sidecar.
    facts: Option<FileFacts>,
    recovered: Recovered,
    /// Whether the log could not be followed past damage.
    has_gaps: bool,
}

impl Opener {
    /// Opens and recovers the volume `name`. Without a sidecar it is *foreign*, and is not served
    /// until the masters adopt it.
    pub fn open(&self, dir: &Arc<DataDir>, name: &VolumeName) -> Result<Arc<Volume>, OpenError> {
        self.open_with(dir, name, false)
    }

    /// Opens a replica with [gaps](super::gaps), and gives up the records in them. Its log no longer
    /// matches that of any other replica, so it gets a history of its own, and is stale until a reset
    /// makes it the volume's.
    pub(crate) fn open_past_gaps(
        &self,
        dir: &Arc<DataDir>,
        name: &VolumeName,
    ) -> Result<Arc<Volume>, OpenError> {
        let disk = &**dir.files();
        let path = name.sidecar(dir.path());
        let sidecar = read_sidecar(disk, dir.path(), name)?;
        let mut sidecar = sidecar.ok_or_else(|| OpenError::at(&path)("the file is missing"))?;
        sidecar.history.claim_for(self.shared.run);
        let stored = sidecar.standing.unwrap_or_default();
        sidecar.standing = Some(StoredStanding { was_stale: true, ..stored });
        sidecar.write(disk, dir.path(), name).map_err(OpenError::at(&path))?;
        let volume = self.open_with(dir, name, true)?;
        // Only the new index rows lead past the gaps.
        volume.checkpoint().map_err(OpenError::at(&path))?;
        Ok(volume)
    }

    fn open_with(
        &self,
        dir: &Arc<DataDir>,
        name: &VolumeName,
        skips_gaps: bool,
    ) -> Result<Arc<Volume>, OpenError> {
        let sidecar = read_sidecar(&**dir.files(), dir.path(), name)?;
        let ours = dir.identity().cluster;
        let theirs = sidecar.as_ref().map(|sidecar| sidecar.cluster);
        if let (Some(ours), Some(found)) = (ours, theirs)
            && ours != found
        {
            let reason = format!(
                "{OF_OTHER_CLUSTER} {found}, but the data directory belongs to cluster {ours}: move its \
                 files out of the directory, and keep them for `dulse export`. If this cluster never had \
                 that id, move only its .dulse file aside and restart, to import it"
            );
            return Err(OpenError::at(&name.dat(dir.path()))(reason));
        }
        finish_swap(&**dir.files(), dir.path(), name).map_err(|error| {
            let denial = write_denial(&**dir.files(), &name.dat(dir.path()));
            denial.map_or(error, OpenError::at(dir.path()))
        })?;
        if sidecar.is_none() {
            set_unreadable_sidecar_aside(&**dir.files(), &name.sidecar(dir.path()))?;
        }
        let Opened { files, facts, mut recovered, has_gaps } = self
            .recover(dir, name, sidecar.as_ref(), skips_gaps)
            .or_else(|error| self.open_to_copy_again(dir, name, sidecar.as_ref(), error))?;
        let sidecar = sidecar.unwrap_or_else(|| {
            // Any bytes that remain after the last record are not ours either.
            let own_from = recovered.damage.as_ref().map_or(recovered.end, |_| files.dat_len);
            // The foreign records count as log record 0, so an empty replica never looks equal to
            // this one.
            let log = LogStart { offset: own_from, index: AFTER_FOREIGN };
            let deleted = DeletedKeys { floor: floor_in_vif(dir, name), kept_tombstones: 0 };
            let facts = FileFacts { own_from, log, deleted, ..FileFacts::default() };
            let config = unclaimed(name, &files.superblock, dir);
            Sidecar::new(ours.unwrap_or(ClusterId::from(0)), config, facts)
        });
        let mut facts = facts.unwrap_or(sidecar.file);
        if recovered.damage.is_none() {
            // A crash may have interrupted the step past a bad last sector.
            facts.log.offset = facts.log.offset.min(recovered.end);
        }
        if let Some(stub) = files.dat.stub() {
            stub.follow(&sidecar.config);
        }
        let Sidecar { has_expired, standing, .. } = sidecar;
        let damage = recovered.damage.take();
        let bad = std::mem::take(&mut recovered.bad);
        let volume = self.assemble(dir, &files, sidecar, facts, recovered, has_gaps);
        note_stored_state(&volume, has_expired, damage, bad);
        note_write_denial(&volume, &files);
        // A directory with a new identity does not know the feature level yet, so a stored standing
        // counts too.
        if standing.is_some() || FeatureLevel(dir.identity().version) >= FeatureLevel::MARKS {
            recover_standing(&volume, standing.unwrap_or_default());
        }
        for stray in stray_names(name) {
            remove_stray(&**dir.files(), &dir.path().join(stray));
        }
        Ok(volume)
    }

    fn recover(
        &self,
        dir: &DataDir,
        name: &VolumeName,
        sidecar: Option<&Sidecar>,
        skips_gaps: bool,
    ) -> Result<Opened, OpenError> {
        let files =
            Files::open_to_serve(dir.files(), dir.path(), name, self.default_width, sidecar)?;
        let files = Files { skips_gaps, ..files };
        require_writable_if_needed(&files, sidecar)?;
        let facts = sidecar.map(|sidecar| files.check_superblock(sidecar)).transpose()?;
        let recovered = files.recover(facts, &dir.trash(), self.shared.clock.wall_ns())?;
        if files.is_superblock_derived && files.write_denial.is_none() {
            // On a bad sector this writes nothing, and the sector's repair restores it.
            let written = write_unless_bad_edges(&*files.dat, &files.superblock.encode(), 0);
            let synced = written.and_then(|_| files.dat.sync_data());
            synced.map_err(OpenError::at(&name.dat(dir.path())))?;
        }
        Ok(Opened { files, facts, recovered, has_gaps: false })
    }

    /// Opens a replica that has failed to open with `error`, if the cause is damage and another
    /// replica can replace it. Otherwise returns that error.
    fn open_to_copy_again(
        &self,
        dir: &DataDir,
        name: &VolumeName,
        sidecar: Option<&Sidecar>,
        error: OpenError,
    ) -> Result<Opened, OpenError> {
        let Some(sidecar) = sidecar else { return Err(error) };
        if !error.is_damage() || !has_other_replicas(sidecar) {
            return Err(error);
        }
        let opened = width_in_vif(&**dir.files(), &name.vif(dir.path())).and_then(|width| {
            let width = width.unwrap_or(self.default_width);
            open_damaged(dir.files(), dir.path(), name, sidecar, width, &error)
        });
        let (files, recovered) = opened.map_err(OpenError::at(&name.dat(dir.path())))?;
        Ok(Opened { files, facts: Some(sidecar.file), recovered, has_gaps: true })
    }

    /// Creates the files of an empty volume. After a failure it removes what it can, and the next
    /// start removes the rest.
    pub fn create(
        &self,
        dir: &Arc<DataDir>,
        cluster: ClusterId,
        config: VolumeConfig,
    ) -> Result<Arc<Volume>, OpenError> {
        let name = VolumeName { collection: config.collection.clone(), id: config.id };
        let disk = &**dir.files();
        let path = dir.path();
        require_absent(disk, path, &name)?;
        if let Err(error) = self.write_new_files(disk, path, cluster, config, &name) {
            remove_created(disk, path, &name);
            return Err(OpenError::at(&name.dat(path))(error));
        }
        let volume = self.open(dir, &name)?;
        if volume.log().replica.awaits_mark() {
            // Start with an empty mark. A new volume has none yet, and the target of a repair is
            // sent the real one next.
            let epoch = volume.config().epoch;
            let mark = Mark::default();
            learn_mark(&volume, VolumeMark { volume: name.id, epoch, mark })
                .map_err(OpenError::at(&name.dat(path)))?;
        }
        Ok(volume)
    }

    /// Installs and opens the files that were transferred to their [`staged_path`].
    pub fn adopt(
        &self,
        dir: &Arc<DataDir>,
        cluster: ClusterId,
        config: VolumeConfig,
        snapshot: Snapshot,
    ) -> Result<Arc<Volume>, OpenError> {
        let name = VolumeName { collection: config.collection.clone(), id: config.id };
        let disk = &**dir.files();
        let path = dir.path();
        let dat = name.dat(path);
        let idx = name.idx(path);
        let width = snapshot.width();
        let Snapshot { file, log, .. } = snapshot;
        let sidecar = Sidecar { history: log.history, ..Sidecar::new(cluster, config, file) };
        let placed = sidecar
            .write(disk, path, &name)
            .and_then(|()| write_file(disk, &name.vif(path), vif::encode(width, 0).as_bytes()))
            .and_then(|()| replace_file(disk, &staged_path(&idx), &idx))
            .and_then(|()| replace_file(disk, &staged_path(&dat), &dat));
        let placed = placed.map_err(OpenError::at(&dat));
        placed
            .and_then(|()| self.open(dir, &name))
            .inspect(|volume| {
                volume.installed_in.get_or_init(|| sidecar.config.epoch);
            })
            .inspect_err(|_| remove_created(disk, path, &name))
    }

    /// Writes the files of an empty volume. The `.dat` is renamed into place last, so a volume that
    /// has one is complete.
    fn write_new_files(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        cluster: ClusterId,
        config: VolumeConfig,
        name: &VolumeName,
    ) -> io::Result<()> {
        let superblock = Superblock {
            version: CURRENT_VERSION,
            placement: config.placement,
            ttl: config.ttl,
            compaction_revision: 0,
            extra_len: 0,
        };
        let dat = name.dat(dir);
        let first = superblock.first_needle_offset().as_bytes();
        write_file(disk, &staged_path(&dat), &superblock.encode())?;
        // Make `.dat.new` durable before any file that would imply that needles existed.
        disk.sync_dir(dir)?;
        let checkpoint = Checkpoint { dat_len: first, ..Checkpoint::default() };
        let log = LogStart { offset: first, index: LogIndex::default() };
        let kept_after = self.shared.retention.states_periods().then_some(Ts::default());
        let facts =
            FileFacts { own_from: first, log, checkpoint, kept_after, ..FileFacts::default() };
        let ttl_secs = config.ttl.duration().map(|ttl| ttl.as_secs());
        let mut sidecar = Sidecar::new(cluster, config, facts);
        sidecar.history.begin(sidecar.config.epoch, log.index);
        sidecar.write(disk, dir, name)?;
        let expire_at_secs = ttl_secs.map_or(0, |ttl| self.shared.clock.wall_secs() + ttl);
        let vif = vif::encode(self.default_width, expire_at_secs);
        write_file(disk, &name.vif(dir), vif.as_bytes())?;
        write_file(disk, &name.idx(dir), &[])?;
        replace_file(disk, &staged_path(&dat), &dat)
    }

    fn assemble(
        &self,
        dir: &Arc<DataDir>,
        files: &Files,
        sidecar: Sidecar,
        facts: FileFacts,
        recovered: Recovered,
        has_gaps: bool,
    ) -> Arc<Volume> {
        let Sidecar { cluster, config, history, has_expired, .. } = sidecar;
        let Recovered { map, counters, idx, end, next_index, last_ts, .. } = recovered;
        let me = Member { server: dir.identity().server, run: self.shared.run };
        let log = LogExtent { history, begin: facts.log.index, end: next_index };
        let replica = Replica::recovered(me, &config, log);
        let published = Published::opened(files, end, next_index, facts, map, counters);
        let served = ServingState::new(config.clone().into(), &replica, next_index);
        let dirty = &dir.dirty().flag_of(files.name.id);
        Arc::new(Volume {
            name: files.name.clone(),
            dir: dir.clone(),
            superblock: files.superblock,
            width: files.width,
            shared: self.shared.clone(),
            me,
            served: Tracked::new(served, dirty),
            log: Mutex::new(Log {
                replica,
                config: config.into(),
                cluster,
                start: facts.log,
                last_ts,
                end,
                indexed: next_index,
                pending: Pending::default(),
                responses: Vec::new(),
                is_sync_due: false,
                idx,
                idx_is_broken: false,
                is_truncation_due: false,
                fill: FillAhead::at_rest(end),
                checkpoint: facts.checkpoint,
                sidecar_is_unknown: false,
                sidecar_stamp: dir.files().stamp(&files.name.sidecar(dir.path())).ok().flatten(),
                probed_at: self.shared.clock.boot(),
                checkpointed_at: self.shared.clock.boot(),
                configured_at: None,
                kept_after: facts.kept_after,
                has_expired,
                repaired_records: 0,
                sector_copies: BTreeMap::new(),
                next: None,
                repair_claim: None,
            }),
            published: Tracked::new(published, dirty),
            queue: Queue::default(),
            progress: Progress::default(),
            stuck_in: Tracked::new(u64::MAX, dirty),
            obstacle: WriteBlocker::new(dirty),
            displacement: Displacement::new(dirty),
            compaction: Mutex::new(()),
            verified: VerificationLocks::default(),
            scrubbed: ScrubBook::new(dirty),
            arrived_bytes: Tracked::new(0, dirty),
            installed_in: OnceLock::new(),
            uploads_paused_until: Mutex::default(),
            move_order: MoveOrder::default(),
            has_gaps,
            has_lost_index: false.into(),
        })
    }
}

/// Fails if a new volume would replace existing files.
pub(in crate::engine) fn require_absent(
    disk: &dyn Disk,
    dir: &Path,
    name: &VolumeName,
) -> Result<(), OpenError> {
    for taken in [name.dat(dir), name.idx(dir)] {
        if disk.is_there(&taken).map_err(OpenError::at(&taken))? {
            return Err(OpenError::at(&taken)("cannot create the volume: the file already exists"));
        }
    }
    Ok(())
}

/// Removes the files of a failed creation or installation. They are not the only copy of any
/// needle.
pub(in crate::engine) fn remove_created(disk: &dyn Disk, dir: &Path, name: &VolumeName) {
    let created = ["dat", "dulse", "idx", "vif"].map(|suffix| name.with_suffix(suffix));
    let created: Vec<String> = created.into_iter().chain(stray_names(name)).collect();
    if let Err(error) = remove_leftovers(disk, dir, &created) {
        tracing::warn!(
            volume = %name.id,
            "cannot clean up after a failed volume creation: {error}; the files are removed at \
             the next start"
        );
    }
}

/// Fails if the files are read-only and the volume has other members. Such a replica can join no
/// epoch, and without one only a sole member may serve reads. Also fails for a foreign volume on a
/// read-only file system, whose adoption could not be stored.
fn require_writable_if_needed(files: &Files, sidecar: Option<&Sidecar>) -> Result<(), OpenError> {
    let Some(denial) = &files.write_denial else { return Ok(()) };
    let must_write = match sidecar {
        Some(sidecar) => sidecar.config.is_shared(),
        None => files.superblock.placement.copies() > 1 || is_on_read_only_disk(files),
    };
    if must_write { Err(OpenError::at(&files.dir)(denial)) } else { Ok(()) }
}

/// Whether the file system refuses writes. Its mount flags do not show that after an error of ext4.
fn is_on_read_only_disk(files: &Files) -> bool {
    let opened = files.disk.open(&files.name.dat(&files.dir), OpenMode::Write);
    opened.is_err_and(|error| DiskFailure::ReadOnly.caused(&error))
}

fn note_write_denial(volume: &Volume, files: &Files) {
    let Some(denial) = &files.write_denial else { return };
    tracing::error!(volume = %volume.id(), "{denial}");
    volume.log().replica.step(Event::DiskFailed, &mut Vec::new());
    // `Failed` would hide that the volume is damaged or has expired.
    if volume.obstacle.condition().is_none() {
        volume.obstacle.set(Condition::Failed, Some(denial));
    }
}

/// Records what the sidecar and the recovery say against a volume that was just opened.
fn note_stored_state(
    volume: &Volume,
    has_expired: bool,
    damage: Option<String>,
    bad: Vec<BadRecord>,
) {
    if has_expired {
        volume.obstacle.set(Condition::Expired, None);
    }
    if let Some(damage) = damage {
        tracing::error!(volume = %volume.id(), "{damage}");
        volume.obstacle.set(Condition::Damaged, Some(&damage));
    }
    let revision = volume.published().revision;
    for bad in bad {
        let key = bad.row.key;
        let offset = bad.row.offset.as_bytes();
        tracing::error!(
            volume = %volume.id(), %key, offset,
            "corrupt needle: {}; it is repaired if another replica has an intact copy",
            bad.reason
        );
        volume.scrubbed.mark_corrupt(Place { revision, offset }, key, bad.reason.to_string());
    }
}

/// The placeholder configuration of a foreign volume: read-only, in epoch 0, without members.
fn unclaimed(name: &VolumeName, superblock: &Superblock, dir: &DataDir) -> VolumeConfig {
    VolumeConfig {
        id: name.id,
        collection: name.collection.clone(),
        placement: superblock.placement,
        ttl: superblock.ttl,
        disk: dir.disk().clone(),
        closed: true,
        epoch: Epoch::default(),
        members: Vec::new(),
        state: VolumeState::ReadOnly { reason: ReadOnlyReason::MissingCopies },
        last_writable: None,
        coding: None,
    }
}

/// Removes a staged file that a crash left. The file that it was to replace is intact.
fn remove_stray(disk: &dyn Disk, path: &Path) {
    match disk.remove(path) {
        Ok(()) => tracing::info!("removed {}, left over from a crash", path.display()),
        // A read-only file system refuses to remove even a file that does not exist.
        Err(error)
            if error.kind() == io::ErrorKind::NotFound || DiskFailure::ReadOnly.caused(&error) => {}
        Err(error) => tracing::warn!("cannot remove {}: {error}", path.display()),
    }
}
