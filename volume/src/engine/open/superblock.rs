//! Reads a volume file's superblock, checks it against the sidecar, and takes it from the sidecar
//! if it is destroyed.
//!
//! The superblock has no checksum, and one wrong byte could expire new needles or make the whole
//! file unreadable. So one that contradicts the sidecar is never overruled: the file may be another
//! copy of the volume.

use std::{io, path::Path};

use super::error::OpenError;
use crate::{
    disk::{VolumeFile, is_bad_sector, read_exact_at},
    engine::{
        log::{
            load_rows,
            sidecar::{FileFacts, Sidecar},
            surviving_rows,
        },
        records::Scanner,
    },
    format::{CURRENT_VERSION, OffsetWidth, SUPERBLOCK_LEN, Superblock},
};

pub(super) fn read_superblock(dat: &dyn VolumeFile, path: &Path) -> Result<Superblock, OpenError> {
    let mut superblock = [0; SUPERBLOCK_LEN];
    read_exact_at(dat, &mut superblock, 0)
        .map_err(|error| OpenError::at(path)(&error).with_damage(is_bad_sector(&error)))?;
    Superblock::parse(&superblock).map_err(|error| {
        OpenError::at(path)(format!("{error}; the file was not modified")).with_damage(true)
    })
}

/// The superblock that dulse gives the file which `facts` describe.
pub(super) fn superblock_of(sidecar: &Sidecar, facts: FileFacts) -> Superblock {
    Superblock {
        version: CURRENT_VERSION,
        placement: sidecar.config.placement,
        ttl: sidecar.config.ttl,
        compaction_revision: facts.revision,
        extra_len: 0,
    }
}

/// Derives a destroyed superblock from the sidecar. `None` unless dulse wrote the whole file, and
/// the file is shown to be the one that the sidecar and the index describe.
pub(super) fn derive_superblock(
    sidecar: &Sidecar,
    dat: &dyn VolumeFile,
    idx: &dyn VolumeFile,
    width: OffsetWidth,
) -> io::Result<Option<Superblock>> {
    let Some(facts) = facts_of_index(sidecar, idx, width)? else { return Ok(None) };
    let first = SUPERBLOCK_LEN as u64;
    let is_empty = dat.len()? == first && facts.checkpoint.dat_len == first;
    let is_known = facts.own_from == first && (is_empty || has_indexed_record(dat, idx, width)?);
    Ok(is_known.then(|| superblock_of(sidecar, facts)))
}

/// The sidecar's entry for the present files. During a compaction it has two, and only the index
/// tells which applies.
fn facts_of_index(
    sidecar: &Sidecar,
    idx: &dyn VolumeFile,
    width: OffsetWidth,
) -> io::Result<Option<FileFacts>> {
    let Some(next) = sidecar.next else { return Ok(Some(sidecar.file)) };
    let mut matching = Vec::new();
    for facts in [sidecar.file, next] {
        let covered = 0..facts.checkpoint.idx_len.min(idx.len()?);
        let expected = (facts.checkpoint.idx_len, facts.checkpoint.idx_crc32c);
        if load_rows(idx, width, covered, |_| {})? == expected {
            matching.push(facts);
        }
    }
    Ok(if let [only] = matching[..] { Some(only) } else { None })
}

/// Whether some row of the index, read with `width`, names an intact record of dulse's.
pub(super) fn has_indexed_record(
    dat: &dyn VolumeFile,
    idx: &dyn VolumeFile,
    width: OffsetWidth,
) -> io::Result<bool> {
    let mut scanner = Scanner::new(dat, CURRENT_VERSION, 0, 0, dat.len()?).in_small_steps();
    let mut found = Ok(false);
    surviving_rows(idx, width, 0..idx.len()?, |row| {
        if matches!(found, Ok(false)) {
            found = scanner.has_record_of(&row);
        }
    })?;
    found
}

/// Checks `superblock` against the sidecar, and returns the sidecar's entry for its file, or else
/// how they contradict each other.
pub(super) fn compare_superblock(
    superblock: Superblock,
    dat_len: u64,
    sidecar: &Sidecar,
) -> Result<FileFacts, String> {
    let Superblock { version, ttl, compaction_revision, .. } = superblock;
    let Some(facts) = sidecar.facts_of(compaction_revision) else {
        let kept = sidecar.file.revision;
        return Err(format!(
            "has compaction revision {compaction_revision}, but the sidecar file has {kept}"
        ));
    };
    if version != CURRENT_VERSION && facts.own_from < dat_len {
        let version = version.as_byte();
        return Err(format!("declares version {version}, but the file contains version 3 records"));
    }
    if ttl != sidecar.config.ttl {
        let kept = sidecar.config.ttl;
        return Err(format!("has TTL \"{ttl}\", but the sidecar file has \"{kept}\""));
    }
    let first = superblock.first_needle_offset().as_bytes();
    let own_from = facts.own_from;
    if first > own_from {
        return Err(format!(
            "places the first needle at offset {first}, but the sidecar file has one at {own_from}"
        ));
    }
    Ok(facts)
}
