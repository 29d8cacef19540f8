//! Reads format 1 of `backup.json`, which has no version, checksums or catalog.

use std::{collections::BTreeMap, fs, io, path::Path};

use serde::Deserialize;

use crate::directory::{entry::VolumeEntry, snapshot_header::SnapshotHeader};

#[derive(Deserialize)]
struct List {
    cluster: String,
    /// Snapshot headers by file stem. Corrupt volumes are in the directory, but not listed.
    volumes: BTreeMap<String, Option<String>>,
}

/// All that a manifest of format 1 records.
pub(crate) struct LegacyManifest {
    pub(crate) cluster: String,
    pub(crate) volumes: Vec<VolumeEntry>,
}

pub(crate) fn decode(text: &[u8], dir: &Path) -> io::Result<LegacyManifest> {
    let List { cluster, mut volumes } = serde_json::from_slice(text)?;
    for file in fs::read_dir(dir)? {
        if let Some(stem) = file?.file_name().to_str().and_then(|name| name.strip_suffix(".dat")) {
            volumes.entry(stem.to_owned()).or_default();
        }
    }
    let entries = volumes.into_iter().filter_map(|(stem, snapshot)| entry(dir, &stem, snapshot));
    let mut volumes: Vec<VolumeEntry> = entries.collect();
    volumes.sort_by_key(|volume| volume.id);
    Ok(LegacyManifest { cluster, volumes })
}

fn entry(dir: &Path, stem: &str, snapshot: Option<String>) -> Option<VolumeEntry> {
    let (collection, id) = stem.rsplit_once('_').unwrap_or(("", stem));
    let mut entry = VolumeEntry::new(id.parse().ok()?, collection.parse().ok()?);
    for (path, file) in entry.paths(dir).iter().zip(&mut entry.files) {
        // A missing file is reported when the entry is checked.
        file.bytes = fs::metadata(path).map_or(0, |found| found.len());
    }
    let header = snapshot.as_ref().and_then(|text| serde_json::from_str(text).ok());
    if let Some(SnapshotHeader { dat_len, idx_len, .. }) = header {
        entry.files[0].bytes = dat_len;
        entry.files[1].bytes = idx_len;
    }
    Some(VolumeEntry { snapshot, ..entry })
}
