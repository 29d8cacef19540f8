//! What this user's last run into a backup directory has left in the user's state directory. All
//! I/O here is blocking.
//!
//! A directory that was deleted looks like a new one, so only a record outside it can tell that its
//! history has vanished. The record also tells verification which entry of the status the directory
//! has. A copy of the directory has no record, so its damage is never blamed on the original.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use dulse_cli_roles::roles::backup_record_path;
use dulse_shared::{
    disk::{create_dir, parent, replace_file},
    wire::status::DestinationKind,
};
use serde::{Deserialize, Serialize};

/// Which record in the cluster's status shows a backup's or mirror's runs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StatusRecord {
    /// The runs have their own record with this name, which the first run creates.
    Named(String),
    /// The runs use the record that all unnamed runs share. It shows corruption, but no other
    /// failure.
    Shared,
    /// The run updates the shared record, and the record with this name if one exists. This is for
    /// `--once` beside a mirror that runs as a service, and for a directory that has had a name.
    SharedAndExisting(String),
}

impl StatusRecord {
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Self::Named(name) | Self::SharedAndExisting(name) => Some(name),
            Self::Shared => None,
        }
    }
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunRecord {
    /// The id of the cluster that was backed up.
    pub(super) cluster: String,
    pub(super) kind: DestinationKind,
    pub(super) status: StatusRecord,
    pub(super) keeps_generations: bool,
    /// Whether a run has found the directory empty, although it had kept generations. The operator
    /// clears this by deleting the record.
    pub(super) has_vanished: bool,
}

impl RunRecord {
    /// Reads the record of a backup directory. `None` if it is missing or corrupt.
    pub(super) fn of(dir: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(backup_record_path(dir)?).ok()?).ok()
    }

    /// Replaces the record of a backup directory by this one, of a run that has published. Returns
    /// the record's path if the directory's history has vanished, now or earlier.
    pub(super) fn save(mut self, dir: &Path, is_first_run: bool) -> io::Result<Option<PathBuf>> {
        let Some(path) = backup_record_path(dir) else { return Ok(None) };
        let previous = Self::of(dir).filter(|previous| previous.cluster == self.cluster);
        self.has_vanished = previous
            .as_ref()
            .is_some_and(|it| it.has_vanished || (it.keeps_generations && is_first_run));
        // One run without a name must not hide later damage from the directory's named record. That
        // record may have been forgotten since, so the shared one is told too.
        if self.status == StatusRecord::Shared
            && let Some(previous) = &previous
            && let Some(name) = previous.status.name()
        {
            self.kind = previous.kind;
            self.status = StatusRecord::SharedAndExisting(name.to_owned());
        }
        if previous.as_ref() != Some(&self) {
            create_dir(parent(&path))?;
            replace_file(&path, &serde_json::to_vec_pretty(&self)?)?;
        }
        Ok(self.has_vanished.then_some(path))
    }
}
