//! Deletes single versions of needles through the log. A needle that was overwritten meanwhile stays.

use std::{io, sync::Arc};

use dulse_shared::id::{Fid, NeedleKey, Ts};

use crate::engine::{
    log::{Write, WriteError, enqueue_all},
    records::RecordReader,
    volume::{Located, Volume},
};

/// Deletes those of the versions that are live. With `expired_at_secs`, it fails unless they have expired
/// by then: the caller may go on to delete their chunks.
pub(crate) fn delete_versions(
    volume: &Arc<Volume>,
    versions: &[(Fid, Ts)],
    expired_at_secs: Option<u64>,
) -> io::Result<()> {
    let attempt = || {
        let mut writes = Vec::new();
        for &(fid, stamp) in versions {
            writes.extend(deletion(volume, fid, stamp, expired_at_secs)?);
        }
        io::Result::Ok(
            enqueue_all(volume, writes).into_iter().try_for_each(|outcome| outcome.map(drop)),
        )
    };
    let outcome = match attempt()? {
        // A needle has changed or moved since it was read.
        Err(WriteError::NotFound) => attempt()?,
        outcome => outcome,
    };
    outcome.map_err(io::Error::other)
}

fn deletion(
    volume: &Volume,
    Fid { key, cookie, .. }: Fid,
    stamp: Ts,
    expired_at_secs: Option<u64>,
) -> io::Result<Option<Write>> {
    let Some(live) = volume.locate(key) else { return Ok(None) };
    let (_, tail) =
        RecordReader::of(volume, &live).indexed_frame(live.offset, key, live.body_len())?;
    let has_expired =
        |now_secs| tail.meta.expires_at_secs(tail.ts).is_some_and(|at| at <= now_secs);
    if tail.ts != stamp {
        // A manifest that was uploaded again may list the same chunks.
        return if expired_at_secs.is_some() { Err(not_expired(key)) } else { Ok(None) };
    }
    if !expired_at_secs.is_none_or(has_expired) {
        return Err(not_expired(key));
    }
    Ok(Some(Write::Expire { key, cookie, written: stamp_in_log(&live, stamp) }))
}

/// The log knows an erasure-coded version by the stamp 0, because a stub stores no stamps.
pub(crate) fn stamp_in_log(live: &Located, stamp: Ts) -> Ts {
    let is_coded = live.dat.stub().is_some_and(|stub| stub.is_in_base(live.offset));
    if is_coded { Ts::default() } else { stamp }
}

fn not_expired(key: NeedleKey) -> io::Error {
    io::Error::other(format!("needle {key} has not expired at its primary"))
}
