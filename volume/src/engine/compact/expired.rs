//! Estimates how much of a volume's live data has expired, so that a vacuum can be scheduled for it.
//!
//! Records lie in the order of their writes, so the expired ones are at the start of the file. The
//! file is divided into slices, and a slice counts if its last live needle has expired.

use std::io;

use super::live::{LiveEntry, visit_live};
use crate::{
    disk::{VolumeFile, read_exact_at},
    engine::volume::Volume,
    format::{HEAD_LEN, Head, Version, record_len},
};

const SLICES: usize = 32;

/// The live needles whose records begin in one slice of the file.
#[derive(Clone, Copy)]
struct Slice {
    live_bytes: u64,
    last: LiveEntry,
}

/// The estimated size of the live records that have expired at `now_secs`. It takes a pass over the
/// map and a few reads. A record that cannot be read counts as unexpired.
pub(crate) fn expired_bytes(volume: &Volume, now_secs: u64) -> u64 {
    let (dat, revision, end, own_from) = {
        let published = volume.published();
        (published.dat.clone(), published.revision, published.end, published.own_from)
    };
    let version = volume.version();
    let slice_bytes = end.div_ceil(SLICES as u64).max(1);
    let mut slices = [None; SLICES];
    let visited = visit_live(volume, revision, |entry| {
        let Some(slice) = slices.get_mut((entry.offset / slice_bytes) as usize) else { return };
        let slice = slice.get_or_insert(Slice { live_bytes: 0, last: entry });
        slice.live_bytes += record_len(entry.size, version);
        if entry.offset > slice.last.offset {
            slice.last = entry;
        }
    });
    let has_expired = |slice: &Slice| {
        let offset = slice.last.offset;
        let expiry = expires_at_secs(&*dat, version, offset, offset >= own_from);
        visited.is_some() && expiry.is_ok_and(|at| at.is_some_and(|at| at <= now_secs))
    };
    slices.into_iter().flatten().take_while(has_expired).map(|slice| slice.live_bytes).sum()
}

/// When the record at `offset` expires. Its data is not read.
fn expires_at_secs(
    dat: &dyn VolumeFile,
    version: Version,
    offset: u64,
    is_own: bool,
) -> io::Result<Option<u64>> {
    let mut head = [0; HEAD_LEN];
    read_exact_at(dat, &mut head, offset)?;
    let head = Head::parse(&head, version).map_err(io::Error::other)?;
    let mut tail = vec![0; (head.record_len() - head.tail_start()) as usize];
    read_exact_at(dat, &mut tail, offset + head.tail_start())?;
    let tail = head.parse_tail(tail.into(), is_own).map_err(io::Error::other)?;
    Ok(tail.meta.expires_at_secs(tail.ts))
}
