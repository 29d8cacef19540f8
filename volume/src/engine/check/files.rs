//! Checks a volume's records, and compares its index with them.

use std::io;

use dulse_shared::id::NeedleKey;

use super::finding::Finding;
use crate::{
    engine::{
        counters::Counters,
        findings::Findings,
        log::{end_of_data, load_rows},
        map::{Entry, Loader, NeedleMap},
        open::{IndexRows, Subject, Walked, continues_after, walk},
    },
    format::RowSize,
};

/// The result of checking a volume's files.
#[derive(Debug)]
pub struct Checked {
    pub findings: Findings<Finding>,
    /// The needle map according to the volume file.
    pub map: NeedleMap,
    pub counters: Counters,
    pub records: u64,
    /// The offset at which the last record ends.
    pub end: u64,
    /// The number of records in the log, which follows the compacted part of the file.
    pub log_records: u64,
}

/// Verifies every record of a volume, and compares the index with them. `progress` is called with
/// the offset reached.
pub fn check_files(subject: &Subject<'_>, progress: &mut dyn FnMut(u64)) -> io::Result<Checked> {
    let mut findings = Findings::default();
    let (by_index, is_sure) = read_index(subject)?;
    if subject.facts.is_some() && !is_sure {
        findings.push(Finding::Checkpoint);
    }
    let mut records = 0;
    let mut visit = |row: &crate::format::IndexRow| {
        records += 1;
        progress(row.offset.as_bytes());
        Ok(())
    };
    let rows = IndexRows { from: 0, is_sure };
    let walked = walk(subject, Walked::default(), subject.first(), rows, &mut visit)?;
    progress(subject.dat_len);
    let end = walked.end;
    let log_records = walked.log_records;
    let data_end = end_of_data(subject.dat, end, subject.dat_len)?;
    let covered = subject.facts.map_or(data_end, |facts| facts.checkpoint.dat_len);
    // Without a sidecar, only the index shows that the file was cut short.
    let is_truncated = subject.facts.is_none()
        && by_index.iter().any(|(_, entry)| {
            entry.size != RowSize::Tombstone && entry.offset.as_bytes() >= subject.dat_len
        });
    let has_lost_its_end =
        walked.has_lost_its_end || end < covered || is_truncated || continues_after(subject, end)?;
    let (map, counters, bad) = walked.into_map(subject.superblock.version);
    for bad in bad {
        let key = bad.row.key;
        let offset = bad.row.offset.as_bytes();
        findings.push(Finding::Record { key, offset, reason: bad.reason });
    }
    if has_lost_its_end {
        findings.push(Finding::Lost { offset: end });
    } else if data_end > end {
        findings.push(Finding::TornTail { offset: end, len: data_end - end });
    }
    compare(&map, &by_index, |key| findings.push(Finding::Index { key }));
    Ok(Checked { findings, map, counters, records, end, log_records })
}

/// The needle map according to the index, and whether the index matches the checkpoint.
fn read_index(subject: &Subject<'_>) -> io::Result<(NeedleMap, bool)> {
    let mut loader = Loader::default();
    let enter = |row: crate::format::IndexRow| {
        loader.enter(row.key, Entry { offset: row.offset, size: row.size }, |_, _, _| {});
    };
    load_rows(subject.idx, subject.width, 0..subject.idx.len()?, enter)?;
    let is_sure = match subject.facts {
        Some(facts) => {
            let range = 0..facts.checkpoint.idx_len.min(subject.idx.len()?);
            let found = load_rows(subject.idx, subject.width, range, |_| {})?;
            facts.checkpoint.is_of_copy()
                || found == (facts.checkpoint.idx_len, facts.checkpoint.idx_crc32c)
        }
        None => false,
    };
    Ok((loader.finish(|_, _, _| {}), is_sure))
}

/// Calls `differs` for every needle that is live in only one map, or has different versions in
/// them.
fn compare(one: &NeedleMap, other: &NeedleMap, mut differs: impl FnMut(NeedleKey)) {
    let live = |map: &NeedleMap, key| map.lookup(key).filter(|e| e.size != RowSize::Tombstone);
    for (key, _) in one.iter() {
        if live(one, key) != live(other, key) {
            differs(key);
        }
    }
    for (key, _) in other.iter().filter(|(key, _)| one.lookup(*key).is_none()) {
        if live(other, key).is_some() {
            differs(key);
        }
    }
}
