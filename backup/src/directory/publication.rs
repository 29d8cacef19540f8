//! The end of a run: completes the staging directory, adds the generation to the history, and publishes it.

use std::{collections::BTreeSet, fs, io, path::PathBuf};

use dulse_shared::{disk::replace_file, eprintln};

use super::{
    BackupDir, Manifest,
    files::remove,
    history::History,
    names::{REMOVAL, VERSION_GUARD},
    older_files,
    preparation::layers_in,
    published::PublishedState,
    retention::{Deferral, GenerationState, Retention},
};

const GUARD_TEXT: &[u8] = b"This backup needs a version of dulse that restores its S3 catalog.\n";

/// The outcome of a run in a directory that keeps generations: which were added, kept and expired.
#[derive(Clone, Debug)]
pub struct RetentionOutcome {
    /// The number of the new generation.
    pub number: u64,
    pub retention: Retention,
    /// The generations that the directory has now.
    pub kept: Vec<u64>,
    pub expired: Vec<u64>,
    /// Earlier rules that still apply, and the generations that stay only because of them.
    pub deferred: Option<(Deferral, Vec<u64>)>,
    /// The kept generations of which a file no longer exists.
    pub vanished: BTreeSet<u64>,
    /// The other kept generations that are known to be damaged.
    pub damaged: Vec<u64>,
}

pub(crate) struct Publication<'a> {
    pub(crate) dir: &'a BackupDir,
    pub(crate) previous: Option<&'a PublishedState>,
    pub(crate) manifest: &'a mut Manifest,
    /// The files of the new backup, staged or published.
    pub(crate) needed: BTreeSet<PathBuf>,
}

impl Publication<'_> {
    /// Replaces the previous backup.
    pub(crate) fn replace(self) -> io::Result<()> {
        self.complete_staging()?;
        self.dir.publish(self.manifest)
    }

    /// Adds a generation to the previous `history`, and then deletes what has expired.
    pub(crate) fn add_to(
        self,
        mut history: History,
        state: GenerationState,
        damaged: &BTreeSet<u64>,
    ) -> io::Result<RetentionOutcome> {
        self.complete_staging()?;
        let path = self.dir.path();
        let staging = self.dir.staging();
        let files = self.manifest.stored_files().into_iter().map(|(name, _)| {
            let is_new = self.needed.contains(&staging.join(&name));
            (name, is_new)
        });
        let expired =
            history.add(self.manifest.started_ms, self.manifest.ended_ms, state, files, damaged);
        if let Some(previous) = self.previous {
            self.remove_tails_of_retiring(previous, &history)?;
            older_files::prepare(path, previous, &history)?;
        }
        self.manifest.history = Some(history.clone());
        self.dir.publish(self.manifest)?;
        if let Err(error) = older_files::delete_unused(path, &history, &[]) {
            eprintln!("warning: {error}");
        }
        let deferred = history.deferral.map(|deferral| (deferral, history.deferred(damaged)));
        let History { retention, generations, .. } = &history;
        let kept: Vec<u64> = generations.iter().map(|generation| generation.number).collect();
        let vanished = older_files::vanished(path, &history);
        Ok(RetentionOutcome {
            number: history.latest(),
            retention: *retention,
            damaged: damaged
                .difference(&vanished)
                .copied()
                .filter(|it| kept.contains(it))
                .collect(),
            kept,
            expired,
            deferred: deferred.filter(|(_, generations)| !generations.is_empty()),
            vanished,
        })
    }

    /// Truncates the volume files that are about to be retired to their published lengths. A run
    /// may append to a copy and then replace it, and no generation uses those appended records.
    fn remove_tails_of_retiring(
        &self,
        previous: &PublishedState,
        history: &History,
    ) -> io::Result<()> {
        let retiring: BTreeSet<&str> = history.newly_retired().map(|file| &*file.name).collect();
        for volume in &previous.manifest.volumes {
            let [dat, ..] = volume.file_names();
            if retiring.contains(&*dat) && previous.manifest.cursors.contains_key(&volume.id) {
                volume.truncate(self.dir.path())?;
            }
        }
        Ok(())
    }

    /// Makes the staging directory contain exactly the files that the new backup adds or replaces,
    /// and a marker for each file that it removes.
    fn complete_staging(&self) -> io::Result<()> {
        let staging = self.dir.staging();
        for file in fs::read_dir(&staging)?.collect::<io::Result<Vec<_>>>()? {
            if !self.needed.contains(&file.path()) {
                remove(&file.path())?;
            }
        }
        for name in layers_in(self.dir.path())? {
            if !self.needed.contains(&self.dir.path().join(&name))
                && !self.needed.contains(&staging.join(&name))
            {
                fs::File::create(staging.join(name).with_added_extension(REMOVAL))?;
            }
        }
        for old in self.previous.iter().flat_map(|previous| &previous.manifest.volumes) {
            if self.manifest.volume(old.id).is_none_or(|new| new.collection != old.collection) {
                for path in old.paths(&staging) {
                    fs::File::create(path.with_added_extension(REMOVAL))?;
                }
            }
        }
        if self.manifest.catalog.is_some_and(|catalog| catalog.references > 0) {
            replace_file(&staging.join(VERSION_GUARD), GUARD_TEXT)?;
        }
        Ok(())
    }
}
