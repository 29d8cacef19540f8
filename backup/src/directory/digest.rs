//! Lengths and checksums of backup files.

use std::{
    fs::File,
    io::{
        BufRead, BufReader, Seek, SeekFrom, {self},
    },
    path::Path,
};

use dulse_shared::wire::FileDigest;

use super::progress;

pub(crate) const BUFFER_BYTES: usize = 256 << 10;

pub(crate) fn append(digest: &mut FileDigest, bytes: &[u8]) {
    digest.bytes += bytes.len() as u64;
    digest.crc32c = crc32c::crc32c_append(digest.crc32c, bytes);
    progress::advance();
}

pub(crate) fn of_file(path: &Path) -> io::Result<FileDigest> {
    of_grown_file(path, FileDigest::default())
}

/// Extends `digest` to the whole file, reading only the bytes that it does not cover yet.
pub(crate) fn of_grown_file(path: &Path, mut digest: FileDigest) -> io::Result<FileDigest> {
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
    file.seek(SeekFrom::Start(digest.bytes))?;
    while !file.fill_buf()?.is_empty() {
        append(&mut digest, file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(digest)
}
