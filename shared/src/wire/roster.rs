//! What a master tells a volume server about its roster entry.

use serde::{Deserialize, Serialize};

use super::Code;

/// The error code with which a master refuses the heartbeats of a server whose data must not be
/// served, because it runs on a copy of a data directory, or beside a stray master.
pub const HEARTBEAT_REFUSED: Code = Code::VolumeUnavailable;

/// The error code that a master returns instead of [`Code::OtherCluster`] if the volume server has
/// volumes and the master has none. The master may have lost its directory, so the volume server
/// must keep running for a recovery.
pub const MASTER_IS_EMPTY: Code = Code::VolumeNotFound;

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
