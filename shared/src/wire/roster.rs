//! What a master tells a volume server about its roster entry.

use serde::{Deserialize, Serialize};

use super::Code;

/// The code with which a master refuses the heartbeats of a server whose data must not be served: it runs on a
/// copy of a directory, or beside a stray master.
pub const HEARTBEAT_REFUSED: Code = Code::VolumeUnavailable;

/// Replaces [`Code::OtherCluster`] if the server has volumes and the master has none. It may have lost its directory,
/// so the volume server must keep running for a recovery.
pub const MASTER_IS_EMPTY: Code = Code::VolumeNotFound;

/// The token that the roster has for a server. Only a directory that has stored it is that server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunToken {
    /// Random, drawn by the server.
    pub value: u64,
    /// Grows with every change of the roster.
    pub generation: u64,
    /// A copy of the directory has presented it too, so the server should draw a new one.
    pub is_contested: bool,
}

impl RunToken {
    pub const fn new(value: u64, generation: u64, is_contested: bool) -> Self {
        Self { value, generation, is_contested }
    }
}
