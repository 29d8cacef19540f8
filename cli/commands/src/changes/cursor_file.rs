//! The file in which `dulse changes` keeps its cursors. The file is replaced atomically, by one
//! process at a time.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{disk::replace_file, id::VolumeId};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// The position in each volume's change feed. A cursor is empty until the volume's initial listing
/// has begun.
pub(super) type Cursors = BTreeMap<VolumeId, String>;

#[derive(Serialize, Deserialize)]
struct CursorDocument {
    format: u32,
    cursors: Vec<(VolumeId, String)>,
}

pub(super) struct CursorFile {
    path: PathBuf,
    pub(super) saved: Cursors,
    _lock: File,
}

impl CursorFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let lock = File::create(path.with_added_extension("lock"))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another process uses it"),
            TryLockError::Error(error) => error,
        })?;
        let saved = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Cursors::new(),
            bytes => decode(&bytes?)?,
        };
        Ok(Self { path: path.to_owned(), saved, _lock: lock })
    }

    pub(super) fn save(&mut self, cursors: &Cursors) -> io::Result<()> {
        let stored =
            CursorDocument { format: FORMAT, cursors: cursors.clone().into_iter().collect() };
        replace_file(&self.path, &serde_json::to_vec(&stored)?)?;
        self.saved.clone_from(cursors);
        Ok(())
    }
}

fn decode(bytes: &[u8]) -> io::Result<Cursors> {
    match serde_json::from_slice(bytes) {
        Ok(CursorDocument { format: FORMAT, cursors }) => Ok(cursors.into_iter().collect()),
        _ if bytes.is_empty() => Ok(Cursors::new()),
        _ => Err(io::Error::other("it is not a cursor file of this version: choose another name")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn format_1_is_pinned() {
        let cursors = super::decode(br#"{"format":1,"cursors":[[3,"a"],[4,""]]}"#).unwrap();
        assert_eq!((cursors.len(), &*cursors[&"3".parse().unwrap()]), (2, "a"));
        assert!(super::decode(br#"{"format":2,"cursors":[]}"#).is_err());
    }
}
