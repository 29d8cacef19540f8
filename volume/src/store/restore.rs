//! Receives a volume's files from a backup, without ever replacing an existing file.
//!
//! As when a volume is created, `.dat.new` is written first and renamed last, so the next start
//! removes whatever a crash left. The volume has no sidecar, so it is foreign until the masters
//! admit it.

use std::{io, sync::Arc};

use dulse_shared::{capacity::Work, wire::VolumeUpload};

use super::{Store, StoreError};
use crate::{
    disk::{Claim, DataDir, OpenMode, VolumeFile, VolumeName, replace_file, staged_path},
    engine::open::remove_leftovers,
};

/// A volume that is being restored from a backup, which keeps its id reserved. Dropping it before
/// it is finished removes its files.
pub(crate) struct IncomingVolume {
    store: Store,
    dir: Arc<DataDir>,
    name: VolumeName,
    claim: Arc<Claim>,
    is_finished: bool,
}

impl IncomingVolume {
    pub(crate) fn reserve(store: &Store, upload: &VolumeUpload) -> Result<Self, StoreError> {
        store.check_cluster(upload.cluster)?;
        let name =
            VolumeName { collection: upload.config.collection.clone(), id: upload.config.id };
        let id = name.id;
        let _changing = store.0.changing.lock(id);
        let bytes = upload.files.iter().fold(0, |sum, file| file.bytes.saturating_add(sum));
        let dir = store
            .emptiest_dir(&upload.config, &store.0.creating.lock())
            .ok_or(StoreError::NoRoom(id))?
            .clone();
        for path in [name.dat(dir.path()), name.idx(dir.path()), name.sidecar(dir.path())] {
            if dir.files().is_there(&path).map_err(|error| StoreError::of(id, &error))? {
                return Err(StoreError::Exists(id));
            }
        }
        let is_known = store.open_volume(id).is_some() || store.0.unserved.lock().has(id);
        if is_known || store.0.replaced.lock().contains(&id) {
            return Err(StoreError::Exists(id));
        }
        let claim =
            dir.space().claim(Work::Placement, bytes).map_err(|_| StoreError::NoRoom(id))?;
        store.0.replaced.lock().insert(id);
        Ok(Self { store: store.clone(), dir, name, claim: Arc::new(claim), is_finished: false })
    }

    /// The claim on disk space for the volume's files.
    pub(crate) fn claim(&self) -> &Arc<Claim> {
        &self.claim
    }

    /// Creates the empty files, in the order of [`VolumeUpload::files`].
    pub(crate) fn create_files(&self) -> io::Result<Vec<Arc<dyn VolumeFile>>> {
        let disk = self.dir.files();
        let dir = self.dir.path();
        let paths = [staged_path(&self.name.dat(dir)), self.name.idx(dir), self.name.vif(dir)];
        let files = paths.iter().map(|path| {
            let file = disk.open(path, OpenMode::WriteOrCreate)?;
            file.truncate(0)?;
            disk.sync_dir(dir)?;
            Ok(file)
        });
        files.collect()
    }

    /// Opens the volume, once its files are written and synced.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        let dat = self.name.dat(self.dir.path());
        replace_file(&**self.dir.files(), &staged_path(&dat), &dat)?;
        let volume = self.store.0.opener.open(&self.dir, &self.name).map_err(io::Error::other)?;
        self.is_finished = true;
        self.store.insert(volume.clone());
        self.store.0.foreign.note(&volume);
        self.store.0.changed.send_replace(());
        Ok(())
    }
}

impl Drop for IncomingVolume {
    fn drop(&mut self) {
        let id = self.name.id;
        if !self.is_finished {
            let files =
                ["idx", "vif", "dat", "dat.new"].map(|suffix| self.name.with_suffix(suffix));
            if let Err(error) = remove_leftovers(&**self.dir.files(), self.dir.path(), &files) {
                tracing::warn!("cannot remove the partly restored volume {id}: {error}");
            }
        }
        self.store.0.replaced.lock().remove(&id);
    }
}
