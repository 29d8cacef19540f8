//! Lists a directory's generations, and forgets some of them.

use std::{collections::BTreeMap, fs, io, path::Path};

use serde::Serialize;

use super::{
    BackupDir,
    damage::Damage,
    older_files::{delete_unused, lacking_shared_file, mark_forgotten, vanished},
    preparation::refuse_replaced_manifest,
    published::PublishedState,
    retention::{GenerationInfo, Retention},
    selection::At,
};

/// The generations of a directory. `dulse backup generations --json` prints it.
#[derive(Debug, Serialize)]
pub struct Listing {
    /// The directory's retention rules. `None` if it keeps only one generation.
    pub retention: Option<Retention>,
    /// The generations, oldest first.
    pub generations: Vec<ListedGeneration>,
    /// The size of all files that the latest generation does not use.
    pub older_bytes: u64,
}

#[derive(Debug, Serialize)]
pub struct ListedGeneration {
    #[serde(flatten)]
    pub info: GenerationInfo,
    /// The size of the files that no other generation uses.
    pub exclusive_bytes: u64,
}

impl Listing {
    /// Lists the generations of a directory, without locking or changing it.
    pub fn read(dir: &Path) -> io::Result<Self> {
        PublishedState::with(dir, |published| Self::of(dir, published))
    }

    fn of(dir: &Path, published: &PublishedState) -> io::Result<Self> {
        let history = &published.history;
        let mut damage = Damage::load(dir)?.applied_to(published);
        if published.staging.is_none() {
            damage.generations.extend(vanished(dir, history));
            damage.generations.extend(lacking_shared_file(dir, history));
        }
        let mut exclusive = BTreeMap::<u64, u64>::new();
        let mut older_bytes = 0;
        for file in &history.retired {
            let bytes = fs::metadata(file.path(dir)).map_or(0, |found| found.len());
            older_bytes += bytes;
            let mut users = history.older().iter().filter(|it| file.is_used_by(it.number));
            if let (Some(only), None) = (users.next(), users.next()) {
                *exclusive.entry(only.number).or_default() += bytes;
            }
        }
        let previous = history.older().last().map_or(0, |generation| generation.number);
        for (name, entry) in published.manifest.stored_files() {
            if history.created.get(&name).is_some_and(|created| *created > previous) {
                *exclusive.entry(history.latest()).or_default() += entry.bytes;
            }
        }
        let listed = |info: &GenerationInfo| ListedGeneration {
            info: *info,
            exclusive_bytes: exclusive.get(&info.number).copied().unwrap_or(0),
        };
        Ok(Self {
            retention: published.manifest.history.as_ref().map(|history| history.retention),
            generations: history.with_damaged(&damage.generations).iter().map(listed).collect(),
            older_bytes,
        })
    }
}

/// Deletes the older generations with these numbers. Deletes nothing if a number is unknown or is
/// the latest. Works on a full disk.
pub fn forget_generations(path: &Path, numbers: &[u64]) -> io::Result<()> {
    refuse_replaced_manifest(path)?;
    let _lock = BackupDir::open(path)?;
    let PublishedState { mut history, mut forgotten, .. } = PublishedState::read(path)?;
    // Repeating an interrupted command finishes it.
    let new: Vec<u64> = numbers.iter().copied().filter(|it| !forgotten.contains(it)).collect();
    for number in &new {
        At::Number(*number).select(path, &history.generations)?;
        if *number == history.latest() {
            return Err(io::Error::other(format!(
                "generation {number} is the latest, which cannot be forgotten: nothing was deleted"
            )));
        }
    }
    new.iter().try_for_each(|number| mark_forgotten(path, *number))?;
    history.remove(&new);
    forgotten.extend(new);
    delete_unused(path, &history, &forgotten)
}
