//! `run.json`: the tokens by which the masters tell a data directory from older copies of it. Stored from
//! feature level 4 on.

use std::io;

use serde::{Deserialize, Serialize};

use super::{
    DataDir,
    file::{durable_replace, read_small_file},
};

const TOKEN_FILE: &str = "run.json";

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tokens {
    /// The generation of the last token that the masters are known to have recorded.
    pub(crate) generation: u64,
    /// That token, and those that were drawn since.
    pub(crate) values: Vec<u64>,
}

impl Tokens {
    /// Empty if the directory has none.
    pub(crate) fn read(dir: &DataDir) -> io::Result<Self> {
        match read_small_file(&**dir.files(), &dir.path().join(TOKEN_FILE))? {
            Some(bytes) => Ok(serde_json::from_slice(&bytes)?),
            None => Ok(Self::default()),
        }
    }

    pub(crate) fn write(&self, dir: &DataDir) -> io::Result<()> {
        durable_replace(&**dir.files(), &dir.path().join(TOKEN_FILE), &serde_json::to_vec(self)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/run-tokens-1.json").trim_end();
        let tokens = Tokens { generation: 7, values: vec![u64::MAX, 12] };
        assert_eq!(serde_json::from_str::<Tokens>(stored).unwrap(), tokens);
        assert_eq!(serde_json::to_string(&tokens).unwrap(), stored);
    }
}
