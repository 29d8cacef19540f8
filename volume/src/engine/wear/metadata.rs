//! The part of a scrub that concerns everything but records: the volume file's header, the index,
//! the `.vif` and the sidecar. Only a start reads those, and might then fail, so they are verified
//! and rewritten while the volume is open.

use std::{io, path::Path, sync::Arc};

use super::index::verify_index;
use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, OpenMode, durable_replace, is_bad_sector, read_exact_at,
        read_small_file, write_unless_bad_edges,
    },
    engine::{
        displaced::{has_ended, is_displaced},
        log::sidecar::{Found, Sidecar},
        volume::Volume,
    },
    format::{Superblock, vif},
    replica::Event,
};

/// Verifies the volume's metadata from the disk, and rewrites what is damaged. Returns a message
/// for each part that stays damaged. `has_corrupt_records` is the result of the records' scrub.
pub(in crate::engine) fn scrub_metadata(volume: &Volume, has_corrupt_records: bool) -> Vec<String> {
    if volume.obstacle.condition().is_some() || is_displaced(volume) || volume.is_foreign() {
        return Vec::new();
    }
    let results = [
        ("dat", scrub_header(volume, has_corrupt_records)),
        ("idx", scrub_index(volume)),
        ("vif", scrub_vif(volume)),
        ("dulse", scrub_sidecar(volume)),
    ];
    // A replica that was removed meanwhile has no files left.
    if has_ended(volume) {
        return Vec::new();
    }
    let failures = results.into_iter().filter_map(|(suffix, result)| {
        let path = volume.dir.path().join(volume.name.with_suffix(suffix));
        Some(format!("cannot verify or repair {}: {}", path.display(), result.err()?))
    });
    failures.collect()
}

/// Rewrites the superblock, or a stub's header, if it differs from the one in memory. One on a bad
/// sector is left to the repair of that sector.
fn scrub_header(volume: &Volume, has_corrupt_records: bool) -> io::Result<()> {
    let (file, expected) = {
        let published = volume.published();
        match published.dat.stub() {
            Some(stub) => (stub.stored_file().clone(), stub.header().to_vec()),
            None => (published.dat.clone(), published.superblock.encode().to_vec()),
        }
    };
    file.forget_cached(0..CACHED_AS_ONE_BYTES)?;
    let mut found = vec![0; expected.len()];
    match read_exact_at(&*file, &mut found, 0) {
        Err(error) if is_bad_sector(&error) => return Ok(()),
        read => read?,
    }
    if found == expected {
        return Ok(());
    }
    let is_valid = found.first_chunk().is_some_and(|bytes| Superblock::parse(bytes).is_ok());
    if is_valid && has_corrupt_records {
        return Err(io::Error::other(
            "its superblock has changed, so another file may have been copied over it",
        ));
    }
    let mut log = volume.log();
    if !Arc::ptr_eq(&file, &volume.published().stored_file()) {
        return Ok(());
    }
    tracing::warn!(volume = %volume.id(), "the volume file's header is corrupt: rewriting it");
    write_unless_bad_edges(&*file, &expected, 0)?;
    file.sync_data().inspect_err(|error| {
        volume.fail("syncing the volume file", error);
        log.replica.step(Event::DiskFailed, &mut Vec::new());
    })
}

pub(super) fn scrub_index(volume: &Volume) -> io::Result<()> {
    let path = volume.name.idx(volume.dir.path());
    evict(volume, &path)?;
    verify_index(volume)?;
    evict(volume, &path)
}

fn scrub_vif(volume: &Volume) -> io::Result<()> {
    let path = volume.name.vif(volume.dir.path());
    evict(volume, &path)?;
    let disk = &**volume.dir.files();
    let is_damaged = match read_small_file(disk, &path) {
        Err(error) if is_bad_sector(&error) => true,
        read => read?.is_some_and(|text| vif::is_corrupt(&text, volume.width)),
    };
    // The lock keeps the volume's files from moving to the trash.
    let _log = volume.log();
    if !is_damaged || volume.obstacle.condition().is_some() {
        return Ok(());
    }
    tracing::warn!(volume = %volume.id(), "{} is damaged: rewriting it", path.display());
    durable_replace(disk, &path, vif::encode(volume.width, 0).as_bytes())
}

fn scrub_sidecar(volume: &Volume) -> io::Result<()> {
    let path = volume.name.sidecar(volume.dir.path());
    evict(volume, &path)?;
    let found = Sidecar::read(&**volume.dir.files(), volume.dir.path(), &volume.name)?;
    let Found::Absent(Some(reason)) = found else { return Ok(()) };
    tracing::warn!(volume = %volume.id(), "{} is damaged ({reason}): rewriting it", path.display());
    volume.log().write_sidecar(volume)
}

/// Evicts a file from the page cache, if it exists.
fn evict(volume: &Volume, path: &Path) -> io::Result<()> {
    match volume.dir.files().open(path, OpenMode::Read) {
        Ok(file) => file.forget_cached(0..file.len()?.next_multiple_of(CACHED_AS_ONE_BYTES)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
