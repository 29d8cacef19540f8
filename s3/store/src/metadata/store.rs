//! A gateway's handle on the catalog, with the other inputs of its decisions: time and randomness.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_catalog::{Catalog, Scan};
use dulse_shared::clock::Clock;
use parking_lot::Mutex;
use rand::{RngExt, rngs::StdRng};

use super::{
    background::{lease::renewal, progress::Progress},
    bucket_scope::BucketScope,
    clock::{ClockRow, Time, TrustedClock},
    encryption::keyring::Keyring,
    endpoints::known::KnownHosts,
    events::{
        entry::Requester, kind::Kind, room::QueueCapacityCache,
        subscribed_buckets::SubscribedBuckets,
    },
    keys::Table,
    object::turns::WriterQueues,
    rows::Bucket,
    transaction::Transaction,
    walk::Walk,
};
use crate::error::{Error, Result};

/// The longest that a cluster's only gateway may go without persisting trusted time.
const MAX_CLOCK_ROW_LAG: Duration = Duration::from_secs(5 * 60);

pub struct Store {
    catalog: Arc<dyn Catalog>,
    shared: Arc<Shared>,
    /// The request that this handle serves, for its events to describe. It is set only if the
    /// request can change something.
    pub requester: Option<Box<Requester>>,
}

/// The state that a gateway's store shares with all handles that are confined to a bucket.
pub struct Shared {
    pub clock: Clock,
    /// The grace period of garbage collection: how long a needle is kept after it becomes garbage.
    pub gc_grace: Duration,
    machine: String,
    /// This gateway's trusted time, or `None` until the persisted time has been read.
    trusted: Mutex<Option<TrustedClock>>,
    is_only_gateway: AtomicBool,
    /// Whether a new catalog gets MinIO's dialect.
    pub(super) is_for_minio: AtomicBool,
    random: Mutex<StdRng>,
    pub(crate) turns: WriterQueues,
    pub keyring: Keyring,
    pub progress: Progress,
    pub hosts: KnownHosts,
    pub(crate) queue_capacity: QueueCapacityCache,
    pub(crate) subscribed_buckets: SubscribedBuckets,
}

impl Deref for Store {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl Store {
    /// Creates a store. `machine` identifies the wall clock, and must be equal for gateways that
    /// share one.
    pub fn new(
        catalog: Arc<dyn Catalog>,
        clock: Clock,
        machine: String,
        gc_grace: Duration,
        random: StdRng,
    ) -> Self {
        let shared = Shared {
            clock,
            gc_grace,
            machine,
            trusted: Mutex::default(),
            is_only_gateway: AtomicBool::new(false),
            is_for_minio: AtomicBool::new(false),
            random: Mutex::new(random),
            turns: WriterQueues::default(),
            keyring: Keyring::default(),
            progress: Progress::default(),
            hosts: KnownHosts::default(),
            queue_capacity: QueueCapacityCache::default(),
            subscribed_buckets: SubscribedBuckets::default(),
        };
        Self { catalog, shared: Arc::new(shared), requester: None }
    }

    /// Returns a handle on this store that is confined to one bucket by a `BucketScope`.
    pub fn confined_to(&self, name: &str, bucket: &Bucket, revision: Option<u64>) -> Self {
        let catalog = Arc::new(BucketScope::new(self.catalog.clone(), name, bucket, revision));
        Self { catalog, shared: self.shared.clone(), requester: None }
    }

    /// Returns the event kind for a single-part object that the current request creates.
    pub(crate) fn creation(&self) -> Kind {
        self.requester.as_ref().and_then(|requester| requester.creation).unwrap_or(Kind::Put)
    }

    /// Returns the cluster's id for event messages. It is empty while the masters are unreachable,
    /// so that their outage does not hold up events.
    pub async fn cluster_name(&self) -> String {
        self.catalog.cluster_id().await.map(|id| id.to_string()).unwrap_or_default()
    }

    pub fn catalog(&self) -> &dyn Catalog {
        &*self.catalog
    }

    pub fn begin(&self) -> Transaction<'_> {
        Transaction::new(self.catalog())
    }

    /// Anchors the catalog with an empty commit. A retried request that finds its change already
    /// made must call this: see [`Transaction::anchored`].
    pub async fn anchor(&self) -> Result<()> {
        let mut txn = self.begin().anchored();
        while !txn.commit().await? {}
        Ok(())
    }

