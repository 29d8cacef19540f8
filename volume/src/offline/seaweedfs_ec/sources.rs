//! Finds the files of each erasure-coded volume in the directories of several servers.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use dulse_shared_codec::MAX_SHARDS;

use crate::{
    disk::{Disk, VolumeName},
    offline::directory::OfflineError,
};

/// The files of one volume, from all directories.
#[derive(Debug)]
pub struct EcVolume {
    pub name: VolumeName,
    /// The number and path of each shard file, sorted by number. A number may occur in several
    /// directories.
    pub(super) shards: Vec<(usize, PathBuf)>,
    pub(super) indexes: Vec<PathBuf>,
    pub(super) journals: Vec<PathBuf>,
    pub(super) infos: Vec<PathBuf>,
    pub(super) checksums: Vec<PathBuf>,
    /// The ordinary `.dat` files with the same volume name.
    pub(super) dats: Vec<PathBuf>,
}

impl EcVolume {
    fn new(name: VolumeName) -> Self {
        let none = Vec::new;
        Self {
            name,
            shards: Vec::new(),
            indexes: none(),
            journals: none(),
            infos: none(),
            checksums: none(),
            dats: none(),
        }
    }

    fn add(&mut self, suffix: &str, path: PathBuf) {
        match suffix {
            "ecx" => self.indexes.push(path),
            "ecj" => self.journals.push(path),
            "vif" => self.infos.push(path),
            "ecsum" => self.checksums.push(path),
            "dat" => self.dats.push(path),
            _ => self.shards.extend(shard_number(suffix).map(|number| (number, path))),
        }
    }
}

fn shard_number(suffix: &str) -> Option<usize> {
    let digits = suffix.strip_prefix("ec")?;
    let number = digits.parse().ok().filter(|number| *number < MAX_SHARDS)?;
    (format!("{number:02}") == digits).then_some(number)
}

/// The volumes that have a shard or an `.ecx` file in `dirs`, by id.
pub fn find_volumes(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Vec<EcVolume>, OfflineError> {
    let mut seen = BTreeSet::new();
    let mut volumes = BTreeMap::new();
    for dir in dirs {
        if !seen.insert(disk.resolve(dir).map_err(OfflineError::at(dir))?) {
            continue;
        }
        for entry in disk.list(dir).map_err(OfflineError::at(dir))? {
            let Some((_, suffix)) = entry.name.rsplit_once('.').filter(|_| !entry.is_dir) else {
                continue;
            };
            let path = dir.join(&entry.name);
            match VolumeName::parse(&entry.name, suffix) {
                Some(name) => volumes
                    .entry((name.id, name.stem()))
                    .or_insert_with(|| EcVolume::new(name))
                    .add(suffix, path),
                None if suffix == "ecx" => {
                    return Err(OfflineError(format!(
                        "{} has an invalid name: rename the volume's files to ID.* or \
                         COLLECTION_ID.*",
                        path.display()
                    )));
                }
                None => {}
            }
        }
    }
    let mut volumes: Vec<EcVolume> = volumes.into_values().collect();
    volumes.retain(|volume| !volume.shards.is_empty() || !volume.indexes.is_empty());
    for volume in &mut volumes {
        volume.shards.sort_by_key(|(number, _)| *number);
    }
    Ok(volumes)
}
