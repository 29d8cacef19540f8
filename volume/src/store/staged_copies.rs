//! The staged copies on this server: their orders, their progress, and their installation.
//!
//! A staged copy takes space and a volume slot, but is no replica: it is not served, reported or
//! counted. It becomes one only in an epoch that makes this server the target of a repair.

use std::{
    collections::HashMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::{ClusterId, VolumeId},
    wire::{
        VolumeConfig,
        staging::{ORDER_LIFETIME, StagingProgress},
    },
};
use parking_lot::Mutex;

use super::{Store, StoreError};
use crate::{
    disk::{DataDir, VolumeName},
    engine::staged_files::StagedFiles,
};

/// The staged copies by volume. A copy stays here until its files are gone, so that a later one
/// cannot use their names.
#[derive(Debug, Default)]
pub(super) struct StagedCopies(Mutex<HashMap<VolumeId, Arc<StagedCopy>>>);

/// One staged copy, shared by the task that fetches it and by the leader's polls.
#[derive(Debug)]
pub(crate) struct StagedCopy {
    pub(crate) cluster: ClusterId,
    pub(crate) dir: Arc<DataDir>,
    pub(crate) order: Mutex<Order>,
    pub(crate) progress: Mutex<StagingProgress>,
    /// Whether a round is complete. Until then, `files` may stay locked for a scan of the whole copy.
    pub(crate) is_verified: AtomicBool,
    is_closed: AtomicBool,
    pub(crate) files: Mutex<StagedFiles>,
}

/// What the leader's latest poll asked of a staged copy.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) config: VolumeConfig,
    pub(crate) is_paused: bool,
    pub(crate) received_at: BootTime,
}

impl StagedCopy {
    /// Whether the copy was installed or cancelled, or no leader claims it.
    pub(crate) fn has_ended(&self, clock: &Clock) -> bool {
        if clock.since(self.order.lock().received_at) >= ORDER_LIFETIME {
            self.close();
        }
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Ends the copy. Returns `false` if it had already ended.
    fn close(&self) -> bool {
        !self.is_closed.swap(true, Ordering::SeqCst)
    }
}

impl StagedCopies {
    fn find(&self, id: VolumeId) -> Option<Arc<StagedCopy>> {
        self.0.lock().get(&id).cloned()
    }

    /// The number of volume slots that staged copies take in `dir`.
    pub(super) fn slots_in(&self, dir: &Arc<DataDir>) -> usize {
        let copies = self.0.lock();
        let open = copies.values().filter(|copy| !copy.is_closed.load(Ordering::SeqCst));
        open.filter(|copy| Arc::ptr_eq(&copy.dir, dir)).count()
    }
}

/// Renews the order of a volume's staged copy, and returns its progress. `None` if there is no
/// copy.
pub(crate) fn renew_staged_copy(store: &Store, order: &Order) -> Option<StagingProgress> {
    let copy = store.0.staged.find(order.config.id)?;
    if copy.has_ended(&store.shared().clock) {
        // A new copy can begin once the files of this one are removed.
        return Some(StagingProgress::Copying);
    }
    copy.order.lock().clone_from(order);
    Some(*copy.progress.lock())
}

/// Reserves a slot for a new staged copy. The caller must fetch it, and then call
/// [`remove_staged_copy`].
pub(crate) fn begin_staged_copy(
    store: &Store,
    cluster: ClusterId,
    order: Order,
) -> Result<Arc<StagedCopy>, StoreError> {
    store.check_cluster(cluster)?;
    let id = order.config.id;
    let _changing = store.0.changing.lock(id);
    if has_files_of(store, id) || store.0.staged.find(id).is_some() {
        return Err(StoreError::Exists(id));
    }
    let creating = store.0.creating.lock();
    let dir = store.emptiest_dir(&order.config, &creating).ok_or(StoreError::NoRoom(id))?;
    let name = VolumeName { collection: order.config.collection.clone(), id };
    let copy = Arc::new(StagedCopy {
        cluster,
        dir: dir.clone(),
        order: Mutex::new(order),
        progress: Mutex::new(StagingProgress::Copying),
        is_verified: AtomicBool::new(false),
        is_closed: AtomicBool::new(false),
        files: Mutex::new(StagedFiles::new(dir.clone(), name)),
    });
    store.0.staged.0.lock().insert(id, copy.clone());
    Ok(copy)
}

pub(crate) fn cancel_staged_copy(store: &Store, id: VolumeId) {
    if let Some(copy) = store.0.staged.find(id) {
        copy.close();
    }
}

/// Removes a staged copy that has ended, with its files unless they were installed. Blocks.
pub(crate) fn remove_staged_copy(store: &Store, id: VolumeId) -> io::Result<()> {
    let Some(copy) = store.0.staged.find(id) else { return Ok(()) };
    copy.close();
    let removed = copy.files.lock().remove();
    store.0.staged.0.lock().remove(&id);
    store.0.changed.send_replace(());
    removed
}

/// Ends the volume's staged copy, and opens its verified part as the replica of the repair
/// epoch `config`. Returns `false` if there is nothing to open.
pub(super) fn install_staged_copy(
    store: &Store,
    cluster: ClusterId,
    config: &VolumeConfig,
) -> Result<bool, StoreError> {
    let id = config.id;
    let Some(copy) = store.0.staged.find(id) else { return Ok(false) };
    store.check_cluster(cluster)?;
    let _changing = store.0.changing.lock(id);
    if !copy.is_verified.load(Ordering::SeqCst) || has_files_of(store, id) {
        copy.close();
        return Ok(false);
    }
    // Lock the files first, because the task removes them once the copy is closed.
    let mut files = copy.files.lock();
    if !copy.close() {
        return Ok(false);
    }
    store.0.replaced.lock().insert(id);
    let opened = files.install(&store.0.opener, cluster, config.clone());
    let installed = opened.map(|volume| volume.inspect(|it| store.insert(it.clone())));
    store.0.replaced.lock().remove(&id);
    store.0.changed.send_replace(());
    let installed = installed.map_err(|error| StoreError::of(id, &error))?;
    // Another server may have the records that are corrupt here.
    Ok(installed.inspect(|volume| volume.ask_to_mend(None)).is_some())
}

fn has_files_of(store: &Store, id: VolumeId) -> bool {
    store.open_volume(id).is_some()
        || store.0.unserved.lock().has(id)
        || store.0.replaced.lock().contains(&id)
}
