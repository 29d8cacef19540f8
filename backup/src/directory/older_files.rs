//! Changes to `backup.generations/`, which has the files of all generations but the latest. The caller holds the
//! directory's lock.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use dulse_shared::disk::{
    replace_file, {self},
};

use super::{
    files::{at, remove},
    history::History,
    names::{GENERATIONS, REMOVAL, forgotten_marker, is_generation_entry, older_manifest},
    published::PublishedState,
};

/// The maximum number of files that an error about failed deletions names.
const MAX_NAMED: usize = 20;

/// Does the steps that need disk space before a run publishes `next`: saves the previous
/// generation's manifest, and creates the directories for its retired files.
pub(crate) fn prepare(dir: &Path, previous: &PublishedState, next: &History) -> io::Result<()> {
    let number = previous.history.latest();
    if next.older().last().is_none_or(|generation| generation.number != number) {
        // Older generations may still use files that this run replaces.
        return create_retired_dirs(dir, next);
    }
    let path = older_manifest(dir, number);
    let text = previous.manifest.for_older_generation().encode()?;
    disk::create_dir(&dir.join(GENERATIONS)).map_err(at(dir))?;
    replace_file(&path, text.as_bytes()).map_err(at(&path))?;
    create_retired_dirs(dir, next)
}

fn create_retired_dirs(dir: &Path, history: &History) -> io::Result<()> {
    retired_dirs(dir, history).iter().try_for_each(|path| disk::create_dir(path).map_err(at(path)))
}

fn retired_dirs(dir: &Path, history: &History) -> BTreeSet<PathBuf> {
    history.newly_retired().map(|file| file.dir(dir)).collect()
}

/// Whether a published run has yet to replace or remove the top level's file of this name.
pub(crate) fn is_pending(staging: &Path, name: &str) -> io::Result<bool> {
    let staged = staging.join(name);
    Ok(staged.try_exists()? || staged.with_added_extension(REMOVAL).try_exists()?)
}

/// Moves the files that a published run replaces out of the top level. It can be repeated after a crash.
pub(crate) fn retire(dir: &Path, staging: &Path, history: &History) -> io::Result<()> {
    // A copy of the backup may have left out the empty directories.
    create_retired_dirs(dir, history)?;
    for file in history.newly_retired() {
        let from = dir.join(&file.name);
        let to = file.path(dir);
        if is_pending(staging, &file.name)? && from.try_exists()? && !to.try_exists()? {
            fs::rename(&from, to).map_err(at(&from))?;
        }
    }
    retired_dirs(dir, history).iter().try_for_each(|path| disk::fsync_dir(path))?;
    disk::fsync_dir(dir)
}

/// Marks an older generation as forgotten. A rename needs no free space, unlike a new `backup.json`.
pub(crate) fn mark_forgotten(dir: &Path, generation: u64) -> io::Result<()> {
    let marker = forgotten_marker(dir, generation);
    disk::create_dir(disk::parent(&marker))?;
    match fs::rename(older_manifest(dir, generation), &marker) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::File::create(&marker).map(drop)
        }
        renamed => renamed,
    }
    .map_err(at(&marker))?;
    disk::fsync_dir(disk::parent(&marker))
}

/// The older generations whose manifest, or one of whose retired files, no longer exists. Every
/// published run must already have been promoted.
pub(crate) fn vanished(dir: &Path, history: &History) -> BTreeSet<u64> {
    let is_gone = |path: PathBuf| matches!(path.try_exists(), Ok(false));
    let gone = history.retired.iter().filter(|file| is_gone(file.path(dir)));
    let ranges: BTreeSet<(u64, u64)> = gone.map(|file| (file.first, file.last)).collect();
    let has_vanished = |number: &u64| {
        ranges.iter().any(|(first, last)| (first..=last).contains(&number))
            || is_gone(older_manifest(dir, *number))
    };
    history.older().iter().map(|generation| generation.number).filter(has_vanished).collect()
}

/// The generations that use a file of the latest one that no longer exists. Every published run must
/// already have been promoted.
pub(crate) fn lacking_shared_file(dir: &Path, history: &History) -> impl Iterator<Item = u64> {
    let is_gone = |name: &str| matches!(dir.join(name).try_exists(), Ok(false));
    let gone = history.created.iter().filter(|(name, _)| is_gone(name));
    let first = gone.map(|(_, created)| *created).min().unwrap_or(u64::MAX);
    history.generations.iter().map(|it| it.number).filter(move |number| *number >= first)
}

/// Deletes the older manifests and retired directories that no listed generation uses. Every
/// published run must already have been promoted.
///
/// A file that cannot be deleted does not keep the others, and the error names it.
pub(crate) fn delete_unused(dir: &Path, history: &History, forgotten: &[u64]) -> io::Result<()> {
    let generations = dir.join(GENERATIONS);
    let entries = match fs::read_dir(&generations) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let mut used: BTreeSet<PathBuf> = history.retired.iter().map(|file| file.dir(dir)).collect();
    used.extend(history.older().iter().map(|generation| older_manifest(dir, generation.number)));
    used.extend(forgotten.iter().map(|generation| forgotten_marker(dir, *generation)));
    let mut failures = Vec::new();
    for entry in entries.map_err(at(&generations))? {
        let is_ours = entry.file_name().to_str().is_some_and(is_generation_entry);
        if is_ours && !used.contains(&entry.path()) {
            failures.extend(remove_with_files(&entry.path()));
        }
    }
    if failures.is_empty() {
        return Ok(());
    }
    let named: Vec<String> = failures.iter().take(MAX_NAMED).map(io::Error::to_string).collect();
    let more = if failures.len() > MAX_NAMED { "; ..." } else { "" };
    Err(io::Error::other(format!(
        "cannot delete files that no generation uses: {}{more}. On a share, end any command that \
         still reads them, such as `dulse backup serve`. The next run tries again",
        named.join("; ")
    )))
}

/// Removes a file, or a directory with its files. Returns an error for each file that stays.
fn remove_with_files(path: &Path) -> Vec<io::Error> {
    let files = fs::read_dir(path).into_iter().flatten().flatten();
    let mut failures: Vec<_> = files.filter_map(|file| remove(&file.path()).err()).collect();
    if failures.is_empty() {
        failures.extend(remove(path).err());
    }
    failures
}

/// Whether a directory has files of generations that only a manifest with a history can list. An interrupted first
/// run with a history leaves no more than the manifest of generation 1 and an empty directory.
pub(crate) fn has_older_generations(dir: &Path) -> io::Result<bool> {
    let entries = match fs::read_dir(dir.join(GENERATIONS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let is_older = match entry.file_name().to_str() {
            Some("1.json" | "1.json.tmp") | None => false,
            Some("1-1") => fs::read_dir(entry.path())?.next().is_some(),
            Some(name) => is_generation_entry(name),
        };
        if is_older {
            return Ok(true);
        }
    }
    Ok(false)
}
