//! Estimates how much of a volume's live data has expired, so that a vacuum can be scheduled for it,
//! and deletes it if that vacuum would otherwise lack the space.
//!
//! Records lie in the order of their writes, so the expired ones are at the start of the file. The
//! file is divided into slices, and a slice counts if its last live needle has expired.

use std::{io, sync::Arc};

use crate::{
    disk::{VolumeFile, read_exact_at},
    engine::{
        log::{Write, enqueue_all},
        records::{LiveEntry, live_entries, visit_live},
        volume::Volume,
    },
    format::{HEAD_LEN, Head, Version, record_len},
};

const SLICES: usize = 32;
/// The maximum number of expired needles that are deleted in one batch.
pub(super) const EXPIRED_AT_ONCE: usize = 1024;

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
        let deletion = deletion_if_expired(&*dat, version, slice.last, own_from, now_secs);
        visited.is_some() && matches!(deletion, Ok(Some(_)))
    };
    slices.into_iter().flatten().take_while(has_expired).map(|slice| slice.live_bytes).sum()
}

/// Deletes the needles at the start of the file that have expired at `now_secs`, through the log.
/// Returns their number. `goes_on` is asked before each batch.
pub(crate) fn delete_expired(
    volume: &Arc<Volume>,
    now_secs: u64,
    goes_on: &dyn Fn() -> bool,
) -> u64 {
    let (dat, revision, end, own_from) = {
        let published = volume.published();
        (published.dat.clone(), published.revision, published.end, published.own_from)
    };
    let deletion = |entry: &LiveEntry| {
        deletion_if_expired(&*dat, volume.version(), *entry, own_from, now_secs).ok().flatten()
    };
    let mut deleted = 0;
    let mut from = 0;
    while from < end
        && let Some((entries, next)) = live_entries(volume, revision, from..end)
    {
        for batch in entries.chunks(EXPIRED_AT_ONCE) {
            let writes = batch.iter().map_while(deletion).collect();
            let done = enqueue_all(volume, writes).iter().filter(|it| it.is_ok()).count();
            deleted += done as u64;
            if done < batch.len() || !goes_on() {
                return deleted;
            }
        }
        from = next;
    }
    deleted
}

/// The write that deletes this version of a needle, if it has expired. Its data is not read.
fn deletion_if_expired(
    dat: &dyn VolumeFile,
    version: Version,
    LiveEntry { offset, key, .. }: LiveEntry,
    own_from: u64,
    now_secs: u64,
) -> io::Result<Option<Write>> {
    let mut head = [0; HEAD_LEN];
    read_exact_at(dat, &mut head, offset)?;
    let head = Head::parse(&head, version).map_err(io::Error::other)?;
    let mut tail = vec![0; (head.record_len() - head.tail_start()) as usize];
    read_exact_at(dat, &mut tail, offset + head.tail_start())?;
    let tail = head.parse_tail(tail.into(), offset >= own_from).map_err(io::Error::other)?;
    let has_expired = tail.meta.expires_at_secs(tail.ts).is_some_and(|at| at <= now_secs);
    Ok(has_expired.then(|| Write::Expire { key, cookie: head.header().cookie, written: tail.ts }))
}
