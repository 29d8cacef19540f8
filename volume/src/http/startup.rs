//! `/startupz`: whether this server's replicas have caught up since its start.
//!
//! The set of awaited volumes only shrinks. So once the probe passes it always does, and no later
//! failure or repair takes this server out of service.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    net::routes,
    wire::{Code, Member, Problem},
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;

use super::state::HttpSettings;

/// The timeout for asking the leader. It fits within the one second that Kubernetes gives a probe
/// by default.
const CALL_LIMIT: Duration = Duration::from_millis(800);
/// How long the probe waits for replicas to catch up. A volume that never does must not keep the
/// server's other volumes out of service.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct Startup {
    /// The volumes that were still syncing in every response of the leader so far, and the time of
    /// the first response.
    awaited: Mutex<Option<(BTreeSet<VolumeId>, BootTime)>>,
}

impl Startup {
    pub(super) async fn check(&self, settings: &HttpSettings) -> Result<(), Problem> {
        // A rolling update that went on now would stop a second master.
        if settings.masters.is_own_opening.load(Ordering::Relaxed) {
            let text = "the server is starting: its master is opening its files";
            return Err(Problem::new(Code::NotReady, text));
        }
        let is_over = |(volumes, since): &(BTreeSet<VolumeId>, BootTime)| {
            volumes.is_empty() || settings.clock.since(*since) >= CATCH_UP_LIMIT
        };
        if self.awaited.lock().as_ref().is_some_and(is_over) {
            return Ok(());
        }
        let syncing = ask_leader(settings).await.ok_or_else(|| {
            Problem::new(Code::NotReady, "the server is starting: no leader has acknowledged it")
        })?;
        let mut awaited = self.awaited.lock();
        let (volumes, _) = awaited.get_or_insert_with(|| (syncing.clone(), settings.clock.boot()));
        volumes.retain(|id| syncing.contains(id));
        match volumes.len() {
            0 => Ok(()),
            count => Err(Problem::new(
                Code::NotReady,
                format!("the server is starting: waiting for {count} of its replicas to catch up"),
            )),
        }
    }
}

async fn ask_leader(settings: &HttpSettings) -> Option<BTreeSet<VolumeId>> {
    let member = Member { server: settings.store.server(), run: settings.store.shared().run };
    let masters: Vec<String> = settings.masters.reachable().iter().map(|it| it.cluster()).collect();
    let peers = &settings.links.peers;
    let mut calls = FuturesUnordered::new();
    for master in &masters {
        calls.push(peers.post(master, routes::SYNCING_VOLUMES, &member, CALL_LIMIT));
    }
    while let Some(response) = calls.next().await {
        if let Ok(volumes) = response {
            return Some(volumes.into_iter().collect());
        }
    }
    None
}
