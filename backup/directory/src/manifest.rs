//! The manifest, `backup.json`: every file of a backup, and the cluster settings that go with them.
//!
//! The file is `{"format": 6, "crc32c": N, "backup": {…}}`, and the checksum covers the text of `backup`.

mod legacy;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};

use dulse_shared::{
    id::VolumeId,
    wire::{ClusterIntent, ClusterSettings, mirror::TailCursor},
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    entry::{FileEntry, VolumeEntry, check_checksum},
    history::History,
    names::Rows,
    retention::{GenerationInfo, GenerationState},
};

const FORMAT: u32 = 6;
/// The release before feature level 6 reads it.
const FORMAT_WITHOUT_HISTORY: u32 = 5;
/// The release before feature level 5 reads it.
const FORMAT_WITHOUT_INCREMENTS: u32 = 4;
/// The release before feature level 4 reads it.
const FORMAT_WITHOUT_DECISIONS: u32 = 3;
/// Its files are never longer than it says, and the release before feature level 3 reads it.
const FORMAT_WITHOUT_CURSORS: u32 = 2;

/// Each volume's log position in the backup. Servers of earlier releases provide no cursors.
pub(crate) type Cursors = BTreeMap<VolumeId, TailCursor>;

/// What a backup consists of.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The id of the cluster that was backed up.
    pub cluster: String,
    /// When the run started, in milliseconds since 1970; 0 in format 1.
    pub started_ms: u64,
    /// None if the leader could not report them.
    pub settings: Option<ClusterSettings>,
    /// None in a backup of volumes only.
    pub catalog: Option<CatalogEntry>,
    /// None in a backup of volumes only.
    #[serde(default)]
    pub series: Option<Series>,
    /// In the order of their ids.
    pub volumes: Vec<VolumeEntry>,
    /// Volumes that the run could not copy: they are absent, older or corrupt.
    pub failed_volumes: Vec<VolumeId>,
}

/// A run's position in its directory's series of backups. The catalog records it too, to detect a rollback.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The same for all runs.
    pub id: u64,
    /// Grows with each run.
    pub run: u64,
}

/// The catalog export.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogEntry {
    /// Its file, without the increments.
    pub file: FileEntry,
    /// How many rows it has.
    pub rows: u64,
    /// How many needles they reference.
    pub references: u64,
    /// How many of those the backup lacks.
    pub missing: u64,
}

#[derive(Deserialize)]
struct Versioned {
    format: Option<u32>,
}

#[derive(Deserialize)]
struct Envelope<'a> {
    crc32c: u32,
    #[serde(borrow)]
    backup: &'a RawValue,
}

/// A version of a master key that the backup's S3 data is encrypted with.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MasterKeyEntry {
    pub(crate) name: String,
    pub(crate) fingerprint: String,
}

/// The keys of needles, by volume.
pub type NeedleSet = BTreeMap<VolumeId, BTreeSet<u64>>;

/// What operators have decided about the cluster and its backup. Format 4.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Decisions {
    /// What a restore converges to.
    pub intent: ClusterIntent,
    /// Needles that the catalog references, and whose loss was accepted.
    pub accepted_missing: NeedleSet,
}

/// The catalog's files after its base, and what the next run needs to continue them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Increments {
    /// The catalog's files, without its base.
    pub(crate) catalog: Vec<FileEntry>,
    pub(crate) references: Vec<FileEntry>,
    pub(crate) summary: serde_json::Value,
}

impl Increments {
    pub(crate) fn catalog_files(&self, base: &CatalogEntry) -> Vec<FileEntry> {
        [&[base.file], &self.catalog[..]].concat()
    }
}

/// What the file has besides the [`Manifest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Annex {
    /// They are listed for the operator: a restore does not need them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) master_keys: Vec<MasterKeyEntry>,
    #[serde(skip_serializing_if = "Cursors::is_empty")]
    pub(crate) cursors: Cursors,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) decisions: Option<Decisions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) increments: Option<Increments>,
    /// None if the directory keeps one generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<History>,
}

