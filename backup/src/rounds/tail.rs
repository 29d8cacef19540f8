//! Verifies and indexes the records that were appended to a backed-up volume.
//!
//! After a vacuum the same record has a different offset on the server. So the index rows are
//! computed from the records, or rebased if a corrupt record makes the server's rows necessary.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
};

use dulse_shared::id::NeedleKey;
use dulse_volume::{
    engine::{map::Entry, open::Files, records::Scanner},
    format::{IndexRow, Offset, OffsetWidth, RowSize, record_len},
};

use super::{
    needles::{IndexedNeedles, KeyFilter},
    volume_files::open_files,
};
use crate::directory::{ServerRows, VolumeEntry, progress};

/// A [`crate::directory::IndexTail`] that returns what the new records add to the digest.
pub(crate) fn index_tail(volume: &VolumeEntry, dir: &Path) -> io::Result<u64> {
    let files = open_files(volume, dir)?;
    let start = volume.files[0].bytes;
    let mut scanner =
        Scanner::new(&*files.dat, files.superblock.version, start, start, files.dat_len);
    append_to_index(volume, dir, &files, || {
        let record = scanner.advance()?.transpose();
        let record =
            record.map_err(|error| invalid(&format!("a new record is corrupt: {error}")))?;
        Ok(record.map(|record| (record.key, RowSize::of_log(record.size))))
    })
}

/// Like [`index_tail`], but takes the keys and sizes from the server's rows, and reads no record.
pub(crate) fn append_rows(volume: &VolumeEntry, dir: &Path, rows: &ServerRows) -> io::Result<u64> {
    let width = if rows.is_large { OffsetWidth::Five } else { OffsetWidth::Four };
    let mut rows = rows.bytes.chunks(width.row_len());
    append_to_index(volume, dir, &open_files(volume, dir)?, || {
        let Some(bytes) = rows.next() else { return Ok(None) };
        let row =
            IndexRow::parse(bytes, width).ok_or_else(|| invalid("an index row is invalid"))?;
        Ok(Some((row.key, row.size)))
    })
}

/// Appends a row for each record that `next` describes, in file order. They must fill the file
/// beyond the entry's length. Returns their change to the digest.
fn append_to_index(
    volume: &VolumeEntry,
    dir: &Path,
    files: &Files,
    mut next: impl FnMut() -> io::Result<Option<(NeedleKey, RowSize)>>,
) -> io::Result<u64> {
    let [_, idx_path, _] = volume.paths(dir);
    let mut idx = BufWriter::new(File::options().append(true).open(idx_path)?);
    let mut end = volume.files[0].bytes;
    let mut bytes = Vec::new();
    let mut latest = HashMap::new();
    let mut changed = KeyFilter::new();
    while let Some((key, size)) = next()? {
        let len = record_len(size.body_len(), files.superblock.version);
        let offset = Offset::from_bytes(end)
            .filter(|offset| files.width.end_of(*offset, len).is_some())
            .ok_or_else(|| invalid("its copy would exceed the maximum file size"))?;
        end += len;
        bytes.clear();
        IndexRow { key, offset, size }.write_to(&mut bytes, files.width);
        idx.write_all(&bytes)?;
        latest.insert(key, Entry { offset, size });
        changed.insert(key);
        progress::advance();
    }
    idx.flush()?;
    if end != files.dat_len {
        return Err(invalid("the index rows do not match the new records"));
    }
    Ok(IndexedNeedles::read(volume, dir, &changed)?.digest_change(&latest))
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}
