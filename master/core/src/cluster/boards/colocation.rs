//! Tracks which volume servers share a process or a disk with this master, and which master may
//! move to another disk now.

use std::collections::BTreeMap;

use dulse_shared::{clock::BootTime, id::ServerId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// What a volume server shares with the masters of its process.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Colocation {
    /// The volume server's disk can be removed without stopping a master.
    Separate,
    /// A master runs in the same process, and stops with the volume server.
    SameProcess {
        /// The master's address, as listed in `--peers`.
        master: String,
    },
    /// A master stores its state on the volume server's disk.
    SameDisk {
        /// The master's address, as listed in `--peers`.
        master: String,
        /// Whether the master's state can move to another disk.
        has_spare: bool,
    },
}

/// What each volume server of one process shares with a master.
pub type Colocations = BTreeMap<ServerId, Colocation>;

#[derive(Default)]
pub struct ColocationBoard {
    pub own: Mutex<Colocations>,
    pub permission: Mutex<Option<MasterMovePermit>>,
}

pub struct MasterMovePermit {
    pub address: String,
    /// The Raft node that is being replaced. The master's move is over once that node has left the
    /// Raft group.
    pub node: String,
    pub renewed: BootTime,
}
