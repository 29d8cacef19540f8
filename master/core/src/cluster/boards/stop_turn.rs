//! Tracks which server may stop next in a rolling restart.
//!
//! A turn covers only the time from its grant until the server is down, after which health findings
//! block further stops. It is therefore short, and not replicated.

use std::time::Duration;

use dulse_shared::{clock::BootTime, id::ServerId, wire::Member};

use crate::topology::Topology;

/// How long a server's permission to stop in a rolling restart lasts.
const TURN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct StopTurns {
    /// The Raft term of the last request to stop, and when the first request of that term arrived.
    pub term: Option<(u64, BootTime)>,
    pub current: Option<StopTurn>,
}

pub struct StopTurn {
    /// The server's address, as the operator gave it.
    pub address: String,
    /// The server and its run when the turn was granted. The turn ends when the server restarts.
    pub(crate) holder: Member,
    /// All volume servers of the process that will stop: one for each disk.
    pub servers: Vec<ServerId>,
    pub(crate) granted_at: BootTime,
}

impl StopTurn {
    /// Whether the turn has not expired, and its server has not restarted.
    pub(crate) fn is_open(&self, topology: &Topology, now: BootTime) -> bool {
        let Member { server, run } = self.holder;
        now.since(self.granted_at) < TURN
            && topology.server(server).is_some_and(|it| it.incarnation == run)
    }
}
