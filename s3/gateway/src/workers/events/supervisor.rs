//! Keeps one delivery task for each active target whose lease this gateway holds.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        background::lease::renewal,
        codec::Stored,
        encryption::secret_keys::Owner,
        events::{
            listeners::ListenerReaper,
            target_leases::{SendAbilities, SendAbility, TargetLeases},
            targets::{self, Target},
        },
        keys::{self, Table},
        recovery::outdated,
    },
};
use dulse_shared::{clock::BootTime, net::tasks::Tasks};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{OnceCell, oneshot};

use super::{delivery::Delivery, metrics::EventMetrics};
use crate::workers::replication::replicator::Replicator;

/// How often the targets are polled, and so how soon a new or resumed target gets its events.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of polls between two checks for a lease, on a gateway that holds none.
const IDLE_POLLS: u32 = 5;
/// The number of failed attempts to reach a target, without any delivery, after which this gateway
/// assumes that it has no route to it.
const MAX_FIRST_FAILURES: u64 = 5;
/// How long a gateway leaves an unreachable target to other gateways. It then tries again, because
/// the target itself may have been down.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The attempts at a target to which this gateway has never delivered.
#[derive(Default)]
struct FirstAttempts {
    /// The count of failures before the target first responded. Later failures do not count: moving
    /// the target to another gateway would not help, and would restart its sweep and the copies in
    /// progress.
    failures: Counter,
    ignored_failures: u64,
    last_held_at: Option<BootTime>,
}

impl FirstAttempts {
    fn have_failed(&mut self, is_holder: bool, now: BootTime) -> bool {
        let failures = self.failures.get();
        if is_holder {
            self.last_held_at = Some(now);
        } else if self.last_held_at.is_none_or(|at| now.since(at) >= RETRY_AFTER) {
            self.ignored_failures = failures;
        }
        failures >= self.ignored_failures + MAX_FIRST_FAILURES
    }
}

/// Runs a delivery task for each active target whose lease this gateway holds. Dropping the
/// supervisor ends its tasks.
pub(crate) struct Supervisor {
    storage: Arc<Storage>,
    leases: TargetLeases,
    /// The running tasks, by the target's row key and target generation. Dropping a task's channel
    /// ends it.
    running: BTreeMap<(String, u64), oneshot::Sender<()>>,
    listeners: ListenerReaper,
    first_attempts: BTreeMap<String, FirstAttempts>,
    polls: u32,
}

impl Supervisor {
    pub(crate) fn new(storage: &Arc<Storage>, has_unique_name: bool) -> Self {
        let holder = if has_unique_name {
            storage.fids.gateway.clone()
        } else {
            format!("{}/{:016x}", storage.fids.gateway, storage.fids.run)
        };
        Self {
            storage: storage.clone(),
            leases: TargetLeases::new(holder),
            running: BTreeMap::new(),
            listeners: ListenerReaper::default(),
            first_attempts: BTreeMap::new(),
            polls: 0,
        }
    }

    /// Returns the pause before the next poll. A gateway with leases polls by the wall clock, so
    /// that it renews them together with the other gateways.
    pub(crate) fn until_next_poll(&self) -> Duration {
        let clock = &self.storage.store.clock;
        if self.leases.is_involved() {
            renewal::until_multiple_of(clock, POLL_INTERVAL)
        } else {
            clock.until_tick(POLL_INTERVAL)
        }
    }

    /// Counts a poll, and returns whether it should reconcile.
    pub(crate) fn is_due(&mut self, has_gc_lease: bool) -> bool {
        let is_idle_poll = self.polls == 0;
        self.polls = (self.polls + 1) % IDLE_POLLS;
        is_idle_poll || has_gc_lease || self.leases.is_involved()
    }

    pub(crate) async fn reconcile(
        &mut self,
        has_gc_lease: bool,
        metrics: &EventMetrics,
        tasks: &Tasks,
    ) -> Result<()> {
        let targets = self.refresh_leases(has_gc_lease, metrics).await;
        let now = self.storage.store.clock.boot();
        // Stop tasks before returning an error, because leases also expire while the catalog is
        // unreachable.
        self.running.retain(|(key, _), _| self.leases.holds(keys::name_of(key), now));
        let mut active = targets?;
        active.retain(|target| {
            target.value.paused_by.is_none() && self.leases.holds(keys::name_of(&target.key), now)
        });
        self.run_only(active, metrics, tasks).await
    }

