//! Lists the volumes on a server's disks by their sidecars, to recover masters that have lost their
//! state.
//!
//! It reads the disks and not the open volumes, because a volume that cannot be opened still
//! exists, and its id stays taken. Nothing is modified.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    id::VolumeId,
    wire::{GRANTED_BELOW, HeldVolumes, VolumeConfig},
};

use super::Store;
use crate::{
    disk::{DataDir, VolumeName, parse_shard_name},
    engine::{log::sidecar::Sidecar, open::read_sidecar},
};

/// The extensions of the files that show that a volume id is taken.
const SUFFIXES: [&str; 4] = ["dat", "dulse", "idx", "vif"];
/// The maximum number of messages about skipped files. More would only be repetitive.
const MAX_LEFT_OUT: usize = 1_000;

#[derive(Default)]
struct FoundVolumes {
    configs: BTreeMap<VolumeId, VolumeConfig>,
    ids: BTreeSet<VolumeId>,
    left_out: Vec<String>,
}

impl Store {
    /// Reads all sidecars, and reports the volumes and ids that this server holds. `masters` lists
    /// the reachable masters, for the report.
    pub fn held_volumes(&self, masters: Vec<String>) -> HeldVolumes {
        let mut found = FoundVolumes::default();
        for dir in self.data_dirs() {
            scan_sidecars(self, dir, &mut found);
        }
        let highest = found.ids.last();
        let max_volume_id = highest.map_or(0, |id| id.as_u32());
        let unserved = self.unserved();
        let unread = unserved.iter().map(|v| {
            format!("cannot determine the highest needle key of volume {}: {}", v.id, v.reason)
        });
        let mut left_out: Vec<String> = found.left_out.into_iter().chain(unread).collect();
        left_out.truncate(MAX_LEFT_OUT);
        HeldVolumes {
            server: self.server(),
            cluster: self.cluster(),
            volumes: found.configs.into_values().collect(),
            max_volume_id,
            max_key: self.max_key_below(GRANTED_BELOW),
            masters,
            left_out,
        }
    }
}

fn scan_sidecars(store: &Store, dir: &DataDir, found: &mut FoundVolumes) {
    let path = dir.path().display();
    if let Some(reason) = dir.failure() {
        found.left_out.push(format!("cannot use data directory {path}: {reason}"));
        return;
    }
    match dir.files().list(dir.path()) {
        Ok(entries) => {
            let parse = |name: &str| SUFFIXES.iter().find_map(|end| VolumeName::parse(name, end));
            found.ids.extend(entries.iter().filter_map(|e| Some(parse(&e.name)?.id)));
            found
                .ids
                .extend(entries.iter().filter_map(|e| Some(parse_shard_name(&e.name)?.volume)));
            let sidecars =
                entries.iter().filter_map(|entry| VolumeName::parse(&entry.name, "dulse"));
            sidecars.for_each(|name| examine_sidecar(store, dir, &name, found));
        }
        Err(error) => found.left_out.push(format!("cannot list data directory {path}: {error}")),
    }
    match dir.trash().deleted_volumes() {
        Ok(ids) => found.ids.extend(ids),
        Err(error) => found.left_out.push(format!("cannot list the trash of {path}: {error}")),
    }
}

fn examine_sidecar(store: &Store, dir: &DataDir, name: &VolumeName, found: &mut FoundVolumes) {
    let path = name.sidecar(dir.path());
    let sidecar = match read_sidecar(&**dir.files(), dir.path(), name) {
        Ok(Some(sidecar)) => sidecar,
        Ok(None) => {
            found.left_out.push(format!("sidecar file {} is missing or invalid", path.display()));
            return;
        }
        Err(error) => {
            found.left_out.push(error.to_string());
            return;
        }
    };
    if let Some(reason) = why_not_ours(store, &sidecar) {
        found.left_out.push(format!("{} {reason}", path.display()));
        return;
    }
    // A volume with one member writes a new epoch to its sidecar only before its next append.
    let served = store.open_volume(sidecar.config.id).map(|volume| volume.config());
    let served = served.filter(|served| served.epoch > sidecar.config.epoch);
    let config = served.map_or(sidecar.config, |served| (*served).clone());
    let newer = |known: &VolumeConfig| known.epoch >= config.epoch;
    if !found.configs.get(&config.id).is_some_and(newer) {
        found.configs.insert(config.id, config);
    }
}

fn why_not_ours(store: &Store, sidecar: &Sidecar) -> Option<String> {
    if store.cluster() != Some(sidecar.cluster) {
        return Some(format!("belongs to a different cluster ({})", sidecar.cluster));
    }
    let is_named = sidecar.config.names(store.server());
    (!is_named).then(|| {
        "does not list this server as a replica: it was copied from another server. If no other server has \
         the volume, stop this one and move that file aside: the volume is imported at the next start"
            .to_owned()
    })
}
