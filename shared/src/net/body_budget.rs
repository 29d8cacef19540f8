//! A bound on the memory that request bodies occupy while they arrive.
//!
//! A body is charged for the bytes received, not for its announced or maximum size. Half-received
//! bodies could then use up the budget and deadlock, so part of the budget is a reserve. A body
//! that cannot be charged incrementally takes all that it may still need from the reserve, and
//! never waits again. While a body waits, the slowest sender is evicted.

use std::{collections::BTreeMap, pin::pin, sync::Arc, task::Poll, time::Duration};

use futures_util::poll;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};

use crate::wire::{Code, Problem};

/// How often a body that waits for budget evicts a slow sender.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);
/// The lag from which a sender counts as slow, and may be evicted.
const SLOW: Duration = Duration::from_secs(1);
/// The unit in which the budget counts bytes, so that the count fits in a semaphore's range.
const UNIT_BYTES: u64 = 1 << 10;
/// The smallest charge, in KiB units, for which a body may be evicted. Evicting a smaller body
/// would free too little.
const MIN_EVICTED_UNITS: u32 = 8;
/// The lag that each received KiB cancels, so that a sender at 64 KiB/s never counts as slow.
const EARNED_PER_UNIT: Duration = Duration::from_millis(16);

/// A memory budget that the request bodies of one kind share.
#[derive(Debug)]
pub struct BodyBudget {
    metered: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    /// The eviction signals of the senders that the server is waiting for, the most lagging sender
    /// first.
    awaited: Mutex<BTreeMap<(Instant, u64), Arc<Notify>>>,
    max_wait: Duration,
}

impl BodyBudget {
    /// Creates a budget of `bytes`, which includes a reserve that must hold the largest body. A
    /// body is refused once it has waited `max_wait` for budget.
    pub fn new(bytes: u64, reserve_bytes: u64, max_wait: Duration) -> Self {
        let semaphore = |bytes| Arc::new(Semaphore::new(units(bytes) as usize));
        Self {
            metered: semaphore(bytes.saturating_sub(reserve_bytes)),
            reserve: semaphore(reserve_bytes),
            awaited: Mutex::default(),
            max_wait,
        }
    }

    /// Opens an account that charges one body to this budget.
    pub fn account(&self) -> Account<'_> {
        Account { budget: self, charge: Charge::default(), received_units: 0, lag: Duration::ZERO }
    }

    /// The bytes of the budget that no body is charged for.
    pub fn free_bytes(&self) -> u64 {
        (self.metered.available_permits() + self.reserve.available_permits()) as u64 * UNIT_BYTES
    }

    /// Adds `missing` units to `charge`, or else takes all `remaining` units from the reserve.
    /// Evicts slow senders while it waits, and fails after the budget's maximum wait.
    async fn add(&self, charge: &mut Charge, missing: u32, remaining: u32) -> Result<(), Problem> {
        if let Ok(permit) = self.metered.clone().try_acquire_many_owned(missing) {
            merge(&mut charge.metered, permit);
            return Ok(());
        }
        let mut adding = pin!(async {
            tokio::select! {
                biased;
                Ok(permit) = self.metered.clone().acquire_many_owned(missing) => {
                    merge(&mut charge.metered, permit);
                }
                Ok(permit) = self.reserve.clone().acquire_many_owned(remaining) => {
                    merge(&mut charge.reserved, permit);
                }
            }
        });
        if poll!(adding.as_mut()).is_ready() {
            return Ok(());
        }
        let begun = Instant::now();
        while begun.elapsed() < self.max_wait {
            self.evict_slowest();
            if timeout(EVICTION_INTERVAL, adding.as_mut()).await.is_ok() {
                return Ok(());
            }
        }
        Err(too_many_uploads())
    }

    /// Aborts the most lagging upload if it counts as slow, to free the resources that it holds.
    pub fn evict_slowest(&self) {
        let mut awaited = self.awaited.lock();
        if let Some(slowest) = awaited.first_entry().filter(|it| it.key().0.elapsed() >= SLOW) {
            slowest.remove().notify_one();
        }
    }
}

/// The error for an upload for which no budget is left.
pub fn too_many_uploads() -> Problem {
    let text = "too many concurrent uploads on this server; nothing was stored: retry later";
    Problem::new(Code::Overloaded, text)
}

fn evicted() -> Problem {
    let text = "the upload stalled and was aborted to free resources for others; nothing was stored: retry";
    Problem::new(Code::Overloaded, text)
}

