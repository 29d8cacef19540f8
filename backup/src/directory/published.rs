//! Reads the published state of a backup directory, without changing it.
//!
//! A run publishes by renaming a manifest into its staging directory. That manifest is in effect
//! from then on, although some of its files may not have moved to the top level yet.

use std::{
    fs::File,
    io::{
        Read, {self},
    },
    path::{Path, PathBuf},
};

use dulse_shared::id::VolumeId;

use super::{
    files::at,
    history::History,
    manifest::Manifest,
    names::{
        CATALOG, MANIFEST, MANIFEST_COPY, PRUNING, STAGED_MANIFEST_WITH_HISTORY, STAGING,
        forgotten_marker,
    },
};

/// The maximum size of a manifest, in which each volume takes about a kilobyte.
const MAX_MANIFEST_BYTES: u64 = 1 << 30;
/// The maximum number of times that a reader starts over because a run has published meanwhile.
const MAX_ATTEMPTS: usize = 20;

#[derive(Debug)]
pub(crate) struct PublishedState {
    pub(crate) manifest: Manifest,
    /// The directory's generations, without the forgotten ones. A directory that keeps one
    /// generation has only number 1.
    pub(crate) history: History,
    pub(crate) forgotten: Vec<u64>,
    /// The staging directory, if it still has published files that have not moved to the top level.
    pub(crate) staging: Option<PathBuf>,
}

impl PublishedState {
    /// Reads the directory's published state. Fails with `NotFound` if no run has finished.
    pub(crate) fn read(dir: &Path) -> io::Result<Self> {
        for staging in [dir.join(STAGING), dir.join(PRUNING)] {
            if let Some((_, manifest)) = read_staged(&staging, dir)? {
                return Self::new(dir, manifest, Some(staging));
            }
        }
        let manifest = read_manifest(dir)?;
        Self::new(dir, manifest, None)
    }

    fn new(dir: &Path, manifest: Manifest, staging: Option<PathBuf>) -> io::Result<Self> {
        let mut history = manifest.history.clone().unwrap_or_else(|| manifest.single_history());
        let mut forgotten = Vec::new();
        for generation in history.older() {
            let marker = forgotten_marker(dir, generation.number);
            if marker.try_exists().map_err(at(&marker))? {
                forgotten.push(generation.number);
            }
        }
        history.remove(&forgotten);
        Ok(Self { manifest, history, forgotten, staging })
    }

    /// The generation that created the latest generation's copy of a volume.
    pub(crate) fn generation_of_copy(&self, id: VolumeId) -> Option<u64> {
        let [dat, ..] = self.manifest.volume(id)?.file_names();
        self.history.created.get(&dat).copied()
    }

    /// Runs `read` on one published state. If a run publishes or moves files meanwhile, `read` starts over, so a
    /// reader needs no lock.
    pub(crate) fn with<T>(dir: &Path, read: impl Fn(&Self) -> io::Result<T>) -> io::Result<T> {
        let mut before = Self::read(dir)?;
        for _ in 0..MAX_ATTEMPTS {
            let result = read(&before);
            let after = Self::read(dir)?;
            let is_unchanged = after.manifest == before.manifest
                && after.history == before.history
                && after.staging == before.staging;
            if is_unchanged {
                return result;
            }
            before = after;
        }
        Err(at(dir)(io::Error::other(
            "the backup changed each time that its files were opened: stop its mirror, and try again",
        )))
    }
}

/// Reads the manifest in a staging directory of the backup `dir`, and returns it with its file
/// name. `None` if nothing is published there.
pub(crate) fn read_staged(
    staging: &Path,
    dir: &Path,
) -> io::Result<Option<(&'static str, Manifest)>> {
    for name in [STAGED_MANIFEST_WITH_HISTORY, MANIFEST] {
        match read_manifest_file(&staging.join(name), dir) {
            Ok(manifest) => return Ok(Some((name, manifest))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Reads the manifest at the top level of a backup directory.
pub(crate) fn read_manifest(dir: &Path) -> io::Result<Manifest> {
    read_top_manifest(dir).map_err(|error| {
        if read_manifest_file(&dir.join(MANIFEST_COPY), dir).is_err() {
            return error;
        }
        let cause = if error.kind() == io::ErrorKind::NotFound {
            format!("{} is missing", dir.join(MANIFEST).display())
        } else {
            error.to_string()
        };
        io::Error::new(
            error.kind(),
            format!("{cause}; copy {MANIFEST_COPY} over it, which is intact"),
        )
    })
}

fn read_top_manifest(dir: &Path) -> io::Result<Manifest> {
    let path = dir.join(MANIFEST);
    if !path.try_exists()? {
        let mut message =
            format!("{} holds no finished backup: {MANIFEST} is missing", dir.display());
        if dir.join(CATALOG).exists() {
            message += " (copy it from the original; without it, a server can start on a copy of the volume \
                            files alone, and `dulse s3 rebuild` recovers the objects)";
        } else if !dir.join(STAGING).exists() {
            message += "; check the path, and that its disk is mounted";
        }
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    read_manifest_file(&path, dir)
}

pub(crate) fn read_manifest_file(path: &Path, dir: &Path) -> io::Result<Manifest> {
    let mut text = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(MAX_MANIFEST_BYTES).read_to_end(&mut text));
    read.and_then(|_| Manifest::decode(&text, dir)).map_err(at(path))
}
