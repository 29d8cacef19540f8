//! One generation of a backup, open for reading.
//!
//! Opening takes no lock and changes nothing. It opens all of the generation's files at once, so that a run may
//! replace or expire them meanwhile.

mod catalog;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::disk::DiskFailure;

use super::{
    backup_file::{BackupFile, OpenFile},
    damage::Damage,
    entry::{FileEntry, VolumeEntry},
    files::at,
    history::RetiredFile,
    manifest::{Decisions, Manifest},
    names::{SERVER_IDENTITY, SIDECAR, older_manifest},
    older_files::is_pending,
    published::{PublishedState, read_manifest_file},
    retention::{GenerationInfo, GenerationState},
    selection::At,
};

/// An open file, or why it could not be opened.
pub(crate) type Opened = Result<Arc<OpenFile>, Arc<io::Error>>;

/// The state of the cluster that one backup run has published, with its files open for reading. All
/// methods block.
#[derive(Debug)]
pub struct Generation {
    pub number: u64,
    pub state: GenerationState,
    pub manifest: Manifest,
    pub decisions: Decisions,
    /// How many other generations the directory has.
    pub others: usize,
    ended_ms: Option<u64>,
    dir: PathBuf,
    is_latest: bool,
    files: BTreeMap<String, Opened>,
}

/// Whether a server was ever started on a backup directory, and so may have changed its volumes.
pub fn is_served(dir: &Path) -> bool {
    dir.join(SERVER_IDENTITY).exists()
}

impl Generation {
    /// Opens a generation, by default the latest. A file that is missing is reported when it is needed.
    pub fn open(dir: &Path, at: Option<At>) -> io::Result<Self> {
        PublishedState::with(dir, |published| {
            let history = &published.history;
            // An unreadable damage note must not prevent reading the data.
            let damage = Damage::load(dir).unwrap_or_default().applied_to(published);
            let generations = history.with_damaged(&damage.generations);
            let info = at.unwrap_or(At::Number(history.latest())).select(dir, &generations)?;
            let mut generation = Self::without_files(dir, published, info)?;
            let locator = FileLocator::new(dir, published);
            for (name, _) in generation.manifest.stored_files() {
                let opened = locator.open(&name, info.number)?.map(Arc::new);
                generation.insert_file(name, opened);
            }
            Ok(generation)
        })
    }

    pub(crate) fn without_files(
        dir: &Path,
        published: &PublishedState,
        info: GenerationInfo,
    ) -> io::Result<Self> {
        let is_latest = info.number == published.history.latest();
        let manifest =
            if is_latest { published.manifest.clone() } else { read_older_manifest(dir, info)? };
        Ok(Self {
            number: info.number,
            state: info.state,
            decisions: manifest.decisions.clone().unwrap_or_default(),
            manifest,
            others: published.history.older().len(),
            ended_ms: info.ended_ms,
            dir: dir.to_owned(),
            is_latest,
            files: BTreeMap::new(),
        })
    }

    pub(crate) fn insert_file(&mut self, name: String, file: Opened) {
        self.files.insert(name, file);
    }

    /// The generation's number, times and state.
    pub fn info(&self) -> GenerationInfo {
        GenerationInfo {
            number: self.number,
            started_ms: self.manifest.started_ms,
            ended_ms: self.ended_ms,
            state: self.state,
        }
    }

    /// The backup directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The name and fingerprint of each master key version with which this generation's S3 data is
    /// encrypted.
    pub fn master_keys(&self) -> impl Iterator<Item = (&str, &str)> {
        self.manifest.master_keys.iter().map(|key| (&*key.name, &*key.fingerprint))
    }

    /// Returns a volume's `.dat`, `.idx` and `.vif` files. Their lengths are checked, but not their
    /// checksums.
    pub fn volume_files(&self, volume: &VolumeEntry) -> io::Result<[BackupFile; 3]> {
        let [dat, idx, vif] = volume.file_names();
        let open = |name: &str, entry| self.volume_file(volume, name, entry);
        Ok([
            open(&dat, volume.files[0])?,
            open(&idx, volume.files[1])?,
            open(&vif, volume.files[2])?,
        ])
    }

