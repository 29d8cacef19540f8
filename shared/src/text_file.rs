//! Small text files that people edit: settings, keys and certificates.
//!
//! Windows editors add a byte order mark, and PowerShell's `>` writes UTF-16. Neither changes what a file means.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read},
    path::Path,
};

use encoding_rs::UTF_8;

/// The size limit of a configuration or key file. The largest real one is a system's CA bundle, of
/// a few hundred KiB.
const MAX_BYTES: u64 = 16 << 20;

/// Reads a text file, whose byte order mark selects UTF-16. Fails on bytes that are invalid in its
/// encoding.
pub fn read(path: &Path) -> io::Result<String> {
    match read_lossy(path)? {
        (text, false) => Ok(text),
        (_, true) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "invalid text encoding: save the file as UTF-8",
        )),
    }
}

/// Like [`read`], for formats whose comments may be in any 8-bit encoding. Also returns whether
/// invalid bytes were replaced.
pub(crate) fn read_lossy(path: &Path) -> io::Result<(String, bool)> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!(
            "the file is larger than {} MiB, the limit for a configuration or key file",
            MAX_BYTES >> 20
        )));
    }
    let (text, _, had_errors) = UTF_8.decode(&bytes);
    // Joined files have a byte order mark before each part.
    Ok((text.replace('\u{feff}', ""), had_errors))
}

/// Decodes text that a client has sent, such as JSON from .NET, without its byte order mark. Invalid
/// bytes are replaced.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode_with_bom_removal(bytes).0
}

/// Strips all leading byte order marks. Stored policies can have several.
pub fn without_marks(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_leading_marks_are_stripped() {
        assert_eq!(without_marks("\u{feff}\u{feff}{}"), "{}");
    }

    fn read_of(bytes: &[u8]) -> io::Result<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read(file.path())
    }

    #[test]
    fn a_file_reads_the_same_however_it_was_saved_or_joined() {
        let joined = "\u{feff}é\n\u{feff}b\n";
        let utf_16: Vec<u8> = joined.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in ["é\nb\n".as_bytes(), joined.as_bytes(), &utf_16] {
            assert_eq!(read_of(bytes).unwrap(), "é\nb\n");
        }
        assert!(read_of(b"caf\xe9").unwrap_err().to_string().contains("save the file as UTF-8"));
    }
}
