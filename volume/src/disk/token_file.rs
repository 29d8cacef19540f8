//! `run.json`: the tokens by which the masters tell a data directory from older copies of it. Stored from
//! feature level 4 on.

use serde::{Deserialize, Serialize};

use super::JsonFile;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DirectoryTokens {
    /// The masters' sequence number for the last token that they are known to have recorded.
    pub(crate) generation: u64,
    /// The last token that the masters are known to have recorded, followed by those generated
    /// since.
    pub(crate) values: Vec<u64>,
}

impl JsonFile for DirectoryTokens {
    const NAME: &str = "run.json";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/run-tokens-1.json").trim_end();
        let tokens = DirectoryTokens { generation: 7, values: vec![u64::MAX, 12] };
        assert_eq!(serde_json::from_str::<DirectoryTokens>(stored).unwrap(), tokens);
        assert_eq!(serde_json::to_string(&tokens).unwrap(), stored);
    }
}
