//! How long this master has waited for things that normally take a moment: an election, a peer's
//! first message, or a volume's next writable epoch.
//!
//! The health assessment calls such a wait work in progress while it is short. The onsets are
//! recorded here, because an assessment runs only when somebody asks.

use std::{collections::HashMap, hash::Hash, time::Duration};

use dulse_master_raft::{cluster_log::ClusterLog, cluster_state::ClusterState};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::{Epoch, VolumeConfig},
};
use parking_lot::Mutex;

use crate::volume_layout::Layouts;

/// A peer that this master waits for.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Awaited {
    Leader,
    /// The master at this address has not responded to this leader yet.
    Master(String),
    /// The server is in the roster, but has not reported to this master yet.
    Server(ServerId),
}

/// A read-only period of a volume, identified by the last writable epoch.
type Pause = (VolumeId, Option<Epoch>);

#[derive(Default)]
pub(crate) struct OnsetBoard {
    /// When this master first knew its cluster and a leader.
    joined_at: Mutex<Option<BootTime>>,
    peers: Mutex<HashMap<Awaited, BootTime>>,
    pauses: Mutex<HashMap<Pause, BootTime>>,
}

impl OnsetBoard {
    /// Records the peers that this master waits for now.
    pub(crate) fn observe_peers(
        &self,
        log: &(dyn ClusterLog + 'static),
        unreported: Vec<ServerId>,
        now: BootTime,
    ) {
        if log.why_leaderless().is_some() || log.read(|state| state.cluster.is_none()) {
            // Nothing else can end without a leader, so the other waits begin with its election.
            self.pauses.lock().clear();
            return keep_onsets(&self.peers, [Awaited::Leader], now);
        }
        self.joined_at.lock().get_or_insert(now);
        let mut awaited: Vec<Awaited> = unreported.into_iter().map(Awaited::Server).collect();
        if log.leads() {
            let masters = log.other_masters().filter(|master| master.heard_ms.is_none());
            awaited.extend(masters.map(|master| Awaited::Master(master.address)));
        }
        keep_onsets(&self.peers, awaited, now);
    }

    /// Records the volumes that take no writes although all their replicas are on running servers.
    pub(crate) fn observe_pauses(&self, state: &ClusterState, layouts: &Layouts, now: BootTime) {
        let out_of_sync = layouts.volumes.iter().filter(|(_, placed)| !placed.is_in_sync);
        let paused = out_of_sync.filter_map(|(id, placed)| {
            let config = state.volume(*id)?;
            (placed.holders.len() >= config.log_copies()).then(|| pause_of(config))
        });
        keep_onsets(&self.pauses, paused, now);
    }

    pub(crate) fn joined_at(&self) -> Option<BootTime> {
        *self.joined_at.lock()
    }

    /// How long this master has waited for `peer`. `None` if it does not wait for it.
    pub(crate) fn waited_for(&self, peer: &Awaited, now: BootTime) -> Option<Duration> {
        self.peers.lock().get(peer).map(|onset| now.since(*onset))
    }

    /// How long a volume that has all its replicas has taken no writes.
    pub(crate) fn paused_for(&self, config: &VolumeConfig, now: BootTime) -> Duration {
        self.pauses.lock().get(&pause_of(config)).map_or(Duration::ZERO, |onset| now.since(*onset))
    }
}

fn pause_of(config: &VolumeConfig) -> Pause {
    (config.id, config.last_writable.as_ref().map(|last| last.epoch))
}

/// Replaces the keys of `onsets` with `present`. A key that was already there keeps its onset.
fn keep_onsets<K: Eq + Hash>(
    onsets: &Mutex<HashMap<K, BootTime>>,
    present: impl IntoIterator<Item = K>,
    now: BootTime,
) {
    let mut onsets = onsets.lock();
    let with_onset = |key| {
        let onset = onsets.get(&key).copied().unwrap_or(now);
        (key, onset)
    };
    *onsets = present.into_iter().map(with_onset).collect();
}
