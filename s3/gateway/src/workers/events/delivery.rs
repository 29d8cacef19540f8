//! Runs one target's sender: decides when it polls, and how many events are in flight at once.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    error::Error,
    metadata::events::{
        queue::{Counts, PAGE_ENTRIES, Queued},
        targets::Target,
    },
    protocol::connection::RESPONSE_LIMIT,
};
use dulse_shared::clock::BootTime;
use futures_util::{
    StreamExt,
    future::{OptionFuture, join3},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::{
    sync::{
        OnceCell,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    },
    time::{sleep, timeout},
};

use super::{
    failure::{Failure, Fault},
    message::{Event, Recipient},
    metrics::DeliveryCounters,
    sender::{ChainOutcome, EntryChain, Sender},
    transport::Transport,
    window::{Lane, Window},
};
use crate::workers::replication::{destination::CopyError, replicator::Replicator};

/// The maximum length of an object key quoted in a delivery error, because the error is stored in
/// the catalog.
const MAX_QUOTED_CHARS: usize = 100;
/// The number of queue entries read in one scan. Twice an acknowledgement's page still fits in a
/// commit, because confirming durability names each key once and acknowledging names it twice.
const SCAN_ENTRIES: usize = 2 * PAGE_ENTRIES;
/// The poll interval of a busy queue. The events of one interval share their scan, their durability
/// check and their acknowledgement.
const BUSY_POLL: Duration = Duration::from_millis(50);
const IDLE_POLL: Duration = Duration::from_millis(100);
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// The interval at which a queue is scanned although its counter is zero, because a salvage of the
/// catalog can lose the counter.
const IDLE_SCAN: Duration = Duration::from_secs(5);
/// The poll interval while the target or the catalog is down.
const OUTAGE_POLL: Duration = Duration::from_secs(1);

/// The pause between two polls of a queue, given the time since it last had an entry.
pub(crate) fn poll_interval(since_last_entry: Duration) -> Duration {
    if since_last_entry < IDLE_AFTER { BUSY_POLL } else { IDLE_POLL }
}

pub(super) struct Delivery {
    pub(super) storage: Arc<Storage>,
    pub(super) name: String,
    pub(super) target: Target,
    pub(super) cluster: String,
    pub(super) counters: DeliveryCounters,
    /// The count of failures that may mean that this gateway has no route to the target.
    pub(super) failures_to_reach: Counter,
    /// The connection to an event target. The first event opens it, so that a missing master key is
    /// reported like any failed delivery.
    pub(super) transport: OnceCell<Transport>,
    /// The replicator, which an S3 target uses instead of `transport`.
    pub(super) replicator: Option<Replicator>,
}

impl Delivery {
    /// Delivers the target's events. Never returns, and is safe to cancel at any time. Its channels
    /// are unbounded because the `Sender` limits what is in flight.
    pub(super) async fn run(self) {
        let (chains, waiting) = unbounded_channel();
        let (finished, outcomes) = unbounded_channel();
        let scan = OptionFuture::from(self.replicator.as_ref().map(Replicator::keep_scanning));
        join3(self.feed(chains, outcomes), self.deliver_all(waiting, finished), scan).await;
    }

    async fn deliver_all(
        &self,
        mut waiting: UnboundedReceiver<EntryChain>,
        finished: UnboundedSender<ChainOutcome>,
    ) {
        let clock = &self.storage.store.clock;
        let window = Mutex::new(match self.target.link {
            Some(_) => Window::fixed(clock.boot()),
            None => Window::new(RESPONSE_LIMIT, clock.boot()),
        });
        let mut lanes = Lanes::default();
        let mut running = FuturesUnordered::new();
        loop {
            while let Some(chain) = lanes.admit(&window, clock.boot()) {
                running.push(self.deliver(chain, &window));
            }
            tokio::select! {
                Some(chain) = waiting.recv() => lanes.push(chain),
                Some(outcome) = running.next() => drop(finished.send(outcome)),
                () = sleep(BUSY_POLL), if !lanes.first.is_empty() => {}
                else => return,
            }
        }
    }

    async fn feed(
        &self,
        chains: UnboundedSender<EntryChain>,
        mut outcomes: UnboundedReceiver<ChainOutcome>,
    ) {
        let store = &self.storage.store;
        let mut sender = Sender::new(store, &self.name, &self.target, SCAN_ENTRIES);
        let mut last_entry_at = store.clock.boot();
        let mut last_error = None;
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
            // Wait only briefly for outcomes: a hanging request must not delay the next page, but a
            // busy key must not make the sweep race ahead either.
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

    /// Waits until the queue has entries, or for a few seconds at most, by polling its counter,
    /// which costs less than a scan. All targets poll at the same instants, so that their lookups
    /// are batched.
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

    async fn deliver(&self, chain: EntryChain, window: &Mutex<Window>) -> ChainOutcome {
        let clock = &self.storage.store.clock;
        let mut failure = None;
        let pause = || Some(window.lock().pause(clock.boot())).filter(|pause| !pause.is_zero());
        for (position, entry) in chain.entries.iter().enumerate() {
            while let Some(pause) = pause() {
                sleep(pause).await;
            }
            let sent_at = clock.boot();
            window.lock().begin(chain.hash, chain.lane, sent_at);
            let error = self.send(entry).await.err();
            let fault = error.as_ref().map(|error| error.fault);
            if fault.is_some_and(Fault::may_be_the_target) && !self.has_reached_target() {
                self.failures_to_reach.inc();
            }
            let fault = window.lock().record(sent_at, fault, clock.boot());
            if let Some((fault, error)) = fault.zip(error) {
                self.counters.failures.inc();
                failure = Some((position, fault.because(error.cause)));
                break;
            }
            self.counters.deliveries.inc();
        }
        window.lock().release(chain.hash);
        ChainOutcome { chain, failure }
    }

    fn has_reached_target(&self) -> bool {
        match &self.replicator {
            Some(replicator) => replicator.is_verified(),
            None => self.transport.get().is_some_and(Transport::has_responded),
        }
    }

    async fn notify(&self, entry: &Queued) -> Result<(), Failure> {
        let open =
            || async { Transport::open(&self.storage.store.keyring, &self.name, &self.target) };
        let transport = self.transport.get_or_try_init(open).await;
        let transport = transport.map_err(|cause| Fault::Unavailable.because(cause))?;
        let message =
            Event::decode(entry).and_then(|it| it.to_json(Recipient::Target, &self.cluster));
        let message = message.map_err(|error| Fault::Rejected.because(error.to_string()))?;
        transport.send(&entry.key, message).await
    }

    async fn send(&self, entry: &Queued) -> Result<(), Failure> {
        let failure = |CopyError { cause, is_rejection }| {
            if is_rejection {
                Fault::Rejected.because(cause)
            } else {
                Fault::Unavailable.because(cause)
            }
        };
        let sent = match &self.replicator {
            Some(replicator) => Box::pin(replicator.send(entry)).await.map_err(failure),
            None => self.notify(entry).await,
        };
        sent.map_err(|error| match Event::decode(entry) {
            Ok(Event { entry, .. }) => {
                let path = format!("{}/{:.MAX_QUOTED_CHARS$}", entry.bucket, entry.key);
                error.fault.because(format!("{} (for {path:?})", error.cause))
            }
            Err(_) => error,
        })
    }
}

/// The chains of entries that wait for a slot in the send window, by lane.
#[derive(Default)]
struct Lanes {
    first: VecDeque<EntryChain>,
    retry: VecDeque<EntryChain>,
}

impl Lanes {
    fn push(&mut self, chain: EntryChain) {
        match chain.lane {
            Lane::First => self.first.push_back(chain),
            Lane::Retry => self.retry.push_back(chain),
        }
    }

    /// Takes the next chain that the window has a slot for. A probe uses the newest event, which is
    /// the least likely to resemble those that hang.
    fn admit(&mut self, window: &Mutex<Window>, now: BootTime) -> Option<EntryChain> {
        let mut window = window.lock();
        let chain = if !self.retry.is_empty() && window.has_room(Lane::Retry) {
            self.retry.pop_front()
        } else if self.first.is_empty() || window.has_room(Lane::First) {
            self.first.pop_front()
        } else {
            self.first.pop_back_if(|_| window.is_probe_due(now))
        }?;
        window.begin(chain.hash, chain.lane, now);
        Some(chain)
    }
}
