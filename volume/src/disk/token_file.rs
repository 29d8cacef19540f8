//! `run.json`: the tokens by which the masters tell a data directory from older copies of it. Stored from
//! feature level 4 on.

use serde::{Deserialize, Serialize};

use super::JsonFile;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tokens {
    /// The generation of the last token that the masters are known to have recorded.
    pub(crate) generation: u64,
    /// That token, and those that were drawn since.
    pub(crate) values: Vec<u64>,
}

impl JsonFile for Tokens {
    const NAME: &str = "run.json";
}
