//! The index of the needles that the catalog's copy references, by volume and key. Each row lists
//! the cookie of each reference.
//!
//! The index also includes the parts of multipart uploads that have ended, because a single catalog
//! row does not show that. So it can prove that no needle is missing, but not that one is.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use dulse_shared::id::{Cookie, Fid, NeedleKey, VolumeId};

use crate::directory::{Layers, Line, ReferenceSpool};

fn prefix(volume: VolumeId) -> String {
    format!("{:08x},", volume.as_u32())
}

fn row_key(volume: VolumeId, key: u64) -> String {
    format!("{}{key:016x}", prefix(volume))
}

fn key_of(fid: &Fid) -> String {
    row_key(fid.volume, fid.key.as_u64())
}

fn encode(key: String, cookies: &[Cookie]) -> io::Result<Line> {
    if cookies.is_empty() {
        return Ok((key, None));
    }
    Ok((key, Some(serde_json::to_string(cookies)?.into())))
}

fn decode(volume: VolumeId, row_key: &str, value: &str) -> io::Result<Vec<Fid>> {
    let key = row_key.split_once(',').and_then(|(_, key)| u64::from_str_radix(key, 16).ok());
    let key = key.and_then(NeedleKey::new).ok_or_else(mismatch)?;
    let cookies: Vec<Cookie> = serde_json::from_str(value)?;
    Ok(cookies.into_iter().map(|cookie| Fid { volume, key, cookie }).collect())
}

fn mismatch() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the index of references does not match the catalog")
}

/// Fills an empty index, with one volume's references in memory at a time.
pub(crate) fn build(index: &mut Layers, references: &ReferenceSpool) -> io::Result<()> {
    let mut lines = references.volumes().flat_map(|volume| {
        let (mut fids, error) = match references.batches(volume).collect::<io::Result<Vec<_>>>() {
            Ok(batches) => (batches.concat(), None),
            Err(error) => (Vec::new(), Some(Err(error))),
        };
        fids.sort_unstable_by_key(|fid| fid.key);
        let mut fids = fids.into_iter().peekable();
        error.into_iter().chain(std::iter::from_fn(move || {
            let first = *fids.peek()?;
            let same = std::iter::from_fn(|| fids.next_if(|fid| fid.key == first.key));
            Some(encode(key_of(&first), &same.map(|fid| fid.cookie).collect::<Vec<_>>()))
        }))
    });
    index.push(&mut lines)
}

pub(crate) fn update(index: &mut Layers, removed: &[Fid], added: &[Fid]) -> io::Result<()> {
    let mut rows: BTreeMap<String, Vec<Cookie>> =
        removed.iter().chain(added).map(|fid| (key_of(fid), Vec::new())).collect();
    for (key, value) in index.get(rows.keys().map(String::as_str).collect())? {
        rows.insert(key, serde_json::from_str(&value)?);
    }
    for fid in removed {
        let cookies = rows.entry(key_of(fid)).or_default();
        cookies
            .remove(cookies.iter().position(|cookie| *cookie == fid.cookie).ok_or_else(mismatch)?);
    }
    for fid in added {
        rows.entry(key_of(fid)).or_default().push(fid.cookie);
    }
    index.push(&mut rows.into_iter().map(|(key, cookies)| encode(key, &cookies)))
}

/// Adds to `found` the references to the needles of `volume` that have these keys.
pub(crate) fn find(
    index: &Layers,
    volume: VolumeId,
    keys: &BTreeSet<u64>,
    found: &mut ReferenceSpool,
) -> io::Result<()> {
    if keys.is_empty() {
        return Ok(());
    }
    let keys: Vec<String> = keys.iter().map(|key| row_key(volume, *key)).collect();
    let rows = index.get(keys.iter().map(String::as_str).collect())?;
    rows.iter().try_for_each(|(key, value)| found.add(decode(volume, key, value)?))
}

/// Adds to `found` all references to needles of `volume`.
pub(crate) fn find_all(
    index: &Layers,
    volume: VolumeId,
    found: &mut ReferenceSpool,
) -> io::Result<()> {
    let prefix = prefix(volume);
    for row in index.rows_from(&prefix)? {
        let (key, value) = row?;
        if !key.starts_with(&prefix) {
            break;
        }
        found.add(decode(volume, &key, &value)?)?;
    }
    Ok(())
}
