//! The manifest, `backup.json`: every file of a backup, and the cluster settings that go with them.
//!
//! The file is `{"format": 5, "crc32c": N, "backup": {…}}`, and the checksum covers the text of `backup`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    id::{Collection, ReplicaPlacement, VolumeId},
    wire::{ClusterIntent, ClusterSettings, DiskType, FileDigest, mirror::TailCursor},
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{catalog_state::Increments, digest, legacy};

const FORMAT: u32 = 5;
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

/// One volume of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeEntry {
    /// Its id.
    pub id: VolumeId,
    /// Its collection.
    pub collection: Collection,
    /// Its replication; if none, that of its superblock.
    pub placement: Option<ReplicaPlacement>,
    /// Its disk type.
    pub disk: DiskType,
    /// The header that its server sent with the last whole copy. None if it did not verify.
    pub snapshot: Option<String>,
    /// `.dat`, `.idx` and `.vif`.
    pub files: [FileEntry; 3],
}

/// One file of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileEntry {
    /// Its length.
    pub bytes: u64,
    /// Its checksum; none in format 1.
    pub crc32c: Option<u32>,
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
            _ if annex.increments.as_ref().is_some_and(|it| !it.catalog.is_empty()) => FORMAT,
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
}

impl VolumeEntry {
    pub(crate) fn new(id: VolumeId, collection: Collection) -> Self {
        let (placement, disk, snapshot, files) = Default::default();
        Self { id, collection, placement, disk, snapshot, files }
    }

    /// The paths of [`Self::files`] in a directory.
    pub fn paths(&self, dir: &Path) -> [PathBuf; 3] {
        let Self { id, collection, .. } = self;
        let separator = if collection.is_default() { "" } else { "_" };
        ["dat", "idx", "vif"]
            .map(|suffix| dir.join(format!("{collection}{separator}{id}.{suffix}")))
    }

    /// Checks that its files exist and have their lengths.
    pub fn check_lengths(&self, dir: &Path) -> io::Result<()> {
        self.files.iter().zip(self.paths(dir)).try_for_each(|(file, path)| file.check_length(&path))
    }

    /// Removes what was appended to its files beyond their lengths.
    pub(crate) fn truncate(&self, dir: &Path) -> io::Result<()> {
        for (entry, path) in self.files.iter().zip(self.paths(dir)) {
            if fs::metadata(&path).is_ok_and(|found| found.len() > entry.bytes) {
                let file = File::options().write(true).open(&path).map_err(at(&path))?;
                file.set_len(entry.bytes).and_then(|()| file.sync_all()).map_err(at(&path))?;
            }
        }
        Ok(())
    }

    /// Reads its files and checks their checksums.
    pub fn verify(&self, dir: &Path) -> io::Result<[FileDigest; 3]> {
        let ([dat, idx, vif], [dat_path, idx_path, vif_path]) = (self.files, self.paths(dir));
        Ok([dat.verify(&dat_path)?, idx.verify(&idx_path)?, vif.verify(&vif_path)?])
    }
}

impl From<FileDigest> for FileEntry {
    fn from(digest: FileDigest) -> Self {
        Self { bytes: digest.bytes, crc32c: Some(digest.crc32c) }
    }
}

impl FileEntry {
    pub(crate) fn check_length(self, path: &Path) -> io::Result<()> {
        let found = fs::metadata(path).map_err(at(path))?.len();
        if found != self.bytes {
            let message = format!("length mismatch: expected {} bytes, found {found}", self.bytes);
            return Err(at(path)(io::Error::other(message)));
        }
        Ok(())
    }

    pub(crate) fn verify(self, path: &Path) -> io::Result<FileDigest> {
        self.check_length(path)?;
        let found = digest::of_file(path).map_err(at(path))?;
        self.check_checksum(found).map_err(at(path))?;
        Ok(found)
    }

    pub(crate) fn check_checksum(self, found: FileDigest) -> io::Result<()> {
        check_checksum(self.crc32c.unwrap_or(found.crc32c), found.crc32c)
    }
}

fn check_checksum(expected: u32, computed: u32) -> io::Result<()> {
    if expected != computed {
        let message =
            format!("checksum mismatch: expected {expected:08x}, computed {computed:08x}");
        return Err(io::Error::other(message));
    }
    Ok(())
}

/// Adds the path to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
