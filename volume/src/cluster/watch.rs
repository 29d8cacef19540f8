//! A long poll at each master, which returns when a configuration of this server changes. If its
//! connection breaks, the master learns at once that this process may have died.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    net::{peer::PeerClient, routes},
    wire::{Watch, WatchAnswer},
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The timeout of the long poll, which a master holds open for half a minute.
const TIMEOUT: Duration = Duration::from_secs(40);
/// The retry interval while a master is unreachable. The heartbeats log that failure.
const RETRY: Duration = Duration::from_millis(250);

/// Watches one master.
#[derive(Debug)]
pub(crate) struct Watcher {
    /// The long poll's request, which includes the last configuration version seen.
    pub(crate) watch: Watch,
    /// `host:port` of the master's cluster port.
    pub(crate) master: String,
    pub(crate) peers: PeerClient,
    /// Cancelled after the last heartbeat to this master.
    pub(crate) ended: CancellationToken,
    /// Notified to trigger a heartbeat. That heartbeat fetches the changes, or finds the master
    /// unreachable and then retries quickly.
    pub(crate) news: Arc<Notify>,
}

impl Watcher {
    /// Repeats the long poll until `ended` is cancelled.
    pub(crate) async fn run(mut self) {
        loop {
            let response = tokio::select! {
                response = self.poll() => response,
                () = self.ended.cancelled() => return,
            };
            match response {
                Some(WatchAnswer { version }) => {
                    let is_news = self.watch.since.is_some_and(|since| since != version);
                    self.watch.since = Some(version);
                    if is_news {
                        self.news.notify_one();
                    }
                }
                None => {
                    // A restarted master knows no servers. It should get a heartbeat as soon as it
                    // is back, and not at the next interval.
                    self.news.notify_one();
                    self.watch.since = None;
                    tokio::select! {
                        () = tokio::time::sleep(RETRY) => {}
                        () = self.ended.cancelled() => return,
                    }
                }
            }
        }
    }

    async fn poll(&self) -> Option<WatchAnswer> {
        self.peers.fetch(&self.master, routes::WATCH.with(&self.watch), TIMEOUT).await.ok()
    }
}
