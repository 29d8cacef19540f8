//! Chooses which entries of a queue to send next, and records the outcomes. It has no timers and no
//! network.
//!
//! A sender repeatedly sweeps its queue from the start, and follows the queue's tail between
//! sweeps. It hands out only durable entries, deletes only delivered ones, and keeps no state that
//! its successor would need.

use std::{collections::BTreeMap, time::Duration};

use dulse_s3_store::{
    error::Result,
    metadata::{
        events::{
            queue::{self, Page, Queued},
            targets::{self, Target},
        },
        keys,
        recovery::outdated,
        store::Store,
    },
};
use dulse_shared::clock::BootTime;

use super::{
    backoff::{Backoff, OUTAGE_KEYS},
    failure::Failure,
    window::Lane,
};

/// The initial time limit of a sweep that cannot catch up. The sweep then restarts, to pick up
/// retries and late commits.
const FIRST_SWEEP_LIMIT: Duration = Duration::from_secs(300);
/// The minimum time for which a sweep follows the queue's tail, because a new sweep must step over
/// all recently deleted rows.
const MIN_FOLLOWING: Duration = Duration::from_secs(1);
/// The time for which a sweep follows the tail, per skipped entry of a failing key, because a new
/// sweep would read those entries again.
const FOLLOWING_PER_SKIPPED: Duration = Duration::from_micros(200);
const MAX_FOLLOWING: Duration = Duration::from_secs(30);
/// How far back from now a sweep reads while it follows the tail. Most commits arrive within this
/// time of taking their sequence number, and the next sweep finds the others.
const LOOKBACK_NS: u64 = 500_000_000;
/// The maximum number of pages in flight, which bounds memory while the target is slow. The retry
/// lane has one more page, with one entry for each key.
const MAX_PAGES_IN_FLIGHT: usize = 2;

/// The queued entries of one object key, which are sent in order until one fails.
pub(crate) struct EntryChain {
    pub(super) hash: u64,
    pub(super) lane: Lane,
    pub(crate) entries: Vec<Queued>,
}

pub(crate) struct ChainOutcome {
    pub(crate) chain: EntryChain,
    /// The index of the entry that failed, and why. The entries before it were delivered.
    pub(crate) failure: Option<(usize, Failure)>,
}

/// The state of an object key whose entries are being sent.
struct InFlight {
    /// The sequence number of the last entry in the key's chain.
    sequence: u64,
    /// The row key of a later entry that the sweep has skipped in the meantime, and must return to.
    passed: Option<String>,
}

pub(crate) struct Sender {
    name: String,
    generation: u64,
    page_entries: usize,
    /// The row key at which the sweep continues. `None` starts a new sweep.
    cursor: Option<String>,
    /// When the current sweep started. Retries are judged due by this time, so that a key's later
    /// entries cannot overtake its failed one.
    sweep_start: BootTime,
    /// The time limit of a sweep. It doubles whenever it cuts a sweep short while keys are failing,
    /// so that failing entries cannot use up every sweep.
    sweep_limit: Duration,
    /// When this sweep first reached the end of the queue.
    caught_up_at: Option<BootTime>,
    /// The number of entries of failing keys that this sweep skipped before it reached the end of
    /// the queue.
    skipped: u32,
    /// Whether more entries follow the last page.
    is_behind: bool,
    /// The keys that are being sent, by the hash of bucket and key.
    in_flight: BTreeMap<u64, InFlight>,
    /// The number of entries in flight, excluding those in the retry lane.
    entries_in_flight: usize,
    backoff: Backoff,
    /// Whether the catalog was found not to be outdated since its last failure. A rollback would
    /// cause such a failure.
    is_verified: bool,
    unacknowledged: Vec<Queued>,
    unrecorded_failures: i64,
    last_error: Option<String>,
    /// Whether `last_error` comes from an earlier sender. Such an error stands until a delivery
    /// ends or the queue is found empty.
    is_error_inherited: bool,
    recorded_error: Option<String>,
}

