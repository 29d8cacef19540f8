//! Runs one target's sender: when it polls, and how many events are under way at once.

use std::{sync::Arc, time::Duration};

use dulse_shared::clock::BootTime;
use futures_util::{StreamExt, future::join, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    sync::{
        OnceCell,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    },
    time::{Instant, sleep, timeout},
};

use super::{
    message::{Event, Recipient},
    metrics::DeliveryCounters,
    sender::{Chain, Outcome, Sender},
    transport::Transport,
    window::Window,
};
use crate::{
    data::storage::Storage,
    error::Error,
    metadata::events::{
        queue::{Counts, PAGE_ENTRIES, Queued},
        targets::Target,
    },
    protocol::connection::RESPONSE_LIMIT,
    workers::replication::{copier::CopyError, replicator::Replicator},
};

/// Of a key in an error, which is stored.
const MAX_QUOTED_CHARS: usize = 100;
/// A confirmation names each key at most once, where an acknowledgement names it twice, so this fits a commit.
const SCAN_ENTRIES: usize = 2 * PAGE_ENTRIES;
/// The events of one interval share their scan, their confirmation and their acknowledgement.
const BUSY_POLL: Duration = Duration::from_millis(50);
const IDLE_POLL: Duration = Duration::from_millis(100);
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// An empty queue is still scanned at this interval, because a salvage of the catalog can lose its counter.
const IDLE_SCAN: Duration = Duration::from_secs(5);
/// While the target or the catalog is down.
const OUTAGE_POLL: Duration = Duration::from_secs(1);

/// The pause between two polls of a queue that last had an entry so long ago.
pub(crate) fn poll_interval(since_last_entry: Duration) -> Duration {
    if since_last_entry < IDLE_AFTER { BUSY_POLL } else { IDLE_POLL }
}

pub(super) struct Delivery {
    pub(super) storage: Arc<Storage>,
    pub(super) name: String,
    pub(super) target: Target,
    pub(super) cluster: String,
    pub(super) counters: DeliveryCounters,
    /// Opened by the first event, so that a missing master key fails like any delivery.
    pub(super) transport: OnceCell<Transport>,
    /// Takes its place for an S3 target.
    pub(super) replicator: OnceCell<Replicator>,
}

impl Delivery {
    /// Never ends, and can be dropped at any time. The sender bounds both channels.
    pub(super) async fn run(self) {
        let (chains, waiting) = unbounded_channel();
        let (finished, outcomes) = unbounded_channel();
        join(self.feed(chains, outcomes), self.deliver_all(waiting, finished)).await;
    }

    async fn deliver_all(
        &self,
        mut waiting: UnboundedReceiver<Chain>,
        finished: UnboundedSender<Outcome>,
    ) {
        let window = Mutex::new(match self.target.link {
            Some(_) => Window::fixed(),
            None => Window::new(RESPONSE_LIMIT),
        });
        let mut running = FuturesUnordered::new();
        loop {
            let has_room = running.len() < window.lock().size();
            tokio::select! {
                Some(chain) = waiting.recv(), if has_room => {
                    running.push(self.deliver(chain, &window));
                }
                Some(outcome) = running.next() => drop(finished.send(outcome)),
                else => return,
            }
        }
    }

    async fn feed(&self, chains: UnboundedSender<Chain>, mut outcomes: UnboundedReceiver<Outcome>) {
        let store = &self.storage.store;
        let mut sender = Sender::new(store, &self.name, &self.target, SCAN_ENTRIES);
        let (mut last_entry_at, mut last_error) = (store.clock.boot(), None);
        loop {
            while let Ok(outcome) = outcomes.try_recv() {
                sender.finish(outcome, store.clock.boot());
            }
            let started = store.clock.boot();
            let taken = match sender.advance(store).await {
                Ok(taken) => taken,
                Err(error) => {
                    self.counters.catalog_errors.inc();
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!(
                            "S3: the events of target {} wait for the catalog: {error}",
                            self.name
                        );
                    }
                    last_error = Some(error);
                    sleep(OUTAGE_POLL).await;
                    continue;
                }
            };
            let count = taken.len();
            taken.into_iter().for_each(|chain| drop(chains.send(chain)));
            // A request that hangs must not hold up the next page, nor a busy key make the sweep race ahead.
            for _ in 0..count.max(sender.is_sending().into()) {
                last_entry_at = started;
                let Ok(Some(outcome)) = timeout(BUSY_POLL, outcomes.recv()).await else { break };
                sender.finish(outcome, store.clock.boot());
            }
            if sender.is_outage() && count > 0 {
                sleep(OUTAGE_POLL).await;
            } else if count == 0 && sender.is_idle() {
                if self.await_entries(last_entry_at).await.is_err() {
                    sender.verify_again();
                }
            } else if !sender.has_more() {
                let interval = poll_interval(store.clock.since(last_entry_at));
                sleep(interval.saturating_sub(store.clock.since(started))).await;
            }
        }
    }

    /// Polls the queue's counter, which costs less than a scan. All targets poll at the same instants, so
    /// their lookups are batched.
    async fn await_entries(&self, last_entry_at: BootTime) -> Result<(), Error> {
        let store = &self.storage.store;
        let begun = store.clock.boot();
        while store.clock.since(begun) < IDLE_SCAN {
            let interval_ns = poll_interval(store.clock.since(last_entry_at)).as_nanos() as u64;
            sleep(Duration::from_nanos(interval_ns - store.clock.wall_ns() % interval_ns)).await;
            if Counts::read(store, &self.name).await?.queued != 0 {
                break;
            }
        }
        Ok(())
    }

    async fn deliver(&self, chain: Chain, window: &Mutex<Window>) -> Outcome {
        for (position, entry) in chain.entries.iter().enumerate() {
            let sent_at = Instant::now();
            let result = self.send(entry).await;
            window.lock().record(sent_at.elapsed());
            if let Err(error) = result {
                self.counters.failures.inc();
                return Outcome { chain, failure: Some((position, error)) };
            }
            self.counters.deliveries.inc();
        }
        Outcome { chain, failure: None }
    }

    async fn replicate(&self, entry: &Queued) -> Result<(), CopyError> {
        let open = || async { Replicator::open(&self.storage, &self.name, &self.target) };
        self.replicator.get_or_try_init(open).await?.send(entry).await
    }

    async fn notify(&self, entry: &Queued) -> Result<(), String> {
        let open =
            || async { Transport::open(&self.storage.store.keyring, &self.name, &self.target) };
        let transport = self.transport.get_or_try_init(open).await?;
        let message =
            Event::decode(entry).and_then(|it| it.to_json(Recipient::Target, &self.cluster));
        transport.send(&entry.key, message.map_err(|error| error.to_string())?).await
    }

    async fn send(&self, entry: &Queued) -> Result<(), String> {
        let sent = match self.target.link {
            Some(_) => Box::pin(self.replicate(entry)).await.map_err(|CopyError(cause)| cause),
            None => self.notify(entry).await,
        };
        sent.map_err(|error| match Event::decode(entry) {
            Ok(Event { entry, .. }) => {
                let path = format!("{}/{:.MAX_QUOTED_CHARS$}", entry.bucket, entry.key);
                format!("{error} (for {path:?})")
            }
            Err(_) => error,
        })
    }
}
