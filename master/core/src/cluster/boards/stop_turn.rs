//! Which server may stop next in a rolling restart.
//!
//! A turn only bridges the time from its grant until the server is down: health findings take over from
//! there. It is therefore short, and not replicated.

use std::time::Duration;

use dulse_shared::{clock::BootTime, id::ServerId, wire::Member};

use crate::cluster::Cluster;

/// A server that has not stopped this long after its grant loses the turn.
const TURN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct StopTurns {
    /// The term of the last request, and when the first one in that term arrived.
    pub term: Option<(u64, BootTime)>,
    pub current: Option<StopTurn>,
}

pub struct StopTurn {
    /// The server as the operator named it.
    pub address: String,
    /// Its run at that time. The turn ends with the next one.
    pub(crate) holder: Member,
    /// All volume servers of its process: one for each disk.
    pub servers: Vec<ServerId>,
    pub(crate) granted_at: BootTime,
}

impl StopTurns {
    /// The current turn, unless it has ended.
    pub fn open(&mut self, cluster: &Cluster) -> Option<&StopTurn> {
        self.current.take_if(|turn| !turn.is_open(cluster));
        self.current.as_ref()
    }
}

impl StopTurn {
    fn is_open(&self, cluster: &Cluster) -> bool {
        let Member { server, run } = self.holder;
        cluster.clock.since(self.granted_at) < TURN
            && cluster
                .read(|_, topology| topology.server(server).is_some_and(|it| it.incarnation == run))
    }
}
