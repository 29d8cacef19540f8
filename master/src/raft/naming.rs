//! When a new cluster gets its id: not while volume servers report that belong to another one, whose
//! masters must have lost their directories. That cluster is then recovered, or they are sent away.
//!
//! The masters have a leader before, which names the cluster; without a name nothing is assigned.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::ClusterId,
};
use parking_lot::Mutex;

use crate::config::VolumesBeside;

/// They report twice a second: one that fell silent was stopped, or has found its own masters.
const REMEMBER_HEARD: Duration = Duration::from_secs(10);
/// Volume servers of other clusters that are remembered: one would do, and all are named.
const MAX_HEARD: usize = 32;
/// Masters with peers name no cluster before volume servers, which report each half second and try
/// every tenth of one when they cannot, had the time to say that they belong to one.
const LISTEN_FIRST: Duration = Duration::from_millis(1_500);

/// What a master without a named cluster knows of the clusters of volume servers.
#[derive(Debug)]
pub(crate) struct Naming {
    dir: PathBuf,
    beside: Option<VolumesBeside>,
    /// Since when reports could come, if that matters.
    listens_since: Option<BootTime>,
    /// The cluster of each volume server, and when it reported.
    heard: Mutex<BTreeMap<String, (ClusterId, BootTime)>>,
}

impl Naming {
    /// Of a master that keeps its state in `dir`, beside these volumes.
    pub(super) fn new(dir: PathBuf, beside: Option<VolumesBeside>, has_peers: bool) -> Self {
        let listens_since = has_peers.then(|| Clock::default().boot());
        Self { dir, beside, listens_since, heard: Mutex::default() }
    }

    /// A volume server reported that belongs to `cluster`.
    pub(crate) fn hear_cluster(&self, server: &str, cluster: ClusterId) {
        let now = Clock::default().boot();
        let mut heard = self.heard.lock();
        heard.retain(|_, (_, when)| now.since(*when) < REMEMBER_HEARD);
        if heard.len() < MAX_HEARD {
            heard.insert(server.to_owned(), (cluster, now));
        }
    }

    /// Whether a new cluster may be named now. The log hears why it may not.
    pub(super) fn is_due(&self) -> bool {
        let now = Clock::default().boot();
        if let Some(lost) = self.lost_cluster() {
            tracing::error!("{lost}");
            return false;
        }
        self.listens_since.is_none_or(|since| now.since(since) >= LISTEN_FIRST)
    }

    /// That volume servers belong to a cluster which these masters do not know, and what to do.
    pub(super) fn lost_cluster(&self) -> Option<String> {
        let now = Clock::default().boot();
        let heard = self.heard.lock();
        let lately = heard.iter().filter(|(_, (_, when))| now.since(*when) < REMEMBER_HEARD);
        let beside = self.beside.iter().map(|beside| (&beside.server, beside.cluster));
        let all: Vec<(&String, ClusterId)> =
            beside.chain(lately.map(|(server, (cluster, _))| (server, *cluster))).collect();
        let (_, cluster) = *all.first()?;
        let of_it = all.iter().filter(|(_, other)| *other == cluster);
        let servers: BTreeSet<&str> = of_it.flat_map(|(servers, _)| servers.split(',')).collect();
        let servers = servers.into_iter().collect::<Vec<_>>().join(",");
        Some(format!(
            "cannot initialize the cluster: volume servers {servers} belong to cluster {cluster}, \
             which is unknown to the masters. Their data can still be read from them directly. If \
             only this master was replaced, wait: it rejoins the others by itself. If \
             they belong to a different cluster, correct their --master. If the masters lost \
             their data directories ({} on this master), restore them from a backup and restart; \
             without a backup, run `dulse cluster recover --from {servers}`, listing all volume \
             servers (see docs/backup.md)",
            self.dir.display()
        ))
    }
}
