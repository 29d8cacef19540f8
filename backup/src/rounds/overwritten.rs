//! Tells whether publishing a run would replace an S3 object by a corrupt version of it.

use std::{collections::HashSet, io, path::Path};

use dulse_s3::backup::References;
use dulse_shared::id::Fid;

use crate::directory::{Generation, Layers, NeedleSet};

/// Whether an object with a `corrupt` needle has overwritten one that the published backup in `dir`
/// has, and that the new `catalog` no longer references. Blocks.
pub(crate) fn drops_overwritten_object(
    dir: &Path,
    catalog: &Layers,
    corrupt: &NeedleSet,
) -> io::Result<bool> {
    let Some(previous) = Generation::open(dir, None)?.unverified_catalog()? else {
        return Ok(false);
    };
    let is_corrupt =
        |fid: &Fid| corrupt.get(&fid.volume).is_some_and(|keys| keys.contains(&fid.key.as_u64()));
    let mut dropped = HashSet::new();
    for row in catalog.rows_from("")? {
        let (key, value) = row?;
        if needles_of(&key, &value)?.iter().any(is_corrupt)
            && let Some(earlier) = previous.get(vec![&key])?.get(&key)
        {
            dropped.extend(needles_of(&key, earlier)?.into_iter().filter(|fid| !is_corrupt(fid)));
        }
    }
    for row in catalog.rows_from("")? {
        if dropped.is_empty() {
            break;
        }
        let (key, value) = row?;
        for fid in needles_of(&key, &value)? {
            dropped.remove(&fid);
        }
    }
    Ok(!dropped.is_empty())
}

fn needles_of(key: &str, value: &str) -> io::Result<Vec<Fid>> {
    let invalid = |problem| io::Error::other(format!("cannot read catalog row {key:?}: {problem}"));
    References::default().add(key, value).map_err(invalid)
}
