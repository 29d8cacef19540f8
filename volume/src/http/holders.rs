//! Caches, for each volume that this server lacks, the server that last served a read of it, so
//! that most forwarded reads need no lookup at a master.
//!
//! An entry is only a hint. The replica checks its own lease, and only its successful responses are
//! used.

use std::{collections::HashMap, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId, net::gateway::ServerPorts};
use parking_lot::Mutex;

/// How long a cached server is used without a lookup. It is shorter than the time in which the
/// masters notice a silent server.
const TTL: Duration = Duration::from_secs(1);
/// The maximum number of cached volumes. When it is reached, the cache is cleared.
const MAX_ENTRIES: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct HolderCache(Mutex<HashMap<VolumeId, (BootTime, ServerPorts)>>);

impl HolderCache {
    pub(super) fn find(&self, volume: VolumeId, now: BootTime) -> Option<ServerPorts> {
        let entries = self.0.lock();
        let (noted, server) = entries.get(&volume)?;
        (now.since(*noted) < TTL).then(|| server.clone())
    }

    /// The server that last served this volume, even if its cache entry has expired.
    pub(super) fn last(&self, volume: VolumeId) -> Option<ServerPorts> {
        self.0.lock().get(&volume).map(|(_, server)| server.clone())
    }

    pub(super) fn note(&self, volume: VolumeId, server: ServerPorts, now: BootTime) {
        let mut entries = self.0.lock();
        if entries.len() >= MAX_ENTRIES {
            entries.clear();
        }
        entries.insert(volume, (now, server));
    }

    pub(super) fn forget(&self, volume: VolumeId) {
        self.0.lock().remove(&volume);
    }
}
