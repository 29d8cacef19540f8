//! Small text files that people edit: settings, keys and certificates.
//!
//! Windows editors add a byte order mark, and PowerShell's `>` writes UTF-16. Neither changes what a file means.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// The size limit of a configuration or key file. The largest real one is a system's CA bundle, of
/// a few hundred KiB.
const MAX_BYTES: u64 = 16 << 20;

/// Reads a UTF-8 or UTF-16 text file, and removes its byte order mark.
pub fn read(path: &Path) -> io::Result<String> {
    String::from_utf8(read_bytes(path)?).map_err(|_| invalid_encoding())
}

/// Like [`read`], for formats whose comments may be in any 8-bit encoding.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!(
            "the file is larger than {} MiB, the limit for a configuration or key file",
            MAX_BYTES >> 20
        )));
    }
    match bytes.as_slice() {
        [0xEF, 0xBB, 0xBF, rest @ ..] => Ok(rest.to_vec()),
        [0xFF, 0xFE, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => Ok(bytes),
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<Vec<u8>> {
    let (pairs, []) = bytes.as_chunks() else { return Err(invalid_encoding()) };
    let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
    String::from_utf16(&units).map(String::into_bytes).map_err(|_| invalid_encoding())
}

fn invalid_encoding() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "invalid text encoding: save the file as UTF-8")
}
