//! Cluster events, as recorded by one master.

use serde::{Deserialize, Serialize};

/// The response of `/cluster/events`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventList {
    /// The events, oldest first: all that the master retains, or those after `since`.
    pub events: Vec<ClusterEvent>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// When the master recorded the event, in Unix milliseconds. Unique within one master.
    pub at_ms: u64,
    pub kind: EventKind,
    /// The `host:port` of the affected server.
    pub server: String,
    /// A human-readable message.
    pub text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A volume server sent its first heartbeat since this master started.
    Joined,
    /// A volume server stopped, crashed or became unreachable.
    Left,
    /// A volume server that had left is reachable again.
    Returned,
    /// A volume server restarted before its absence was detected.
    Restarted,
    /// A different master became the leader.
    LeaderChanged,
    ReplicaMissing,
    RepairStarted,
    RepairFinished,
    MoveStarted,
    MoveEnded,
    VolumeFull,
    /// A volume server has found or repaired corrupt needles.
    Corruption,
    MasterJoined,
    MasterLeft,
    MasterReturned,
    MasterRemoved,
    /// An administrator has confirmed an action on the admin pages.
    Action,
    /// Several events of repairs, in one line of the cluster page.
    Repairs,
    Moves,
}

impl EventKind {
    /// Whether the event is about a volume server's presence or the leader. All others are routine
    /// activity.
    pub const fn is_major(self) -> bool {
        matches!(
            self,
            Self::Joined | Self::Left | Self::Returned | Self::Restarted | Self::LeaderChanged
        )
    }

    /// A short label for display.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::Left => "left",
            Self::Returned => "returned",
            Self::Restarted => "restarted",
            Self::LeaderChanged => "leader changed",
            Self::ReplicaMissing => "replica missing",
            Self::RepairStarted => "repair started",
            Self::RepairFinished => "repair finished",
            Self::MoveStarted => "move started",
            Self::MoveEnded => "move ended",
            Self::VolumeFull => "volume full",
            Self::Corruption => "corruption",
            Self::MasterJoined => "master joined",
            Self::MasterLeft => "master left",
            Self::MasterReturned => "master returned",
            Self::MasterRemoved => "master removed",
            Self::Action => "action",
            Self::Repairs => "repairs",
            Self::Moves => "moves",
        }
    }
}
