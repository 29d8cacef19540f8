//! Flips bits in a master's catalog file.
//!
//! Most of the file is free pages, where a flip proves nothing. So S3 runs store one object that is
//! never changed, the canary, and the flip hits every occurrence of its row.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use crate::process::eventually;

pub const CANARY_KEY: &str = "canary-object";
/// The canary's content type, which is part of the row's value.
pub const CANARY_TYPE: &str = "text/canary-value";
/// Snapshots are taken every few seconds.
const LIMIT: Duration = Duration::from_secs(30);

/// The catalog file under a server's directory, once a snapshot has written the canary to it.
pub fn await_canary(dir: &Path) -> PathBuf {
    eventually("a snapshot has the canary, which only S3 runs store", LIMIT, || {
        sleep(Duration::from_millis(100));
        let paths = [dir.join("catalog.redb"), dir.join("master/catalog.redb")];
        paths.into_iter().find(|path| {
            fs::read(path).is_ok_and(|bytes| offsets(&bytes, CANARY_TYPE).next().is_some())
        })
    })
}

/// Flips one random bit of the canary's key or value.
pub fn flip_canary_bit(path: &Path) {
    let text = if rand::random() { CANARY_KEY } else { CANARY_TYPE };
    let byte = rand::random_range(0..text.len());
    let bit = rand::random_range(0..8);
    println!("    bit {bit} of byte {byte} of {text}");
    let bytes = fs::read(path).unwrap();
    let file = OpenOptions::new().write(true).open(path).unwrap();
    let found: Vec<usize> = offsets(&bytes, text).map(|start| start + byte).collect();
    assert!(!found.is_empty(), "{} does not contain {text}", path.display());
    for offset in found {
        file.write_all_at(&[bytes[offset] ^ (1 << bit)], offset as u64).unwrap();
    }
}

fn offsets(bytes: &[u8], text: &str) -> impl Iterator<Item = usize> {
    let windows = bytes.windows(text.len()).enumerate();
    windows.filter(|(_, window)| *window == text.as_bytes()).map(|(offset, _)| offset)
}
