//! The directories whose disks are worn. Their workers write the list, and heartbeats read it.

use std::{collections::HashMap, path::PathBuf};

use parking_lot::Mutex;

use super::Store;
use crate::disk::DataDir;

#[derive(Debug, Default)]
pub(crate) struct WornDisks(Mutex<HashMap<PathBuf, u64>>);

impl WornDisks {
    pub(crate) fn of(store: &Store) -> &Self {
        &store.0.worn_disks
    }

    /// The least number of bad sectors that the directory's disk has had, if it is worn.
    pub(crate) fn sectors_of(&self, dir: &DataDir) -> Option<u64> {
        self.0.lock().get(dir.path()).copied()
    }

    pub(crate) fn set(&self, dir: &DataDir, sectors: Option<u64>) {
        let mut worn = self.0.lock();
        match sectors {
            Some(sectors) => worn.insert(dir.path().to_owned(), sectors),
            None => worn.remove(dir.path()),
        };
    }
}
