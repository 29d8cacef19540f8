//! Merges all `.ecx` and `.ecj` files of a volume. A needle is deleted if any of them says so.
//!
//! An unreadable file is an error, because it may be the only record of a delete.

use std::{io, path::Path, sync::Arc};

use dulse_shared::id::NeedleKey;

use super::{encoding::different_encodings, sources::EcVolume};
use crate::{
    disk::{Disk, OpenMode, VolumeFile, read_exact_at},
    engine::log::load_rows,
    format::{IndexRow, OffsetWidth, RowSize},
    offline::directory::OfflineError,
};

/// The maximum number of index rows in one volume. They are all held in memory, at 24 bytes each.
const MAX_ROWS: u64 = 200_000_000;
const KEY_BYTES: u64 = 8;
const JOURNAL_READ_BYTES: u64 = KEY_BYTES << 16;

#[derive(Debug)]
pub(super) struct Index {
    pub(super) width: OffsetWidth,
    /// The rows of the live needles, sorted by offset.
    pub(super) live: Vec<IndexRow>,
    pub(super) deleted: u64,
    /// The highest key, live or deleted.
    pub(super) last_key: Option<NeedleKey>,
}

struct Input<'a> {
    path: &'a Path,
    file: Arc<dyn VolumeFile>,
    len: u64,
}

impl<'a> Input<'a> {
    fn open(disk: &dyn Disk, path: &'a Path) -> Result<Self, OfflineError> {
        let file = disk.open(path, OpenMode::Read).map_err(OfflineError::at(path))?;
        let len = file.len().map_err(OfflineError::at(path))?;
        Ok(Self { path, file, len })
    }
}

impl Index {
    pub(super) fn read(
        disk: &dyn Disk,
        volume: &EcVolume,
        warnings: &mut Vec<String>,
    ) -> Result<Self, OfflineError> {
        let copies = volume.indexes.iter().map(|path| Input::open(disk, path));
        let mut copies = copies.collect::<Result<Vec<_>, _>>()?;
        copies.sort_by_key(|copy| std::cmp::Reverse(copy.len));
        let Some((longest, others)) = copies.split_first() else {
            return Err(OfflineError(format!(
                "no directory contains {}: add the directories of all servers, including those of \
                 -dir.idx",
                volume.name.with_suffix("ecx")
            )));
        };
        let width = detect_width(longest)?;
        let mut rows = Vec::with_capacity(longest.len as usize / width.row_len());
        load_rows(&*longest.file, width, 0..longest.len, |row| rows.push(row))
            .map_err(OfflineError::at(longest.path))?;
        for copy in others {
            if !merge(&mut rows, copy, width).map_err(OfflineError::at(copy.path))? {
                return Err(different_encodings(longest.path, copy.path, "the index entries"));
            }
            if copy.len < longest.len {
                warnings.push(format!("{} is truncated; using a longer copy", copy.path.display()));
            }
        }
        for path in &volume.journals {
            let journal = Input::open(disk, path)?;
            let unknown = apply_journal(&mut rows, &journal).map_err(OfflineError::at(path))?;
            let path = path.display();
            if unknown > 0 {
                warnings.push(format!("{path} deletes {unknown} keys that are not in the index"));
            }
            if !journal.len.is_multiple_of(KEY_BYTES) {
                warnings.push(format!("ignoring the incomplete last entry of {path}"));
            }
        }
        let last_key = rows.last().map(|row| row.key);
        let all = rows.len();
        rows.retain(|row| row.size != RowSize::Tombstone);
        rows.sort_unstable_by_key(|row| row.offset);
        Ok(Self { width, deleted: (all - rows.len()) as u64, live: rows, last_key })
    }
}

/// Detects the offset width at which the index consists of valid rows with ascending keys.
fn detect_width(index: &Input<'_>) -> Result<OffsetWidth, OfflineError> {
    let path = index.path.display();
    for width in [OffsetWidth::Four, OffsetWidth::Five] {
        let mut last = None;
        let mut is_sorted = true;
        let (end, _) = load_rows(&*index.file, width, 0..index.len, |row| {
            is_sorted &= last < Some(row.key);
            last = Some(row.key);
        })
        .map_err(OfflineError::at(index.path))?;
        if end != index.len || !is_sorted {
            continue;
        }
        if index.len / width.row_len() as u64 > MAX_ROWS {
            return Err(OfflineError(format!(
                "{path} exceeds the limit of {MAX_ROWS} needles: convert this volume with \
                 `ec.decode` in `weed shell`"
            )));
        }
        return Ok(width);
    }
    Err(OfflineError(format!(
        "{path} is truncated or corrupt: replace it with another server's copy"
    )))
}

/// Applies the deletes of another copy. Returns whether it otherwise equals the start of `rows`.
fn merge(rows: &mut [IndexRow], copy: &Input<'_>, width: OffsetWidth) -> io::Result<bool> {
    let mut rows = rows.iter_mut();
    let mut agrees = true;
    let (end, _) = load_rows(&*copy.file, width, 0..copy.len, |theirs| {
        match rows.next().filter(|ours| (ours.key, ours.offset) == (theirs.key, theirs.offset)) {
            Some(ours) if theirs.size == RowSize::Tombstone => ours.size = RowSize::Tombstone,
            Some(ours) => agrees &= ours.size == RowSize::Tombstone || ours.size == theirs.size,
            None => agrees = false,
        }
    })?;
    Ok(agrees && copy.len - end < width.row_len() as u64)
}

/// Applies the deletes of an `.ecj` journal to `rows`. Returns the number of its keys that have no
/// row.
fn apply_journal(rows: &mut [IndexRow], journal: &Input<'_>) -> io::Result<u64> {
    let mut unknown = 0;
    for offset in (0..journal.len).step_by(JOURNAL_READ_BYTES as usize) {
        let mut keys = vec![0; JOURNAL_READ_BYTES.min(journal.len - offset) as usize];
        read_exact_at(&*journal.file, &mut keys, offset)?;
        for key in keys.as_chunks().0 {
            match rows.binary_search_by_key(&u64::from_be_bytes(*key), |row| row.key.as_u64()) {
                Ok(position) => rows[position].size = RowSize::Tombstone,
                Err(_) => unknown += 1,
            }
        }
    }
    Ok(unknown)
}
