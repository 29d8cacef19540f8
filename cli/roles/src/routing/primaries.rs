//! Caches each volume's primary, so that a standalone gateway can send requests there and no other
//! server has to forward them.
//!
//! An entry is only a hint, because every volume server can forward. So no request waits for a
//! lookup.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::{Fid, VolumeId},
    net::{peer::PeerClient, routes, tasks::Tasks},
    wire::queries::LookupQuery,
};
use parking_lot::Mutex;

/// The age at which a cached primary is looked up again on its next use.
const REFRESH_AFTER: Duration = Duration::from_secs(10);
const LOOKUP_LIMIT: Duration = Duration::from_secs(3);
/// The maximum number of cached volumes. The cache is cleared when it is full.
const MAX_ENTRIES: usize = 64 << 10;

pub(crate) struct Primaries {
    peers: PeerClient,
    /// Returns the cluster address of a master.
    master: Box<dyn Fn() -> Option<String> + Send + Sync>,
    tasks: Tasks,
    /// The cache, by volume: when its last lookup began, and its primary's cluster address if
    /// known.
    entries: Mutex<HashMap<VolumeId, (BootTime, Option<String>)>>,
}

impl Primaries {
    pub(crate) fn new(
        peers: PeerClient,
        master: impl Fn() -> Option<String> + Send + Sync + 'static,
        tasks: Tasks,
    ) -> Arc<Self> {
        Arc::new(Self { peers, master: Box::new(master), tasks, entries: Mutex::default() })
    }

    /// Returns the cached cluster address of the primary for the fid in `path`, if known. Starts a
    /// background lookup if the entry is missing or old.
    pub(crate) fn find(self: &Arc<Self>, path: &str) -> Option<String> {
        let volume = path.strip_prefix('/')?.parse::<Fid>().ok()?.volume;
        let now = Clock::System.boot();
        let mut entries = self.entries.lock();
        let (asked, primary) = entries.get(&volume).cloned().unzip();
        let primary = primary.flatten();
        if asked.is_none_or(|asked| now.since(asked) >= REFRESH_AFTER) {
            if entries.len() >= MAX_ENTRIES {
                entries.clear();
            }
            entries.insert(volume, (now, primary.clone()));
            self.tasks.spawn_in_background(self.clone().look_up(volume));
        }
        primary
    }

    /// Removes a failed server from the cache, until a lookup names it as a primary again.
    pub(crate) fn suspend(&self, server: &str) {
        for (_, primary) in self.entries.lock().values_mut() {
            primary.take_if(|primary| primary == server);
        }
    }

    async fn look_up(self: Arc<Self>, volume: VolumeId) {
        let Some(master) = (self.master)() else { return };
        let route = routes::LOOKUP.with(&LookupQuery { volume, write: true });
        let found = tokio::select! {
            found = self.peers.fetch(&master, route, LOOKUP_LIMIT) => found,
            () = self.tasks.stopped() => return,
        };
        let locations = found.map(|found| found.locations).unwrap_or_default();
        if let Some((_, primary)) = self.entries.lock().get_mut(&volume) {
            *primary = locations.into_iter().next().map(|first| first.cluster_url);
        }
    }
}
