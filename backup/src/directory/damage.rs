//! The damage note, `backup.damage.json`, in which verification tells the next run what to copy
//! again. Any other command that finds the catalog damaged adds that to it.
//!
//! The note also lists the damaged generations. Each verification replaces it, so a false alarm
//! does not persist.

use std::{
    collections::BTreeSet,
    fs::{
        Permissions, {self},
    },
    io,
    ops::RangeInclusive,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use dulse_shared::{disk::replace_file, eprintln, id::VolumeId};
use serde::{Deserialize, Serialize};

use super::{
    files::{at, remove},
    names::CATALOG,
    published::PublishedState,
};

const NOTE: &str = "backup.damage.json";
/// The file mode of the damage note, which holds no secret. The next run may belong to another
/// user.
const READABLE_BY_ALL: u32 = 0o644;

/// What verification has found damaged in a directory.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Damage {
    /// The generation that was the latest at the time of verification.
    pub(crate) latest: u64,
    /// The damaged volumes in the generation `latest`.
    pub(crate) volumes: BTreeSet<VolumeId>,
    /// Whether a catalog or reference file (`.jsonl`) of the generation `latest` is damaged.
    pub(crate) catalog: bool,
    /// The generations that cannot be restored in full.
    pub(crate) generations: BTreeSet<u64>,
}

impl Damage {
    /// Records that a volume of the latest generation is damaged.
    pub fn add_volume(&mut self, id: VolumeId) {
        self.volumes.insert(id);
        self.generations.insert(self.latest);
    }

    /// The generations that cannot be restored in full, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = u64> {
        self.generations.iter().copied()
    }

    /// The damaged generations other than the latest.
    pub fn older_generations(&self) -> impl Iterator<Item = u64> {
        self.generations.range(..self.latest).copied()
    }

    /// Whether the next run has something to copy again.
    pub fn needs_repair(&self) -> bool {
        self.catalog || !self.volumes.is_empty()
    }

    /// Replaces the directory's note, or removes it if nothing is damaged.
    pub fn save(&self, dir: &Path) -> io::Result<()> {
        let path = dir.join(NOTE);
        if !self.needs_repair() && self.generations.is_empty() {
            // A read-only file system refuses to remove even a file that does not exist.
            return if path.try_exists()? { remove(&path) } else { Ok(()) };
        }
        replace_file(&path, &serde_json::to_vec_pretty(self)?).map_err(|error| {
            drop(remove(&path.with_added_extension("tmp")));
            at(&path)(error)
        })?;
        // Some file systems have no permissions.
        drop(fs::set_permissions(&path, Permissions::from_mode(READABLE_BY_ALL)));
        Ok(())
    }

    /// Adds to the directory's note that a catalog file of the generations `users` is damaged.
    pub(crate) fn note_catalog(
        dir: &Path,
        published: &PublishedState,
        users: &RangeInclusive<u64>,
    ) -> io::Result<()> {
        let mut damage = Self::load(dir)?.applied_to(published);
        let listed = published.history.generations.iter().map(|generation| generation.number);
        damage.generations.extend(listed.filter(|number| users.contains(number)));
        damage.catalog |= users.contains(&damage.latest);
        damage.save(dir)
    }

    pub(crate) fn describe(&self) -> Option<String> {
        let first = self.volumes.first();
        let parts = match (first, self.volumes.len(), self.catalog) {
            (None, _, false) => return None,
            (None, _, true) => "the S3 catalog".to_owned(),
            (Some(id), 1, false) => format!("volume {id}"),
            (Some(id), _, _) => format!("several files, such as those of volume {id}"),
        };
        Some(format!("verification has found damage in {parts}"))
    }

    /// Replaces this note on disk with `remaining`, the damage that a run has not repaired. If
    /// verification has written a newer note meanwhile, that note stays.
    pub(crate) fn replace_after_run(&self, dir: &Path, remaining: &Self) {
        let replaced = Self::load(dir)
            .and_then(|note| if note == *self { remaining.save(dir) } else { Ok(()) });
        if let Err(error) = replaced {
            eprintln!("note: the next run may copy the damaged files once more: {error}");
        }
    }

    /// Reads the directory's damage note. Returns an empty note if the file does not exist.
    pub(crate) fn load(dir: &Path) -> io::Result<Self> {
        let path = dir.join(NOTE);
        let loaded = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.and_then(|text| Ok(serde_json::from_slice(&text)?)),
        };
        loaded.map_err(|error| {
            io::Error::other(format!(
                "cannot read {}: {error}; run `dulse backup verify` again",
                path.display()
            ))
        })
    }

    /// Translates the note to the generations that are published now. Runs may have finished since the verification began.
    pub(crate) fn applied_to(mut self, published: &PublishedState) -> Self {
        let history = &published.history;
        let verified = self.latest;
        let was_verified = |created: u64| created <= verified;
        self.volumes.retain(|id| published.generation_of_copy(*id).is_some_and(was_verified));
        self.catalog &= history.created.get(CATALOG).copied().is_some_and(was_verified);
        if self.needs_repair() {
            let later = history.generations.iter().map(|it| it.number).filter(|it| *it > verified);
            self.generations.extend(later);
        }
        self.latest = history.latest();
        self
    }
}
