//! Which volume servers share a process or a disk with this master, and which master may move now.

use std::collections::BTreeMap;

use dulse_shared::{clock::BootTime, id::ServerId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// What a volume server shares with the masters of its process.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Colocation {
    /// Its disk can be removed, and the masters keep running.
    Separate,
    /// The master stops with it.
    SameProcess {
        /// As in `--peers`.
        master: String,
    },
    /// The master's state is on its disk.
    SameDisk {
        /// As in `--peers`.
        master: String,
        /// Whether another disk can take the master.
        has_spare: bool,
    },
}

/// Of the volume servers in one process.
pub type Colocations = BTreeMap<ServerId, Colocation>;

#[derive(Default)]
pub struct ColocationBoard {
    pub own: Mutex<Colocations>,
    pub permission: Mutex<Option<Permission>>,
}

pub struct Permission {
    pub address: String,
    /// The node that is being replaced. The move is over once it is no member.
    pub node: String,
    pub renewed: BootTime,
}
