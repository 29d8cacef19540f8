//! `dulse undelete` brings deleted files back, and `dulse volume vacuum --erase` makes that impossible.

mod clocks;
mod coded;
mod commands;
mod drains;
mod erase;
mod large_files;

use std::{fs, path::Path, thread, time::Duration};

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

const VACUUM: &str = "volume vacuum --garbage-threshold=0";

/// A time between the writes before and after the call.
fn now() -> String {
    thread::sleep(Duration::from_millis(20));
    let now = OffsetDateTime::now_utc().format(&Rfc3339).unwrap();
    thread::sleep(Duration::from_millis(20));
    now
}

/// The files below `dir` that contain `marker`.
fn files_with(dir: &Path, marker: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files_with(&path, marker));
        } else if fs::read(&path).is_ok_and(|bytes| memchr::memmem::find(&bytes, marker).is_some())
        {
            found.push(path.display().to_string());
        }
    }
    found
}