impl Annex {
    /// Leaves out what only the next run needs.
    pub(crate) fn for_older_generation(&self) -> Self {
        let increments = self.increments.as_ref().map(|increments| Increments {
            catalog: increments.catalog.clone(),
            ..Increments::default()
        });
        Self {
            master_keys: self.master_keys.clone(),
            decisions: self.decisions.clone(),
            increments,
            ..Self::default()
        }
    }
}

#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    manifest: &'a Manifest,
    #[serde(flatten)]
    annex: &'a Annex,
}

impl Manifest {
    pub(crate) fn encode(&self, annex: &Annex) -> io::Result<String> {
        let backup = serde_json::to_string_pretty(&Written { manifest: self, annex })?;
        let checksum = crc32c::crc32c(backup.as_bytes());
        let format = match annex.decisions {
            _ if annex.history.is_some() => FORMAT,
            _ if annex.increments.as_ref().is_some_and(|it| !it.catalog.is_empty()) => {
                FORMAT_WITHOUT_HISTORY
            }
            Some(_) => FORMAT_WITHOUT_INCREMENTS,
            None if annex.cursors.is_empty() => FORMAT_WITHOUT_CURSORS,
            None => FORMAT_WITHOUT_DECISIONS,
        };
        Ok(format!("{{\"format\": {format}, \"crc32c\": {checksum}, \"backup\": {backup}}}\n"))
    }

    pub(crate) fn decode(text: &[u8], dir: &Path) -> io::Result<(Self, Annex)> {
        match serde_json::from_slice::<Versioned>(text)?.format {
            None => Ok((legacy::decode(text, dir)?, Annex::default())),
            Some(FORMAT_WITHOUT_CURSORS..=FORMAT) => {
                let Envelope { crc32c, backup } = serde_json::from_slice(text)?;
                check_checksum(crc32c, crc32c::crc32c(backup.get().as_bytes()))?;
                Ok((serde_json::from_str(backup.get())?, serde_json::from_str(backup.get())?))
            }
            Some(other) => Err(io::Error::other(format!(
                "backup format {other} is unknown to this version of dulse: use a newer one"
            ))),
        }
    }

    /// The entry of a volume.
    pub fn volume(&self, id: VolumeId) -> Option<&VolumeEntry> {
        let at = self.volumes.binary_search_by_key(&id, |volume| volume.id).ok()?;
        self.volumes.get(at)
    }

    /// Whether S3's volumes are in the backup without the catalog that describes them.
    pub fn lacks_catalog(&self) -> bool {
        self.catalog.is_none() && self.volumes.iter().any(|volume| volume.collection.is_s3())
    }

    /// The catalog's base and increments. Empty in a backup of volumes only.
    pub(crate) fn catalog_layers(&self, annex: &Annex) -> Vec<FileEntry> {
        let increments = annex.increments.iter().flat_map(|increments| &increments.catalog);
        self.catalog.iter().map(|base| &base.file).chain(increments).copied().collect()
    }

    /// The files that a restore needs, by name.
    pub(crate) fn stored_files(&self, annex: &Annex) -> Vec<(String, FileEntry)> {
        let volumes = self
            .volumes
            .iter()
            .flat_map(|volume| volume.file_names().into_iter().zip(volume.files));
        let names = (0..).map(|number| Rows::Catalog.file_name(number));
        volumes.chain(names.zip(self.catalog_layers(annex))).collect()
    }

    /// Whether the run copied every volume, and every needle whose loss nobody has accepted.
    pub(crate) fn is_complete(&self, annex: &Annex) -> bool {
        // A run that lacks further needles is published only if it accepts them too, or is the first.
        let is_accepted =
            annex.decisions.as_ref().is_some_and(|it| !it.accepted_missing.is_empty());
        self.failed_volumes.is_empty()
            && !self.lacks_catalog()
            && self.catalog.is_none_or(|catalog| catalog.missing == 0 || is_accepted)
    }

    /// The history of a directory that has only this backup, as generation 1.
    pub(crate) fn single_history(&self, annex: &Annex) -> History {
        let state = if self.is_complete(annex) {
            GenerationState::Complete
        } else {
            GenerationState::Incomplete
        };
        let generation = GenerationInfo { number: 1, started_ms: self.started_ms, state };
        History::of_single(generation, self.stored_files(annex).into_iter().map(|(name, _)| name))
    }
}
