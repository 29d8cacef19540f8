//! Finds the corrupt live records of a volume's copy.

use std::{collections::HashMap, io, path::Path};

use dulse_shared::id::{NeedleKey, Ts};
use dulse_volume::{
    disk::read_exact_at,
    engine::{
        map::NeedleMap,
        open::{BadRecord, Files, IndexRows, Walked, walk},
    },
    format::{HEAD_LEN, HEADER_LEN, Head, IndexRow, NeedleHeader, record_len},
};

use super::volume_files::{facts_of, open_files};
use crate::directory::{CorruptRecord, Scan, VolumeEntry, progress};

pub(super) fn scan(
    volume: &VolumeEntry,
    dir: &Path,
    earlier: Scan,
) -> io::Result<Vec<CorruptRecord>> {
    let files = open_files(volume, dir)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let mut unchanged: HashMap<NeedleKey, CorruptRecord> =
        earlier.corrupt.iter().map(|record| (record.key, *record)).collect();
    let (_, bad) = walk_from(volume, &files, &earlier, |row| {
        unchanged.remove(&row.key);
    })?;
    let mut corrupt: Vec<CorruptRecord> = unchanged.into_values().collect();
    let own_from = facts_of(volume).map_or(u64::MAX, |facts| facts.own_from);
    for BadRecord { row, .. } in bad {
        corrupt.push(describe(&files, &row, own_from)?);
    }
    corrupt.sort_by_key(|record| record.offset);
    Ok(corrupt)
}

/// Scans the records that `earlier` does not cover. Returns their map, and the corrupt live ones.
pub(super) fn walk_from(
    volume: &VolumeEntry,
    files: &Files,
    earlier: &Scan,
    mut visit: impl FnMut(&IndexRow),
) -> io::Result<(NeedleMap, Vec<BadRecord>)> {
    let subject = files.subject(facts_of(volume));
    let [dat, idx, _] = earlier.files;
    let rows = IndexRows { from: idx.bytes, is_sure: true };
    let mut visit = |row: &IndexRow| {
        visit(row);
        progress::advance();
        Ok(())
    };
    let walked =
        walk(&subject, Walked::default(), dat.bytes.max(subject.first()), rows, &mut visit)?;
    if walked.end < files.dat_len {
        let message = format!("its copy cannot be read from offset {} on", walked.end);
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let (map, _, bad) = walked.into_map(files.superblock.version);
    Ok((map, bad))
}

fn describe(files: &Files, row: &IndexRow, own_from: u64) -> io::Result<CorruptRecord> {
    let offset = row.offset.as_bytes();
    let size = row.size.body_len();
    let is_own = offset >= own_from;
    let mut header = [0; HEADER_LEN];
    read_exact_at(&*files.dat, &mut header, offset)?;
    let header =
        NeedleHeader::parse(&header).ok().filter(|it| (it.key, it.size) == (row.key, size));
    let ts = if header.is_some() && is_own { verified_timestamp(files, offset)? } else { None };
    let len = record_len(size, files.superblock.version);
    let cookie = header.map(|header| header.cookie);
    Ok(CorruptRecord { key: row.key, offset, len, size, cookie, ts, is_own })
}

/// The timestamp of the record at `offset`, if the checksum of its head and tail is right.
fn verified_timestamp(files: &Files, offset: u64) -> io::Result<Option<Ts>> {
    let mut head = [0; HEAD_LEN];
    read_exact_at(&*files.dat, &mut head, offset)?;
    let Ok(head) = Head::parse(&head, files.superblock.version) else { return Ok(None) };
    let mut tail = vec![0; head.tail_len() as usize];
    read_exact_at(&*files.dat, &mut tail, offset + head.tail_start())?;
    Ok(head.parse_tail(tail.into(), true).ok().map(|tail| tail.ts))
}
