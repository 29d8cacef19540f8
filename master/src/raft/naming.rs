//! Decides when a new cluster gets its id.
//!
//! It gets none while volume servers of another cluster report to it, because that cluster's
//! masters must have lost their directories. The operator then recovers that cluster, or points the
//! servers elsewhere. The masters elect a leader meanwhile, but nothing is assigned without an id.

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

/// Servers report twice a second. One that is silent for this long has stopped, or has found its
/// own masters.
const REMEMBER_HEARD: Duration = Duration::from_secs(10);
/// Servers of other clusters that are remembered. One would suffice, but the message lists them
/// all.
const MAX_HEARD: usize = 32;
/// Masters with peers wait this long before they name a cluster, so that volume servers can report
/// an existing one. Servers report twice a second, and retry every 100 ms.
const LISTEN_FIRST: Duration = Duration::from_millis(1_500);

/// What a master without a cluster id knows about the volume servers' clusters.
#[derive(Debug)]
pub(crate) struct Naming {
    dir: PathBuf,
    beside: Option<VolumesBeside>,
    /// When this master began to receive reports, if it has peers.
    listens_since: Option<BootTime>,
    /// The cluster of each volume server, and when it reported.
    heard: Mutex<BTreeMap<String, (ClusterId, BootTime)>>,
}

impl Naming {
    pub(super) fn new(dir: PathBuf, beside: Option<VolumesBeside>, has_peers: bool) -> Self {
        let listens_since = has_peers.then(|| Clock::default().boot());
        Self { dir, beside, listens_since, heard: Mutex::default() }
    }

    /// Notes that a volume server of `cluster` has reported.
    pub(crate) fn hear_cluster(&self, server: &str, cluster: ClusterId) {
        let now = Clock::default().boot();
        let mut heard = self.heard.lock();
        heard.retain(|_, (_, when)| now.since(*when) < REMEMBER_HEARD);
        if heard.len() < MAX_HEARD {
            heard.insert(server.to_owned(), (cluster, now));
        }
    }

    /// Whether a new cluster may get its id now. Logs a lost cluster that prevents it.
    pub(super) fn is_due(&self) -> bool {
        let now = Clock::default().boot();
        if let Some(lost) = self.lost_cluster() {
            tracing::error!("{lost}");
            return false;
        }
        self.listens_since.is_none_or(|since| now.since(since) >= LISTEN_FIRST)
    }

    /// A message with the remedy, if volume servers belong to a cluster that these masters do not
    /// know.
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
