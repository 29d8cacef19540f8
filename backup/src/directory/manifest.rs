//! The manifest, `backup.json`: every file of a backup, and the cluster settings that go with them.
//!
//! The file is `{"format": 7, "crc32c": N, "backup": {…}}`, and the checksum covers the text of `backup`.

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
    compat::manifest_1,
    entry::{FileEntry, VolumeEntry, check_checksum},
    history::History,
    names::LayerKind,
    retention::{GenerationInfo, GenerationState},
};

/// The format that is written.
const FORMAT: u32 = 7;
/// The oldest format with an envelope. Later ones only added fields, or allow compressed needles.
const FIRST_ENVELOPE_FORMAT: u32 = 2;

/// Each volume's log position in the backup.
pub(crate) type Cursors = BTreeMap<VolumeId, TailCursor>;

/// The description of a backup: its cluster, settings, catalog and volumes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The id of the cluster that was backed up.
    pub cluster: String,
    /// When the run started, in milliseconds since 1970; 0 in format 1.
    pub started_ms: u64,
    /// The cluster's settings. `None` if the leader could not report them.
    pub settings: Option<ClusterSettings>,
    /// The S3 catalog's export. `None` in a backup of volumes only.
    pub catalog: Option<CatalogEntry>,
    /// The run's position in the directory's series of backups. `None` in a backup of volumes only.
    #[serde(default)]
    pub series: Option<Series>,
    /// The backup's volumes, sorted by id.
    pub volumes: Vec<VolumeEntry>,
    /// The volumes that the run could not copy. Their copies are absent, out of date or corrupt.
    pub failed_volumes: Vec<VolumeId>,
    /// The master key versions that encrypt the backup's S3 data. They are listed for the operator;
    /// a restore does not need the list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) master_keys: Vec<MasterKeyEntry>,
    #[serde(default, skip_serializing_if = "Cursors::is_empty")]
    pub(crate) cursors: Cursors,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) decisions: Option<Decisions>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) increments: Option<Increments>,
    /// When the run had copied everything, in milliseconds since 1970. Older manifests lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ended_ms: Option<u64>,
    /// The directory's generations and their files. `None` if it keeps only one generation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history: Option<History>,
}

/// A run's position in its directory's series of backups. The catalog records it too, to detect a rollback.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Series {
    /// The id of the series, which all runs in the directory share.
    pub id: u64,
    /// A counter that increases with each run.
    pub run: u64,
}

/// The manifest's entry for the export of the S3 catalog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CatalogEntry {
    /// The export's base file, without the increments.
    pub file: FileEntry,
    /// The number of rows in the catalog.
    pub rows: u64,
    /// The number of needle references in the catalog's rows.
    pub references: u64,
    /// The number of referenced needles that the backup lacks.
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
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct MasterKeyEntry {
    pub(crate) name: String,
    pub(crate) fingerprint: String,
}

/// A set of needles, as their keys grouped by volume.
pub type NeedleSet = BTreeMap<VolumeId, BTreeSet<u64>>;

/// The decisions that operators have made about the cluster and its backup. Stored since backup
/// format 4.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Decisions {
    /// The desired state that a restored cluster converges to.
    pub intent: ClusterIntent,
    /// Needles that the catalog references, and whose loss was accepted.
    pub accepted_missing: NeedleSet,
}

/// The catalog's files after its base, and what the next run needs to continue them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Increments {
    /// The catalog's increment files, without its base file.
    pub(crate) catalog: Vec<FileEntry>,
    pub(crate) references: Vec<FileEntry>,
    pub(crate) summary: serde_json::Value,
}

impl Increments {
    pub(crate) fn catalog_files(&self, base: &CatalogEntry) -> Vec<FileEntry> {
        [&[base.file], &self.catalog[..]].concat()
    }
}

impl Manifest {
    /// Returns the manifest to store for an older generation, without what only the next run needs.
    pub(crate) fn for_older_generation(&self) -> Self {
        let increments = self.increments.as_ref().map(|increments| Increments {
            catalog: increments.catalog.clone(),
            ..Increments::default()
        });
        Self { cursors: Cursors::new(), increments, ended_ms: None, history: None, ..self.clone() }
    }

    pub(crate) fn encode(&self) -> io::Result<String> {
        let backup = serde_json::to_string_pretty(self)?;
        let checksum = crc32c::crc32c(backup.as_bytes());
        Ok(format!("{{\"format\": {FORMAT}, \"crc32c\": {checksum}, \"backup\": {backup}}}\n"))
    }

    pub(crate) fn decode(text: &[u8], dir: &Path) -> io::Result<Self> {
        match serde_json::from_slice::<Versioned>(text)?.format {
            None => {
                let manifest_1::LegacyManifest { cluster, volumes } =
                    manifest_1::decode(text, dir)?;
                Ok(Self { cluster, volumes, ..Self::default() })
            }
            Some(FIRST_ENVELOPE_FORMAT..=FORMAT) => {
                let Envelope { crc32c, backup } = serde_json::from_slice(text)?;
                check_checksum(crc32c, crc32c::crc32c(backup.get().as_bytes()))?;
                Ok(serde_json::from_str(backup.get())?)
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

    /// The entries of the catalog's base file and increments. Empty in a backup of volumes only.
    pub(crate) fn catalog_layers(&self) -> Vec<FileEntry> {
        let increments = self.increments.iter().flat_map(|increments| &increments.catalog);
        self.catalog.iter().map(|base| &base.file).chain(increments).copied().collect()
    }

    /// The files that a restore needs, by name.
    pub(crate) fn stored_files(&self) -> Vec<(String, FileEntry)> {
        let volumes = self
            .volumes
            .iter()
            .flat_map(|volume| volume.file_names().into_iter().zip(volume.files));
        let names = (0..).map(|number| LayerKind::Catalog.file_name(number));
        volumes.chain(names.zip(self.catalog_layers())).collect()
    }

    /// Whether the run copied every volume, and every needle whose loss nobody has accepted.
    pub(crate) fn is_complete(&self) -> bool {
        // A run that lacks more needles than were accepted is published only if it accepts those
        // too, or is the first run.
        let is_accepted = self.decisions.as_ref().is_some_and(|it| !it.accepted_missing.is_empty());
        self.failed_volumes.is_empty()
            && !self.lacks_catalog()
            && self.catalog.is_none_or(|catalog| catalog.missing == 0 || is_accepted)
    }

    /// The history of a directory that has only this backup, as generation 1.
    pub(crate) fn single_history(&self) -> History {
        let state = if self.is_complete() {
            GenerationState::Complete
        } else {
            GenerationState::Incomplete
        };
        let generation = GenerationInfo {
            number: 1,
            started_ms: self.started_ms,
            ended_ms: self.ended_ms,
            state,
        };
        History::of_single(generation, self.stored_files().into_iter().map(|(name, _)| name))
    }
}
