//! Small JSON files of a data directory, which are replaced as a whole.

use std::io;

use serde::{Serialize, de::DeserializeOwned};

use super::{DataDir, durable_replace, read_small_file};

pub(crate) trait JsonFile: Default + Serialize + DeserializeOwned {
    const NAME: &str;

    /// Reads the file from `dir`, or returns the default value if the file does not exist.
    fn read(dir: &DataDir) -> io::Result<Self> {
        match read_small_file(&**dir.files(), &dir.path().join(Self::NAME))? {
            Some(bytes) => Ok(serde_json::from_slice(&bytes)?),
            None => Ok(Self::default()),
        }
    }

    fn write(&self, dir: &DataDir) -> io::Result<()> {
        durable_replace(&**dir.files(), &dir.path().join(Self::NAME), &serde_json::to_vec(self)?)
    }
}