impl Sender {
    pub(crate) fn new(store: &Store, name: &str, target: &Target, page_entries: usize) -> Self {
        Self {
            name: name.to_owned(),
            generation: target.generation,
            page_entries,
            cursor: None,
            sweep_start: store.clock.boot(),
            sweep_limit: FIRST_SWEEP_LIMIT,
            caught_up_at: None,
            is_behind: false,
            skipped: 0,
            in_flight: BTreeMap::new(),
            entries_in_flight: 0,
            backoff: Backoff::default(),
            is_verified: false,
            unacknowledged: Vec::new(),
            unrecorded_failures: 0,
            last_error: target.last_error.clone(),
            is_error_inherited: true,
            recorded_error: target.last_error.clone(),
        }
    }

    /// Whether the sweep has more pages, and can take one now.
    pub(super) fn has_more(&self) -> bool {
        self.is_behind && !self.is_saturated()
    }

    pub(super) fn is_outage(&self) -> bool {
        self.backoff.is_outage()
    }

    pub(super) fn is_sending(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether the sender has nothing to send, retry or acknowledge.
    pub(super) fn is_idle(&self) -> bool {
        !(self.is_behind || self.is_sending() || self.backoff.has_failures())
            && self.unacknowledged.is_empty()
    }

    /// Makes the sender check again that the catalog is not outdated. Call it after a catalog
    /// failure outside [`Self::advance`].
    pub(super) fn verify_again(&mut self) {
        self.is_verified = false;
    }

    fn is_saturated(&self) -> bool {
        self.entries_in_flight >= MAX_PAGES_IN_FLIGHT * self.page_entries
    }

    /// Records the outcomes so far in the catalog, and returns the next page's chains to send. Each
    /// chain must be passed back to [`Self::finish`].
    pub(crate) async fn advance(&mut self, store: &Store) -> Result<Vec<EntryChain>> {
        let result = match self.record(store).await {
            Ok(()) if self.is_saturated() => Ok(Vec::new()),
            Ok(()) => self.take(store).await,
            Err(error) => Err(error),
        };
        self.is_verified &= result.is_ok();
        result
    }

    pub(crate) fn finish(&mut self, ChainOutcome { chain, failure }: ChainOutcome, now: BootTime) {
        let EntryChain { hash, lane, mut entries } = chain;
        self.is_error_inherited = false;
        if lane == Lane::First {
            self.entries_in_flight -= entries.len();
        }
        let passed = self.in_flight.remove(&hash).and_then(|key| key.passed);
        entries.truncate(failure.as_ref().map_or(usize::MAX, |(position, _)| *position));
        if !entries.is_empty() && self.backoff.succeed(hash, now) {
            self.cursor = None;
        } else if passed.is_some() && failure.is_none() {
            self.cursor = self.cursor.take().min(passed);
        }
        self.unacknowledged.extend(entries);
        if let Some((_, Failure { fault, cause })) = failure {
            self.backoff.fail(hash, fault, now);
            self.unrecorded_failures += 1;
            self.last_error = Some(cause);
        }
    }

    async fn record(&mut self, store: &Store) -> Result<()> {
        queue::acknowledge(store, &self.name, &self.unacknowledged).await?;
        self.unacknowledged.clear();
        let is_failing = self.is_error_inherited || self.backoff.has_failures();
        let error = self.last_error.as_deref().filter(|_| is_failing);
        let failures = std::mem::take(&mut self.unrecorded_failures);
        if failures > 0 || error != self.recorded_error.as_deref() {
            targets::record_failures(store, &self.name, failures, error).await?;
            if let (Some(error), None) = (error, &self.recorded_error) {
                tracing::warn!(
                    "S3: deliveries to target {} fail, and will be retried: {error}",
                    self.name
                );
            }
            self.recorded_error = error.map(str::to_owned);
        }
        Ok(())
    }

    /// Reads the next page, and returns its chains to send. After a failure, the next call starts a
    /// new sweep.
    async fn take(&mut self, store: &Store) -> Result<Vec<EntryChain>> {
        let now = store.clock.boot();
        let is_over = self.is_sweep_over(now);
        if is_over {
            let is_starved = self.caught_up_at.is_none() && self.backoff.has_failures();
            self.sweep_limit = if is_starved { self.sweep_limit * 2 } else { FIRST_SWEEP_LIMIT };
        }
        let from = self.cursor.take().filter(|_| !is_over);
        if from.is_none() {
            (self.sweep_start, self.caught_up_at, self.skipped) = (now, None, 0);
            self.backoff.begin_sweep(self.page_entries, |hash| self.in_flight.contains_key(&hash));
        }
        self.is_behind = false;
        let recent = store.now().await?.stamp().saturating_sub(LOOKBACK_NS);
        let Page { entries, next } =
            self.select(queue::page(store, &self.name, from, self.page_entries).await?);
        if !entries.is_empty() && !self.may_send(store, &entries).await? {
            return Ok(Vec::new());
        }
        let mut chains = chains_of(entries, &self.backoff);
        chains.iter_mut().for_each(|chain| self.hand_out(chain));
        if next.is_none() && self.caught_up_at.is_none() {
            self.caught_up_at = Some(now);
            self.backoff
                .forget_untried(self.sweep_start, |hash| self.in_flight.contains_key(&hash));
        }
        self.is_behind = next.is_some();
        self.is_error_inherited &= self.is_behind || self.is_sending();
        self.cursor = next.or_else(|| Some(keys::event(&self.name, recent, 0)));
        Ok(chains)
    }

    fn hand_out(&mut self, chain: &mut EntryChain) {
        let mut passed = None;
        match chain.lane {
            Lane::First => self.entries_in_flight += chain.entries.len(),
            Lane::Retry => passed = chain.entries.drain(1..).next().map(|entry| entry.key),
        }
        let sequence = chain.entries.last().map_or(0, |entry| keys::event_of(&entry.key).0);
        self.in_flight.insert(chain.hash, InFlight { sequence, passed });
    }

    fn is_sweep_over(&self, now: BootTime) -> bool {
        let following = (FOLLOWING_PER_SKIPPED * self.skipped).clamp(MIN_FOLLOWING, MAX_FOLLOWING);
        match self.caught_up_at {
            Some(caught_up_at) => now.since(caught_up_at) >= following,
            // Do not restart during an outage, which may only be a long run of events that time
            // out.
            None => !self.is_outage() && now.since(self.sweep_start) >= self.sweep_limit,
        }
    }

    /// The part of a page whose keys are neither being sent nor waiting for a retry.
    fn select(&mut self, page: Page) -> Page {
        let mut entries = Vec::new();
        for entry in page.entries {
            if self.is_outage() && entries.len() == OUTAGE_KEYS {
                return Page { entries, next: Some(entry.key) };
            }
            let (sequence, hash) = keys::event_of(&entry.key);
            if let Some(key) = self.in_flight.get_mut(&hash) {
                if sequence > key.sequence {
                    key.passed.get_or_insert(entry.key);
                }
            } else if self.backoff.is_due(hash, self.sweep_start) {
                entries.push(entry);
            } else if self.caught_up_at.is_none() {
                self.skipped = self.skipped.saturating_add(1);
            }
        }
        Page { entries, next: page.next }
    }

    /// Whether these entries may be sent: the catalog is not outdated, the target is active, and
    /// the entries are durable. Checked after the scan, so that no event queued after a pause is
    /// sent.
    async fn may_send(&mut self, store: &Store, entries: &[Queued]) -> Result<bool> {
        self.is_verified = self.is_verified || outdated::is_current(store.catalog()).await?;
        Ok(self.is_verified
            && targets::is_active(store, &self.name, self.generation).await?
            && queue::confirm(store, entries).await)
    }
}

/// Groups entries into one chain for each object key, ordered by their first entries.
fn chains_of(entries: Vec<Queued>, backoff: &Backoff) -> Vec<EntryChain> {
    let mut chains = Vec::new();
    let mut positions = BTreeMap::new();
    for entry in entries {
        let (_, hash) = keys::event_of(&entry.key);
        let position = *positions.entry(hash).or_insert_with(|| {
            chains.push(EntryChain { hash, lane: backoff.lane(hash), entries: Vec::new() });
            chains.len() - 1
        });
        chains[position].entries.push(entry);
    }
    chains
}
