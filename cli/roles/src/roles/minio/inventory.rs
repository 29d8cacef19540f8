//! Stores the inventory of the MinIO data that a server imported, or of the last difference that an
//! operator accepted.
//!
//! Losing this file is safe: without it, every write by MinIO counts as a change.

use std::{fs, io, path::Path, sync::atomic::AtomicU64, thread};

use dulse_s3_minio::{Drive, Inventory, Survey};
use dulse_shared::disk::replace_file;

use super::record::ImportRecord;
use crate::flags::minio_kms_key;

const FILE: &str = "minio-inventory";

pub(super) fn load(own_dir: &Path) -> Option<Inventory> {
    let path = own_dir.join(FILE);
    let read = fs::read(&path).and_then(|bytes| {
        Inventory::decode(&bytes).ok_or_else(|| io::Error::other("it is damaged"))
    });
    if let Some(error) = read.as_ref().err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(
            "cannot read {}, so any write of MinIO's is a change: {error}",
            path.display()
        );
    }
    read.ok()
}

pub(super) fn store(own_dir: &Path, inventory: &Inventory) -> Result<(), String> {
    let path = own_dir.join(FILE);
    replace_file(&path, &inventory.encode())
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Creates the inventory that an import by an earlier release lacks, provided that MinIO has not
/// run since. Reading all metadata is slow, so it runs in a thread that neither the server's start
/// nor its stop waits for.
pub(super) fn add_if_missing(minio_dir: &Path, own_dir: &Path) {
    let Ok(Some(record)) = ImportRecord::load(own_dir) else { return };
    let Ok(drive) = Drive::open(minio_dir, minio_kms_key()) else { return };
    if !record.is_complete || own_dir.join(FILE).exists() {
        return;
    }
    let own_dir = own_dir.to_owned();
    let add = move || {
        let survey = Survey::of(&drive, &[], true, &AtomicU64::new(0)).map_err(|it| it.to_string());
        let stored = survey.and_then(|survey| {
            if record.is_current(&drive) { store(&own_dir, &survey.inventory) } else { Ok(()) }
        });
        if let Err(cause) = stored {
            tracing::warn!("the next start will examine MinIO's data again: {cause}");
        }
    };
    if let Err(error) = thread::Builder::new().name("inventory".to_owned()).spawn(add) {
        tracing::warn!("cannot start a thread to examine MinIO's data: {error}");
    }
}