    /// Renews or acquires the targets' leases, and returns all targets. The holder of the GC lease
    /// also removes abandoned listeners.
    async fn refresh_leases(
        &mut self,
        has_gc_lease: bool,
        metrics: &EventMetrics,
    ) -> Result<Vec<Stored<Target>>> {
        let store = &self.storage.store;
        // After an error, every listener's expiry timer starts again.
        let mut listeners = std::mem::take(&mut self.listeners);
        let all = if !has_gc_lease {
            targets::all(store).await?
        } else if store.walk(Table::Targets.prefix()).page_size(1).peek().await?.is_some() {
            listeners.remove_abandoned(store).await?;
            self.listeners = listeners;
            targets::all(store).await?
        } else {
            Vec::new()
        };
        let mut abilities = SendAbilities::new();
        for target in &all {
            let name = keys::name_of(&target.key);
            abilities.insert(name.to_owned(), self.ability(name, &target.value, metrics));
        }
        self.first_attempts.retain(|name, _| abilities.contains_key(name));
        self.leases.refresh(&self.storage.store, &abilities, has_gc_lease).await?;
        Ok(all)
    }

    fn ability(&mut self, name: &str, target: &Target, metrics: &EventMetrics) -> SendAbility {
        let keyring = &self.storage.store.keyring;
        let owner = Owner::Target(name);
        let lacks_key = target.token.as_ref().is_some_and(|it| it.open(keyring, owner).is_err());
        let counters = metrics.counters_of(name, target.link.is_some());
        let attempts = self.first_attempts.entry(name.to_owned()).or_default();
        let now = self.storage.store.clock.boot();
        let has_only_failed = counters.deliveries.get() == 0
            && attempts.have_failed(self.leases.holds(name, now), now);
        if lacks_key || has_only_failed { SendAbility::Unable } else { SendAbility::Able }
    }

    async fn run_only(
        &mut self,
        active: Vec<Stored<Target>>,
        metrics: &EventMetrics,
        tasks: &Tasks,
    ) -> Result<()> {
        let storage = &self.storage;
        let store = &self.storage.store;
        self.running.retain(|(key, generation), task| {
            !task.is_closed()
                && active.iter().any(|it| it.key == *key && it.value.generation == *generation)
        });
        if !active.is_empty() && outdated::marker(store.catalog()).await?.is_some() {
            self.running.clear();
            return targets::pause_outdated(store).await;
        }
        for target in active {
            let name = keys::name_of(&target.key);
            let id = (target.key.clone(), target.value.generation);
            if self.running.contains_key(&id) {
                continue;
            }
            let delivery = Delivery {
                storage: storage.clone(),
                name: name.to_owned(),
                cluster: store.cluster_name().await,
                counters: metrics.counters_of(name, target.value.link.is_some()),
                failures_to_reach: self
                    .first_attempts
                    .entry(name.to_owned())
                    .or_default()
                    .failures
                    .clone(),
                replicator: Replicator::new(storage, name, &target.value),
                target: target.value,
                transport: OnceCell::new(),
            };
            self.running.insert(id, spawn(delivery, tasks));
        }
        Ok(())
    }
}

fn spawn(delivery: Delivery, tasks: &Tasks) -> oneshot::Sender<()> {
    let (handle, dropped) = oneshot::channel();
    tasks.spawn_contained(async move {
        tokio::select! {
            _ = dropped => {}
            () = delivery.run() => {}
        }
    });
    handle
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::Clock;

    use super::*;

    #[test]
    fn a_gateway_tries_a_target_again_after_it_has_left_it_to_others() {
        let mut attempts = FirstAttempts::default();
        let start = Clock::System.boot();
        let at = |secs| start.plus(Duration::from_secs(secs));
        attempts.failures.inc_by(4);
        assert!(!attempts.have_failed(true, at(0)));
        attempts.failures.inc();
        assert!(attempts.have_failed(true, at(100)) && attempts.have_failed(false, at(159)));
        assert!(!attempts.have_failed(false, at(160)));
        attempts.failures.inc_by(5);
        assert!(attempts.have_failed(true, at(170)));
    }
}
