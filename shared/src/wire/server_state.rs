//! The states and the default location of a volume server, as the health report names them.

use serde::{Serialize, Serializer};

/// The data center of a server that names none, as in SeaweedFS.
pub const DEFAULT_DATA_CENTER: &str = "DefaultDataCenter";
/// The rack of a server that names none, as in SeaweedFS.
pub const DEFAULT_RACK: &str = "DefaultRack";

/// A volume server's state, as a master sees it.
///
/// Clients keep the state as text and compare it with [`ServerState::as_str`], so a state that a
/// later release adds is no error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerState {
    Alive,
    /// The server sends heartbeats, but the master avoids it.
    Unreachable,
    /// The server has announced its shutdown, and still sends heartbeats.
    Stopping,
    /// The server's heartbeats ended after it announced its shutdown.
    Stopped,
    /// The server's heartbeats ended without an announcement.
    Gone,
}

impl ServerState {
    /// The state's name in JSON, which is a released interface.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Unreachable => "unreachable",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Gone => "gone",
        }
    }

    /// The state for display, in the word that is also used for masters and gateways.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Gone => Self::Unreachable.as_str(),
            _ => self.as_str(),
        }
    }
}

impl Serialize for ServerState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
