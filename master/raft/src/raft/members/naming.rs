//! Decides when a new cluster gets its id, and reports the volume servers of other clusters.
//!
//! A new cluster gets no id while volume servers of another cluster report to it, because that
//! cluster's masters must have lost their directories. The operator then recovers that cluster, or
//! points the servers elsewhere. The masters elect a leader meanwhile, but nothing is assigned
//! without an id.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::ClusterId,
    net::address::ServerAddress,
    shell::ShellCommand,
    terminal::prose,
    wire::FindingCode,
};
use parking_lot::Mutex;

use crate::{config::VolumesBeside, finding::Finding, raft::node::Raft};

/// How long a volume server of another cluster is remembered. Servers report at least every five
/// seconds, so one that is silent for this long has stopped, or has found its own masters.
const REMEMBER_HEARD: Duration = Duration::from_secs(10);
/// The maximum number of other clusters' volume servers that are remembered. One would suffice for
/// the decision, but the message lists them all.
const MAX_HEARD: usize = 32;
/// How long a master with peers waits before giving a new cluster its id, so that volume servers
/// can report an existing cluster. Servers report twice a second, and retry every 100 ms.
const LISTEN_FIRST: Duration = Duration::from_millis(1_500);

/// The state that decides whether a new cluster may get its id: mainly the volume servers of other
/// clusters that have reported.
#[derive(Debug)]
pub struct ClusterIdGuard {
    dir: PathBuf,
    beside: Option<VolumesBeside>,
    /// When this master began to receive reports, if it has peers.
    listens_since: Option<BootTime>,
    /// The volume servers of other clusters by address, each with its cluster and the time of its
    /// last report.
    heard: Mutex<BTreeMap<String, (ClusterId, BootTime)>>,
    /// The unreachable founding master whose feature level the leader is waiting to learn, if any.
    silent_founder: Mutex<Option<ServerAddress>>,
}

impl ClusterIdGuard {
    pub(in crate::raft) fn new(
        dir: PathBuf,
        beside: Option<VolumesBeside>,
        has_peers: bool,
    ) -> Self {
        let listens_since = has_peers.then(|| Clock::default().boot());
        Self {
            dir,
            beside,
            listens_since,
            heard: Mutex::default(),
            silent_founder: Mutex::default(),
        }
    }

    /// Notes that a volume server of `cluster` has reported.
    pub fn hear_cluster(&self, server: &str, cluster: ClusterId) {
        let now = Clock::default().boot();
        let mut heard = self.heard.lock();
        heard.retain(|_, (_, when)| now.since(*when) < REMEMBER_HEARD);
        if heard.len() < MAX_HEARD || heard.contains_key(server) {
            heard.insert(server.to_owned(), (cluster, now));
        }
    }

    /// Whether a new cluster may get its id now. Logs a lost cluster that prevents it.
    pub(in crate::raft) fn is_due(&self) -> bool {
        let now = Clock::default().boot();
        if let Some(lost) = self.lost_cluster() {
            tracing::error!("{lost}");
            return false;
        }
        self.listens_since.is_none_or(|since| now.since(since) >= LISTEN_FIRST)
    }

    pub(in crate::raft) fn await_founder(&self, founder: Option<&ServerAddress>) {
        *self.silent_founder.lock() = founder.cloned();
    }

    /// Why the cluster has no id yet, if an operator can change that.
    pub(in crate::raft) fn obstacle(&self) -> Option<String> {
        self.lost_cluster().or_else(|| {
            let founder = self.silent_founder.lock().clone()?;
            Some(format!(
                "waiting for {founder}: a new cluster must learn which features all its masters \
                 support; start it again"
            ))
        })
    }

    /// A message with the remedy, if volume servers belong to a cluster that these masters do not
    /// know.
    pub(super) fn lost_cluster(&self) -> Option<String> {
        let (cluster, servers) = self.other_cluster(self.beside.as_ref())?;
        let recover = recover_command(&servers);
        Some(format!(
            "cannot initialize the cluster: volume servers {servers} belong to cluster {cluster}, \
             which is unknown to the masters. Their data can still be read from them directly. If \
             only this master was replaced, wait: it rejoins the others by itself. If \
             they belong to a different cluster, correct their --master. If the masters lost \
             their data directories ({} on this master), restore them from a backup and restart; \
             without a backup, run `{recover}`, listing all volume \
             servers (see docs/reference/recovery.md)",
            self.dir.display()
        ))
    }

    pub(in crate::raft) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns another cluster that volume servers have recently reported, with those servers'
    /// addresses separated by commas.
    fn other_cluster(&self, beside: Option<&VolumesBeside>) -> Option<(ClusterId, String)> {
        let now = Clock::default().boot();
        let heard = self.heard.lock();
        let lately = heard.iter().filter(|(_, (_, when))| now.since(*when) < REMEMBER_HEARD);
        let beside = beside.into_iter().map(|beside| (&beside.server, beside.cluster));
        let all: Vec<(&String, ClusterId)> =
            beside.chain(lately.map(|(server, (cluster, _))| (server, *cluster))).collect();
        let (_, cluster) = *all.first()?;
        let of_it = all.iter().filter(|(_, other)| *other == cluster);
        let servers: BTreeSet<&str> = of_it.flat_map(|(servers, _)| servers.split(',')).collect();
        Some((cluster, servers.into_iter().collect::<Vec<_>>().join(",")))
    }
}

/// Returns a finding if volume servers report a different cluster. If these masters never had a
/// volume, they may have lost that cluster's state.
pub(in crate::raft) fn finding(raft: &Raft) -> Option<Finding> {
    let (ours, is_unused) = raft.applied.read(|state| (state.cluster, state.is_unused()));
    // A master without a cluster id may just be about to join the others.
    if ours.is_none() && !raft.status.is_elected() && raft.status.leader().is_none() {
        return None;
    }
    let beside = raft.naming.beside.as_ref().filter(|_| ours.is_none());
    let (theirs, servers) = raft.naming.other_cluster(beside).filter(|it| Some(it.0) != ours)?;
    let fact = format!(
        "volume servers {servers} belong to cluster {theirs}, which these masters do not know"
    );
    if !is_unused {
        let sentence = format!(
            "{fact}: correct their --master, or stop them; to add one that has no volumes to this \
             cluster, stop it and move its files aside, except for a directory named master"
        );
        return Some(Finding::new(FindingCode::ServerOtherCluster, sentence));
    }
    let command = recover_command(&servers);
    let sentence = format!(
        "{fact}: if the masters lost their directories ({} on this one), start them on those again, or \
         run `{command}` with all volume servers; otherwise correct the servers' --master",
        prose(raft.naming.dir.display())
    );
    Some(Finding::new(FindingCode::MastersLost, sentence).with_commands([command]))
}

fn recover_command(servers: &str) -> ShellCommand {
    ShellCommand::new("dulse cluster recover").option("--from", servers)
}
