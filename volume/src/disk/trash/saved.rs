//! Names the saved files and the lapses in the trash.
//!
//! A *saved file* has the deleted and overwritten versions that one vacuum has dropped. A *lapse* records
//! that versions of a volume were dropped up to its time, and are gone before `--keep-deleted` is over.
//! A volume has at most one, the latest.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::id::{Ts, VolumeId};

use super::{LAPSE, SAVED, Trash, TrashFileName, kept_name};
use crate::disk::{OpenMode, VolumeFile, VolumeName};

/// The suffix of a saved file that is being written. Its name has no time, so no purge counts it.
const SAVING: &str = "saving";

/// A saved file or a lapse.
#[derive(Clone, Debug)]
pub(crate) struct SavedFile {
    pub(crate) volume: VolumeName,
    /// All its versions ended before this time.
    pub(crate) at: Ts,
    pub(crate) path: PathBuf,
}

impl Trash {
    /// Creates an empty file, which [`Self::install_saved`] makes a saved file.
    pub(crate) fn begin_saving(&self, name: &VolumeName) -> io::Result<Arc<dyn VolumeFile>> {
        self.create_empty(&self.unfinished_path(name))
    }

    fn create_empty(&self, path: &Path) -> io::Result<Arc<dyn VolumeFile>> {
        self.disk.create_dir(&self.path)?;
        let file = self.disk.open(path, OpenMode::WriteOrCreate)?;
        file.truncate(0)?;
        Ok(file)
    }

    /// Durably gives the synced file its name, and returns its path.
    pub(crate) fn install_saved(&self, name: &VolumeName, now: Ts) -> io::Result<PathBuf> {
        // A volume's saved files must be purged in order, whatever the clock did.
        let earlier = self.saved_files()?.into_iter().filter(|file| file.volume.id == name.id);
        let at_ns = earlier.map(|file| file.at.0.saturating_add(1)).fold(now.0, u64::max);
        let path = self.path.join(kept_name(&name.stem(), at_ns, SAVED));
        self.disk.rename(&self.unfinished_path(name), &path)?;
        self.disk.sync_dir(&self.path)?;
        Ok(path)
    }

    /// Removes the file that [`Self::begin_saving`] has created. The next start does so too.
    pub(crate) fn abandon_saving(&self, name: &VolumeName) {
        drop(self.disk.remove(&self.unfinished_path(name)));
    }

    /// Has `write` fill a file with another server's saved file, and returns its path for
    /// [`Self::install_copy`]. Nothing remains after an error.
    pub(crate) fn write_copy(
        &self,
        name: &VolumeName,
        write: impl FnOnce(&dyn VolumeFile) -> io::Result<()>,
    ) -> io::Result<PathBuf> {
        let path = self.path.join(format!("{}.{:x}.{SAVING}", name.stem(), rand::random::<u64>()));
        let file = self.create_empty(&path)?;
        let written = write(&*file).and_then(|()| file.sync_data());
        written.inspect_err(|_| drop(self.disk.remove(&path))).map(|()| path)
    }

    /// Durably gives a copy the name of its original. Fails if that is taken.
    pub(crate) fn install_copy(&self, copy: &Path, name: &VolumeName, at: Ts) -> io::Result<()> {
        let path = self.path.join(kept_name(&name.stem(), at.0, SAVED));
        let renamed = match self.disk.open(&path, OpenMode::Read) {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(_) => self.disk.rename(copy, &path),
        };
        renamed.inspect_err(|_| drop(self.disk.remove(copy)))?;
        self.disk.sync_dir(&self.path)
    }

    /// Removes the files that a crash has left unfinished. No vacuum may be running.
    pub(super) fn remove_unfinished(&self, names: &[String]) -> io::Result<()> {
        let is_unfinished =
            |name: &&String| name.rsplit_once('.').is_some_and(|(_, end)| end == SAVING);
        let mut unfinished = names.iter().filter(is_unfinished);
        unfinished.try_for_each(|name| self.disk.remove(&self.path.join(name)))
    }

    pub(crate) fn saved_files(&self) -> io::Result<Vec<SavedFile>> {
        self.files_of_kind(SAVED)
    }

    pub(crate) fn lapses(&self) -> io::Result<Vec<SavedFile>> {
        self.files_of_kind(LAPSE)
    }

    /// Durably records a lapse.
    pub(crate) fn record_lapse(&self, name: &VolumeName, at: Ts) -> io::Result<()> {
        self.disk.create_dir(&self.path)?;
        let path = self.path.join(kept_name(&name.stem(), at.0, LAPSE));
        self.disk.open(&path, OpenMode::WriteOrCreate)?.sync_data()?;
        self.keep_latest_lapse(name.id)
    }

    /// Turns a saved file into a lapse. That needs no space, and frees the file's even while it is open.
    /// A crash may leave an empty saved file, which a reader takes for a lapse.
    pub(super) fn replace_by_lapse(&self, name: &str, volume: VolumeId) -> io::Result<()> {
        let path = self.path.join(name);
        let file = self.disk.open(&path, OpenMode::Write)?;
        file.truncate(0)?;
        file.sync_data()?;
        self.disk.rename(&path, &path.with_extension(LAPSE))?;
        self.keep_latest_lapse(volume)
    }

    fn keep_latest_lapse(&self, volume: VolumeId) -> io::Result<()> {
        self.disk.sync_dir(&self.path)?;
        let mut lapses = self.lapses()?;
        lapses.retain(|lapse| lapse.volume.id == volume);
        lapses.sort_unstable_by_key(|lapse| lapse.at);
        lapses.pop();
        lapses.iter().try_for_each(|lapse| self.disk.remove(&lapse.path))
    }

    fn unfinished_path(&self, name: &VolumeName) -> PathBuf {
        self.path.join(name.with_suffix(SAVING))
    }

    fn files_of_kind(&self, kind: &str) -> io::Result<Vec<SavedFile>> {
        let file = |name: String| {
            let parsed = TrashFileName::parse(&name).filter(|parsed| parsed.kind == kind)?;
            let volume = parsed.volume_name()?;
            let at = Ts(parsed.since_ns);
            Some(SavedFile { volume, at, path: self.path.join(name) })
        };
        Ok(self.names()?.into_iter().filter_map(file).collect())
    }
}
