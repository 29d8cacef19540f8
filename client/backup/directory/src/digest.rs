//! Lengths and checksums of backup files.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    path::Path,
};

use dulse_shared::wire::FileDigest;

pub(crate) const BUFFER_BYTES: usize = 256 << 10;

pub(crate) fn append(digest: &mut FileDigest, bytes: &[u8]) {
    digest.bytes += bytes.len() as u64;
    digest.crc32c = crc32c::crc32c_append(digest.crc32c, bytes);
}

pub(crate) fn of_file(path: &Path) -> io::Result<FileDigest> {
    let mut file = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
    let mut digest = FileDigest::default();
    while !file.fill_buf()?.is_empty() {
        append(&mut digest, file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(digest)
}