    pub(crate) fn volume_file(
        &self,
        volume: &VolumeEntry,
        name: &str,
        entry: FileEntry,
    ) -> io::Result<BackupFile> {
        let [dat, ..] = volume.paths(&self.dir);
        // Runs append only to volumes that have a cursor. Any other growth means that a server has
        // written to the file.
        let may_have_grown = !self.is_latest
            || (self.manifest.cursors.contains_key(&volume.id)
                && !dat.with_extension(SIDECAR).try_exists()?);
        let file = self.file(name)?;
        if may_have_grown {
            BackupFile::prefix(file, entry)
        } else {
            BackupFile::whole(file, entry)
        }
    }

    /// Returns what is left of a volume's three files, whatever their checksums. Each ends at its
    /// recorded length, or earlier if it was truncated.
    pub fn remaining_files(&self, volume: &VolumeEntry) -> [io::Result<BackupFile>; 3] {
        let names = volume.file_names();
        [0, 1, 2].map(|number| {
            self.file(&names[number]).map(|file| BackupFile::remainder(file, volume.files[number]))
        })
    }

    pub(crate) fn file(&self, name: &str) -> io::Result<Arc<OpenFile>> {
        match self.files.get(name) {
            Some(opened) => clone_opened(opened),
            None => Err(io::Error::other(format!("generation {} has no file {name}", self.number))),
        }
    }
}

pub(crate) fn clone_opened(opened: &Opened) -> io::Result<Arc<OpenFile>> {
    opened.clone().map_err(|error| io::Error::new(error.kind(), error))
}

pub(crate) fn read_older_manifest(dir: &Path, info: GenerationInfo) -> io::Result<Manifest> {
    let path = older_manifest(dir, info.number);
    let manifest = read_manifest_file(&path, dir)?;
    if manifest.started_ms != info.started_ms {
        return Err(at(&path)(io::Error::other("the file belongs to another backup")));
    }
    Ok(manifest)
}

/// Finds a generation's files, even while a run is moving them.
pub(crate) struct FileLocator<'a> {
    dir: &'a Path,
    published: &'a PublishedState,
    retired: BTreeMap<&'a str, Vec<&'a RetiredFile>>,
}

impl<'a> FileLocator<'a> {
    pub(crate) fn new(dir: &'a Path, published: &'a PublishedState) -> Self {
        let mut retired = BTreeMap::<_, Vec<_>>::new();
        for file in &published.history.retired {
            retired.entry(&*file.name).or_default().push(file);
        }
        Self { dir, published, retired }
    }

    /// The retired file that `generation` uses under this name. `None` if that generation shares
    /// the file with the latest one.
    pub(crate) fn retired(&self, name: &str, generation: u64) -> Option<&'a RetiredFile> {
        self.retired.get(name)?.iter().copied().find(|file| file.is_used_by(generation))
    }

    /// Opens a generation's file. The inner error concerns only this file. The outer error ends the
    /// whole operation, as when the process is out of descriptors.
    pub(crate) fn open(
        &self,
        name: &str,
        generation: u64,
    ) -> io::Result<Result<OpenFile, Arc<io::Error>>> {
        let top = self.dir.join(name);
        let (before_move, path) = match (self.retired(name, generation), &self.published.staging) {
            (None, None) => (None, top),
            (None, Some(staging)) => {
                let staged = staging.join(name);
                match try_open(&staged)? {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => (None, top),
                    opened => (Some(opened), top),
                }
            }
            (Some(retired), Some(staging))
                if retired.last + 1 == self.published.history.latest() =>
            {
                // While its replacement is still staged, the top level has either the file that is
                // being retired or no file.
                let opened = try_open(&top)?.ok();
                let is_retiring = is_pending(staging, name)?;
                (opened.filter(|_| is_retiring).map(Ok), retired.path(self.dir))
            }
            (Some(retired), _) => (None, retired.path(self.dir)),
        };
        before_move.map_or_else(|| try_open(&path), Ok)
    }
}

fn try_open(path: &Path) -> io::Result<Result<OpenFile, Arc<io::Error>>> {
    match OpenFile::open(path) {
        Err(error) if DiskFailure::TooManyOpenFiles.caused(&error) => {
            Err(io::Error::other(format!(
                "cannot open {}: {error}; reading a backup takes three descriptors for each copy of a \
                 volume, so raise the hard limit of open files (ulimit -Hn)",
                path.display()
            )))
        }
        opened => Ok(opened.map_err(|error| Arc::new(at(path)(error)))),
    }
}
