//! The file that records which state of MinIO's data a server imports, and whether the import has
//! finished.

use std::{fs, io, path::Path};

use dulse_s3_minio::Drive;
use dulse_shared::disk::replace_file;
use serde::{Deserialize, Serialize};

const FILE: &str = "minio-import.json";
const FORMAT: u32 = 1;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ImportRecord {
    format: u32,
    /// The fingerprint of MinIO's data, in hexadecimal. Empty until the copy begins.
    pub(super) fingerprint: String,
    /// The drive's `activity` value when the fingerprint was taken. While it is unchanged, so is
    /// the fingerprint, which is slow to compute.
    activity: Option<String>,
    /// Whether the import has finished. S3 serves no requests until it has.
    pub(super) is_complete: bool,
}

impl ImportRecord {
    pub(super) fn new(fingerprint: u64, activity: Option<String>) -> Self {
        let fingerprint = format!("{fingerprint:016x}");
        Self { format: FORMAT, fingerprint, activity, is_complete: false }
    }

    /// The record of a new store whose import has not begun.
    pub(super) fn pending() -> Self {
        Self { format: FORMAT, fingerprint: String::new(), activity: None, is_complete: false }
    }

    pub(super) fn has_begun(&self) -> bool {
        !self.fingerprint.is_empty()
    }

    /// Whether MinIO is known not to have run on `drive` since this record was made.
    pub(super) fn is_current(&self, drive: &Drive) -> bool {
        self.activity.is_some() && self.activity == drive.activity()
    }

    pub(super) fn completed(self) -> Self {
        Self { is_complete: true, ..self }
    }

    pub(super) fn load(dir: &Path) -> Result<Option<Self>, String> {
        let path = dir.join(FILE);
        match fs::read(&path).and_then(|json| Ok(serde_json::from_slice::<Self>(&json)?)) {
            Ok(record) if record.format == FORMAT => Ok(Some(record)),
            Ok(_) => Err(format!("{} was written by a newer dulse", path.display())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!(
                "cannot read {}: {error}. If it is damaged, delete it: it holds no objects",
                path.display()
            )),
        }
    }

    pub(super) fn store(&self, dir: &Path) -> Result<(), String> {
        let path = dir.join(FILE);
        let json = serde_json::to_vec(self).map_err(io::Error::from);
        json.and_then(|json| replace_file(&path, &json))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}
