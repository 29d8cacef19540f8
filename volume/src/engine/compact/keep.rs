//! The step of a compaction that keeps deleted files: it saves them, or records a lapse, or postpones the
//! compaction.

use std::path::PathBuf;

use dulse_shared::id::Ts;

use super::error::CompactionError;
use crate::engine::{
    deleted::{SaveError, Saved, check_space, record_lapse, save},
    volume::Volume,
};

/// Whether a compaction goes on if the deleted files cannot be saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Saving {
    Required,
    IfPossible,
}

pub(super) struct Keeper<'a> {
    volume: &'a Volume,
    saving: Saving,
    /// Why nothing will be saved.
    obstacle: Option<SaveError>,
    saved_file: Option<PathBuf>,
}

/// Postpones a compaction that must save, if the claim for its `output_bytes` would purge saved files.
pub(super) fn spare_saved_files(
    volume: &Volume,
    saving: Saving,
    output_bytes: u64,
) -> Result<(), CompactionError> {
    if saving == Saving::Required
        && output_bytes > volume.dir.space().spare_bytes()
        && !volume.dir.trash().saved_files()?.is_empty()
    {
        let cause = "the vacuum needs the space of files that were saved earlier";
        return Err(CompactionError::Postponed(cause.to_owned()));
    }
    Ok(())
}

impl<'a> Keeper<'a> {
    /// Checks the space, before the compaction does any work.
    pub(super) fn new(volume: &'a Volume, saving: Saving) -> Result<Self, CompactionError> {
        match check_space(volume).err() {
            Some(error) if saving == Saving::Required => {
                Err(CompactionError::Postponed(error.to_string()))
            }
            obstacle => Ok(Self { volume, saving, obstacle, saved_file: None }),
        }
    }

    /// Saves the ended versions, and returns the start of the new file's period. The live ones must have
    /// been copied, because a version that ends during that copy may be dropped too.
    pub(super) fn keep(
        &mut self,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<Ts>, CompactionError> {
        let saved = match self.obstacle.take().map_or_else(|| save(self.volume, pace), Err) {
            Ok(saved) => saved,
            Err(SaveError::Stopped) => return Err(CompactionError::Stopped),
            Err(error) if self.saving == Saving::Required => {
                return Err(CompactionError::Postponed(error.to_string()));
            }
            Err(error) => {
                record_lapse(self.volume, &error)?;
                Saved::nothing(self.volume)
            }
        };
        self.saved_file = saved.path;
        Ok(saved.kept_after)
    }

    /// Removes the saved file of a compaction that has left the volume as it was.
    pub(super) fn undo(self) {
        if let Some(path) = self.saved_file {
            let dir = &self.volume.dir;
            // A file that stays only repeats what the volume has.
            drop(dir.space().move_to_trash(|_| dir.files().remove(&path)));
        }
    }
}
