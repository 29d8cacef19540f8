//! What a master tells a volume server about its roster entry.

use serde::{Deserialize, Serialize};

/// The identity token that the masters' roster has for a volume server. Only a data directory that
/// has stored this token is accepted as that server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunToken {
    /// The token itself, a random number that the volume server generated.
    pub value: u64,
    /// The roster generation, which grows with every change of the roster.
    pub generation: u64,
    /// Whether a copy of the data directory has presented this token too, in which case the server
    /// should generate a new one.
    pub is_contested: bool,
}

impl RunToken {
    pub const fn new(value: u64, generation: u64, is_contested: bool) -> Self {
        Self { value, generation, is_contested }
    }
}