    pub fn walk(&self, prefix: String) -> Walk<'_> {
        Walk::new(self.catalog(), prefix)
    }

    pub fn random(&self) -> u64 {
        self.random.lock().random()
    }

    /// Whether no other gateway is registered. If so, the rows that only prove to other gateways
    /// that this one is alive are not renewed.
    pub fn is_only_gateway(&self) -> bool {
        self.is_only_gateway.load(Ordering::Relaxed)
    }

    pub fn set_only_gateway(&self, is_only: bool) {
        self.is_only_gateway.store(is_only, Ordering::Relaxed);
    }

    /// Returns the current time. Only the first call reads the catalog.
    pub async fn now(&self) -> Result<Time> {
        if self.trusted.lock().is_none() {
            Box::pin(self.observe(&mut self.begin())).await?;
        }
        let now = self.clock.read();
        let trusted_ms = self.trusted.lock().as_ref().map(|clock| clock.trusted_ms(now));
        let trusted_ms = trusted_ms.ok_or_else(|| Error::internal("trusted time is unknown"))?;
        let garbage_due_ms = trusted_ms.saturating_add(self.gc_grace.as_millis() as u64);
        Ok(Time { trusted_ms, wall_ns: now.wall_ns, garbage_due_ms })
    }

    /// Whether trusted time may still jump forward by the downtime that preceded this process.
    pub fn is_clock_starting(&self) -> bool {
        self.trusted.lock().as_ref().is_none_or(TrustedClock::is_starting)
    }

    /// Catches up with the persisted trusted time, and advances it.
    pub async fn synchronize(&self) -> Result<()> {
        let mut txn = self.begin();
        if let Some(next) = self.observe(&mut txn).await? {
            txn.writes.put(Table::Clock.prefix(), &next)?;
            if self.is_only_gateway() {
                renewal::mark(&mut txn);
            }
            // On a conflict another gateway has advanced it.
            txn.commit().await?;
        }
        Ok(())
    }

    /// Adds the current trusted time to a commit, however recent the persisted time is.
    pub(super) async fn stage_clock(&self, txn: &mut Transaction<'_>) -> Result<()> {
        let row = txn.get::<ClockRow>(Table::Clock.prefix()).await?.map(|row| row.value);
        let next = self.trusted.lock().as_mut().and_then(|trusted| {
            let now = self.clock.read();
            trusted.observe(row.as_ref(), now).or_else(|| trusted.row_after(row.as_ref(), now))
        });
        next.map_or(Ok(()), |next| txn.writes.put(Table::Clock.prefix(), &next))
    }

    async fn observe(&self, txn: &mut Transaction<'_>) -> Result<Option<ClockRow>> {
        let row = txn.get::<ClockRow>(Table::Clock.prefix()).await?.map(|row| row.value);
        let masters_ms = if row.is_none() { self.masters_clock_ms().await? } else { None };
        let mut trusted = self.trusted.lock();
        let now = self.clock.read();
        let start =
            || TrustedClock::new(self.machine.clone(), row.as_ref(), now).not_after(masters_ms);
        let next = trusted.get_or_insert_with(start).observe(row.as_ref(), now);
        // A command or a new gateway starts its clock from the row, so the row's lag shortens their
        // grace period.
        let max_lag = MAX_CLOCK_ROW_LAG.min(self.gc_grace / 3);
        let row = row.filter(|_| self.is_only_gateway());
        Ok(next.filter(|next| !row.is_some_and(|row| next.follows_from(&row, max_lag))))
    }

    /// Returns the wall clock of the catalog's server, if it reports one.
    async fn masters_clock_ms(&self) -> Result<Option<u64>> {
        let page = self.catalog.scan(&Scan::default()).await?;
        Ok((page.now_ms > 0).then_some(page.now_ms))
    }

    /// Sets trusted time to this machine's wall clock.
    pub async fn confirm_clock(&self) -> Result<()> {
        let mut txn = self.begin();
        loop {
            let previous = txn.get::<ClockRow>(Table::Clock.prefix()).await?;
            let wall_ms = self.clock.wall_ns() / 1_000_000;
            let epoch = previous.map_or(0, |row| row.value.epoch) + 1;
            let row = ClockRow { trusted_ms: wall_ms, wall_ms, machine: String::new(), epoch };
            txn.writes.put(Table::Clock.prefix(), &row)?;
            if txn.commit().await? {
                return Ok(());
            }
        }
    }
}
