//! Parses `xl.meta`, the file that describes all versions of one key.

use std::{path::Path, sync::Arc};

use twox_hash::XxHash64;

use crate::{
    content::{META_FILE, read_file},
    error::{Error, Result},
    msgpack::{take_bytes, take_number},
    version::{InlineOffsets, Version},
};

/// The maximum size of an `xl.meta` file, which also holds the data of small versions and is read
/// into memory whole.
pub(crate) const MAX_FILE_BYTES: u64 = 256 << 20;
const MAX_VERSIONS: u64 = 250_000;
/// The highest supported encoding number, for both the versions' summaries and their records.
const NEWEST_ENCODING: u64 = 3;

/// Reads the versions of the key whose directory is `dir`, oldest first.
pub(crate) fn read(dir: &Path) -> Result<Vec<Version>> {
    let path = dir.join(META_FILE);
    let versions = read_file(&path, MAX_FILE_BYTES).and_then(|file| parse(&file, &dir.into()));
    versions.map_err(|error| error.at(&path))
}

pub(crate) fn parse(file: &[u8], dir: &Arc<Path>) -> Result<Vec<Version>> {
    let newer = || Error::unsupported("it has an older or a newer format");
    let mut rest = match file.strip_prefix(b"XL2 ") {
        Some([1, 0, 3, 0, rest @ ..]) => rest,
        Some([_, _, _, _, ..]) => return Err(newer()),
        _ => return Err(Error::damaged("its header is invalid")),
    };
    let mut records = take_bytes(&mut rest)?;
    if take_number(&mut rest)? != XxHash64::oneshot(0, records) & u64::from(u32::MAX) {
        return Err(Error::damaged("checksum mismatch in the metadata"));
    }
    if take_number(&mut records)?.max(take_number(&mut records)?) > NEWEST_ENCODING {
        return Err(newer());
    }
    let inline = inline_offsets(rest, file.len())?;
    let mut versions = Vec::new();
    for _ in 0..within_limit(take_number(&mut records)?)? {
        let _summary = take_bytes(&mut records)?;
        versions.extend(Version::parse(take_bytes(&mut records)?, dir, &inline)?);
    }
    versions.reverse();
    Ok(versions)
}

fn within_limit(versions: u64) -> Result<u64> {
    match versions {
        0..=MAX_VERSIONS => Ok(versions),
        _ => Err(Error::unsupported(format!("it has more than {MAX_VERSIONS} versions"))),
    }
}

/// Finds the offset of each version's inline data in the file. `tail` is the part of the file after
/// the metadata's checksum.
fn inline_offsets(tail: &[u8], file_bytes: usize) -> Result<InlineOffsets<'_>> {
    let mut offsets = InlineOffsets::new();
    let invalid = || Error::damaged("its inline data is invalid");
    let mut rest = match tail {
        [] => return Ok(offsets),
        [1, rest @ ..] => rest,
        _ => return Err(invalid()),
    };
    let count = rmp::decode::read_map_len(&mut rest).map_err(|_| invalid())?;
    for _ in 0..within_limit(count.into())? {
        let id = take_bytes(&mut rest)?;
        let data = take_bytes(&mut rest)?;
        if !data.is_empty() {
            offsets.insert(id, (file_bytes - rest.len() - data.len()) as u64);
        }
    }
    if rest.is_empty() { Ok(offsets) } else { Err(invalid()) }
}
