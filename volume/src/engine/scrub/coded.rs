//! The scrub of an erasure-coded volume. Every member verifies its stub, and the first member has
//! the holders verify their shards. A holder that finds corruption tells the masters, which have
//! the shard rebuilt.

use std::{collections::BTreeSet, io, ops::Range};

use dulse_shared::{id::Fid, wire::ScrubFinding};

use super::{ScrubEnd, ScrubFindings, cold_file::Pace};
use crate::{
    disk::Stub,
    engine::{base::stub_file, volume::Volume},
    erasure::{BaseReader, MAX_LOST_PAGES, PAGE_BYTES},
};

/// The number of pages that a shard's holder verifies for one request.
const PAGES_AT_ONCE: u64 = 1024;

/// The number of bytes that a scrub of this replica verifies: its file, and also the shards if it
/// is the first member of an erasure-coded volume.
pub(crate) fn bytes_to_scrub(volume: &Volume) -> u64 {
    let file = stub_file(volume);
    let base = file.as_ref().and_then(|file| shards_to_verify(volume, file.stub()?));
    let pages = base.map_or(0, |BaseReader { descriptor, .. }| {
        descriptor.code.total_shards() as u64 * descriptor.shard_pages()
    });
    volume.report().size_bytes + pages * PAGE_BYTES as u64
}

fn shards_to_verify(volume: &Volume, stub: &Stub) -> Option<BaseReader> {
    let is_first = volume.config().members.first() == Some(&volume.me);
    stub.base().ok().filter(|_| is_first)
}

/// Adds to the `findings` about the stub's own records.
pub(super) fn scrub_coded(
    volume: &Volume,
    stub: &Stub,
    findings: ScrubFindings,
    pace: &Pace<'_>,
) -> ScrubEnd {
    let mut scrub = CodedScrub { volume, stub, findings, corrupt: BTreeSet::new() };
    if let Err(error) = stub.verify_rows() {
        let dir = volume.dir().path().display();
        scrub.found(format!("{error} in {dir}; it is rewritten from the shards"));
    }
    if let Some(base) = shards_to_verify(volume, stub) {
        for number in 0..base.descriptor.code.total_shards() {
            if !scrub.shard(&base, number, pace) {
                return ScrubEnd::Stopped;
            }
        }
        if let Err(error) = scrub.list_lost_needles(&base) {
            scrub.found(format!("cannot list the needles in corrupt pages: {error}"));
        }
    }
    if volume.published().dat.stub().map(Stub::generation) != Some(stub.generation()) {
        return ScrubEnd::Replaced;
    }
    ScrubEnd::Complete(scrub.findings)
}

struct CodedScrub<'a> {
    volume: &'a Volume,
    stub: &'a Stub,
    findings: ScrubFindings,
    /// The numbers of the pages that are corrupt in at least one shard.
    corrupt: BTreeSet<u64>,
}

impl CodedScrub<'_> {
    /// Has the holder of shard `number` verify it, and records the findings. Returns `false` if
    /// `pace` stopped the scrub.
    fn shard(&mut self, base: &BaseReader, number: usize, pace: &Pace<'_>) -> bool {
        let end = base.descriptor.shard_pages();
        let mut count = 0;
        let holder = base.holder(number);
        let shard = base.descriptor.shard_id(number);
        let server = base.access.name_of(holder);
        for first in (0..end).step_by(PAGES_AT_ONCE as usize) {
            let pages = first..end.min(first + PAGES_AT_ONCE);
            if !pace((pages.end - first) * PAGE_BYTES as u64) {
                return false;
            }
            match base.wait_for(async move |base| base.access.scrub(holder, shard, pages).await) {
                Ok(corrupt) => {
                    count += corrupt.len();
                    let free_slots = MAX_LOST_PAGES.saturating_sub(self.corrupt.len());
                    self.corrupt.extend(corrupt.into_iter().take(free_slots));
                }
                Err(error) => {
                    self.found(format!("cannot verify shard {number} on {server}: {error}"));
                    return true;
                }
            }
        }
        if count > 0 {
            self.found(format!(
                "shard {number} on {server} has {count} corrupt pages; it is rebuilt from the others"
            ));
        }
        true
    }

    /// Reports the live needles with a page that cannot be reconstructed.
    fn list_lost_needles(&mut self, base: &BaseReader) -> io::Result<()> {
        let descriptor = &base.descriptor;
        let data_shards = 0..descriptor.code.data_shards();
        let affected = self.corrupt.iter().flat_map(|page| {
            data_shards.clone().map(|shard| descriptor.range_in_page(shard, *page))
        });
        let mut lost: Vec<Range<u64>> =
            affected.filter(|range| base.read_blocking(range.clone()).is_err()).collect();
        if lost.is_empty() {
            return Ok(());
        }
        lost.sort_unstable_by_key(|range| range.start);
        self.stub.rows(|row| {
            let key = row.key;
            let offset = row.offset.as_bytes();
            let next = lost.get(lost.partition_point(|range| range.end <= offset));
            if next.is_some_and(|range| range.start < row.end())
                && self.volume.locate(key).is_some_and(|live| live.offset == offset)
            {
                let fid = Fid { volume: self.volume.id(), key, cookie: row.cookie }.to_string();
                let reason = "a page of it is corrupt or unreachable in too many shards".to_owned();
                self.findings.push(ScrubFinding { offset, key: Some(key), fid: Some(fid), reason });
            }
            Ok(())
        })
    }

    fn found(&mut self, reason: String) {
        tracing::error!(volume = %self.volume.id(), "scrub: {reason}");
        self.findings.push(ScrubFinding { offset: 0, key: None, fid: None, reason });
    }
}