fn units(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

fn merge(held: &mut Option<OwnedSemaphorePermit>, more: OwnedSemaphorePermit) {
    match held {
        Some(held) => held.merge(more),
        None => *held = Some(more),
    }
}

/// A body's share of a budget, which is returned on drop.
#[derive(Debug, Default)]
pub struct Charge {
    metered: Option<OwnedSemaphorePermit>,
    reserved: Option<OwnedSemaphorePermit>,
}

impl Charge {
    fn units(&self) -> u32 {
        let permits = self.metered.iter().chain(&self.reserved);
        let units: usize = permits.map(OwnedSemaphorePermit::num_permits).sum();
        u32::try_from(units).unwrap_or(u32::MAX)
    }
}

/// Tracks the budget charge and the sender's lag of a body that is still arriving.
#[derive(Debug)]
pub struct Account<'a> {
    budget: &'a BodyBudget,
    charge: Charge,
    received_units: u32,
    /// The time spent waiting for the sender, less the credit for the bytes received.
    lag: Duration,
}

impl Account<'_> {
    /// Waits for the sender's next bytes. Fails if the body is evicted meanwhile.
    pub async fn wait<T>(
        &mut self,
        next: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let mut next = pin!(next);
        if let Poll::Ready(received) = poll!(next.as_mut()) {
            return received;
        }
        if self.charge.units() < MIN_EVICTED_UNITS {
            return next.await;
        }
        let begun = Instant::now();
        let eviction = Arc::new(Notify::new());
        let key = (begun.checked_sub(self.lag).unwrap_or(begun), rand::random());
        self.budget.awaited.lock().insert(key, eviction.clone());
        let _awaited = EvictionGuard(self.budget, key);
        let received = tokio::select! {
            received = next => received,
            () = eviction.notified() => Err(evicted()),
        };
        self.lag += begun.elapsed();
        received
    }

    /// Records that `bytes` have arrived in total, which reduces the sender's lag.
    pub fn note_received(&mut self, bytes: u64) {
        let new = units(bytes).saturating_sub(self.received_units);
        self.received_units += new;
        self.lag = self.lag.saturating_sub(EARNED_PER_UNIT.saturating_mul(new));
    }

    /// Raises the charge to `bytes`, for a body whose charge will never exceed `max_bytes`.
    pub async fn grow_to(&mut self, bytes: u64, max_bytes: u64) -> Result<(), Problem> {
        let held = self.charge.units();
        if units(bytes) <= held {
            return Ok(());
        }
        let missing = units(bytes) - held;
        let remaining = units(max_bytes.max(bytes)) - held;
        self.budget.add(&mut self.charge, missing, remaining).await
    }

    /// Lowers the charge to `bytes`, once the body is complete.
    pub fn shrink_to(&mut self, bytes: u64) {
        let mut surplus = self.charge.units().saturating_sub(units(bytes)) as usize;
        for permit in self.charge.reserved.iter_mut().chain(&mut self.charge.metered) {
            let returned = surplus.min(permit.num_permits());
            drop(permit.split(returned));
            surplus -= returned;
        }
    }

    /// Detaches the charge, so that it can be held for as long as the body stays in memory.
    pub fn into_charge(self) -> Charge {
        self.charge
    }
}

/// A guard that removes a sender from the eviction candidates on drop.
struct EvictionGuard<'a>(&'a BodyBudget, (Instant, u64));

impl Drop for EvictionGuard<'_> {
    fn drop(&mut self) {
        self.0.awaited.lock().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::try_join_all};

    use super::*;

    const LARGEST: u64 = 100 << 10;
    const MAX_WAIT: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn half_received_bodies_that_exceed_the_budget_all_finish() {
        let budget = BodyBudget::new(3 * LARGEST, LARGEST, MAX_WAIT);
        let receive = async |_| {
            let mut account = budget.account();
            for bytes in (1..=10).map(|tenths| tenths * LARGEST / 10) {
                account.grow_to(bytes, LARGEST).await?;
                tokio::task::yield_now().await;
            }
            Ok::<_, Problem>(())
        };
        try_join_all((0..40).map(receive)).await.unwrap();
        assert_eq!(budget.free_bytes(), 3 * LARGEST);
    }

    #[tokio::test]
    async fn a_body_on_the_reserve_never_waits_again_and_returns_what_it_did_not_need() {
        let budget = BodyBudget::new(LARGEST + (10 << 10), LARGEST, Duration::ZERO);
        let mut account = budget.account();
        account.grow_to(10 << 10, LARGEST).await.unwrap();
        assert_eq!(budget.free_bytes(), LARGEST);
        account.grow_to(11 << 10, LARGEST).await.unwrap();
        assert_eq!(budget.free_bytes(), 10 << 10);
        let refused = budget.account().grow_to(1, LARGEST).await.unwrap_err();
        assert_eq!(refused.code, Code::Overloaded);
        account.grow_to(LARGEST, LARGEST).now_or_never().unwrap().unwrap();
        account.shrink_to(5 << 10);
        assert_eq!(budget.free_bytes(), LARGEST + (5 << 10));
    }
}
