//! A path as text, for output that a script reads.

use std::{os::unix::ffi::OsStrExt, path::Path};

/// Writes each byte that is not UTF-8 as `\xE9`. `Path::display` would give all such bytes one
/// replacement character, and so give different files one name.
pub(crate) fn path_text(path: &Path) -> String {
    let mut text = String::new();
    for chunk in path.as_os_str().as_bytes().utf8_chunks() {
        text += chunk.valid();
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02X}")));
    }
    text
}
