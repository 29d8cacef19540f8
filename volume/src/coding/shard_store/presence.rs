//! Shards whose files were removed, moved or replaced while they were open.
//!
//! Such a shard counts as missing, so the masters may have it rebuilt. It stays readable, and is
//! copied back from its open file, because the other shards may have gone the same way.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use dulse_shared::{capacity::Work, wire::ShardId};

use super::{ShardStore, StagedShard, StoredShard, path_of};
use crate::disk::{
    DataDir, OpenMode,
    presence::{RESTORE_DELAY, RESTORE_RETRY, copy_file, is_displaced},
    replace_file, shard_name,
};

/// The number of shard files in changed directories that one call of `probe_next` checks. Each takes
/// three `stat` calls, so the call takes a few milliseconds.
pub(super) const SHARDS_PER_TURN: usize = 1_000;

impl ShardStore {
    pub(crate) fn is_empty(&self) -> bool {
        self.shards.read().is_empty()
    }

    /// Checks that the next batch of shard files is still in place.
    pub(crate) fn probe_next(&self) {
        let ids_in = |dir: &DataDir| {
            let shards = self.shards.read();
            let in_dir = shards.iter().filter(|(_, stored)| stored.dir.path() == dir.path());
            in_dir.map(|(id, _)| *id).collect()
        };
        let turn = self.probes.lock().turn(self.clock.boot(), ids_in);
        turn.into_iter().for_each(|id| self.probe(id));
    }

    /// Whether a shard may be displaced. It does not block.
    pub(crate) fn may_have_displaced(&self) -> bool {
        self.may_have_displaced.load(Ordering::Acquire)
    }

    /// Checks that a shard's path still names its file.
    pub(crate) fn probe(&self, id: ShardId) {
        let _changing = self.changing.lock();
        let Some(stored) = self.stored(id).filter(|stored| stored.restore_at.is_none()) else {
            return;
        };
        let path = path_of(&stored.dir, id);
        if is_displaced(&**stored.dir.files(), &path, stored.file.stored_file()) {
            tracing::error!("{} was removed, moved or replaced: restoring it", path.display());
            let restore_at = Some(self.clock.boot().plus(RESTORE_DELAY));
            self.shards.write().insert(id, StoredShard { restore_at, ..stored });
            self.may_have_displaced.store(true, Ordering::Release);
        }
    }

    /// Restores the displaced shards whose delay is over. Blocks while they are copied.
    pub(crate) fn restore_due(self: &Arc<Self>) {
        let now = self.clock.boot();
        self.restore_if(|stored| stored.restore_at.is_some_and(|at| at <= now));
        // The lock keeps a probe from adding a displaced shard between the test and the store.
        let shards = self.shards.read();
        let has_displaced = shards.values().any(|stored| stored.restore_at.is_some());
        self.may_have_displaced.store(has_displaced, Ordering::Release);
    }

    /// Probes all shards and restores them at once, because the process is about to close them.
    pub(crate) fn restore_now(self: &Arc<Self>) {
        self.dirs.iter().for_each(|dir| dir.reclaim());
        let ids: Vec<ShardId> = self.shards.read().keys().copied().collect();
        ids.into_iter().for_each(|id| self.probe(id));
        self.restore_if(|stored| stored.restore_at.is_some());
    }

    fn stored(&self, id: ShardId) -> Option<StoredShard> {
        self.shards.read().get(&id).cloned()
    }

    fn restore_if(self: &Arc<Self>, is_due: impl Fn(&StoredShard) -> bool) {
        let due: Vec<StoredShard> =
            self.shards.read().values().filter(|stored| is_due(stored)).cloned().collect();
        for stored in due {
            let id = stored.file.id;
            let Err(error) = self.restore(&stored) else { continue };
            tracing::error!("cannot restore {}: {error}", shard_name(id));
            let mut shards = self.shards.write();
            if let Some(at) = shards.get_mut(&id).and_then(|stored| stored.restore_at.as_mut()) {
                *at = self.clock.boot().plus(RESTORE_RETRY);
            }
        }
    }

    fn restore(
        self: &Arc<Self>,
        StoredShard { dir, file: old, .. }: &StoredShard,
    ) -> io::Result<()> {
        let id = old.id;
        let disk = &**dir.files();
        let claim = dir.space().claim(Work::Reclaim, old.report().size_bytes)?;
        let staging = StagedShard::begin(self, dir.clone(), id)?;
        let copy = disk.open(&staging.staged(), OpenMode::WriteOrCreate)?;
        copy_file(old.stored_file(), &*copy, &claim, &|| Ok(()))?;
        let file = Arc::new(old.copied_to(copy)?);
        let _changing = self.changing.lock();
        if !self.stored(id).is_some_and(|stored| Arc::ptr_eq(&stored.file, old)) {
            // The shard was discarded or rebuilt meanwhile.
            return Ok(());
        }
        let path = path_of(dir, id);
        let now_ns = self.clock.wall_ns();
        if disk.is_there(&path)? {
            dir.space().move_to_trash(|trash| trash.take_shard(&shard_name(id), now_ns))?;
        }
        replace_file(disk, &staging.staged(), &path)?;
        self.shards.write().insert(id, StoredShard { dir: dir.clone(), file, restore_at: None });
        tracing::info!("restored {}", path.display());
        Ok(())
    }
}
