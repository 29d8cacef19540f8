//! The step of a compaction that keeps deleted files: it saves them, or leaves a gap, or postpones the
//! compaction.

use std::path::PathBuf;

use super::error::CompactionError;
use crate::engine::{
    deleted::{SaveError, check_space, leave_gap, save},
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

    /// Saves the ended versions before the offset `end`. The live ones must have been copied, because
    /// a version that ends during that copy may be dropped too.
    pub(super) fn keep(
        &mut self,
        end: u64,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<(), CompactionError> {
        match self.obstacle.take().map_or_else(|| save(self.volume, end, pace), Err) {
            Ok(saved_file) => self.saved_file = saved_file,
            Err(SaveError::Stopped) => return Err(CompactionError::Stopped),
            Err(error) if self.saving == Saving::Required => {
                return Err(CompactionError::Postponed(error.to_string()));
            }
            Err(error) => leave_gap(self.volume, &error)?,
        }
        Ok(())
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
