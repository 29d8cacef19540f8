//! The lease on each target's queue, which decides the gateway that sends its entries.
//!
//! A lease expires once another gateway has seen it go unrenewed for its lifetime, so no two clocks
//! are compared. Until then it moves only on request, after its holder has stopped sending.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        background::lease::{LEASE_MS, renewal},
        codec::{RowValue, Stored},
        keys,
        store::Store,
    },
};

pub const LIFETIME: Duration = Duration::from_millis(LEASE_MS);

/// The row of the lease on one target's queue. The serialized names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TargetLease {
    /// The gateway that holds the lease: its `host:port`, and the id of its process if that address
    /// is not unique.
    holder: String,
    /// A random number that changes with each renewal. The row's revision cannot serve, because a
    /// handover request or a migration of the catalog changes it too.
    nonce: u64,
    /// Whether the holder is unable to send, so that any other gateway may ask for the lease.
    is_offered: bool,
    /// The gateway that has asked to take the lease over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    successor: Option<String>,
}

impl RowValue for TargetLease {
    const NEWEST_FORMAT: u32 = 5;
}

impl TargetLease {
    fn new(store: &Store, holder: &str, ability: SendAbility) -> Self {
        let is_offered = ability == SendAbility::Unable;
        Self { holder: holder.to_owned(), nonce: store.random(), is_offered, successor: None }
    }

    fn next_holder(&self) -> &str {
        self.successor.as_deref().unwrap_or(&self.holder)
    }
}

/// Whether a gateway can send to a target, as far as it knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendAbility {
    Able,
    /// The gateway cannot send, and so requests no lease. It still takes one that nobody holds, so
    /// that the target's status shows the error.
    Unable,
}

/// Whether this gateway can send to each target, by the target's name. It lists all targets.
pub type SendAbilities = BTreeMap<String, SendAbility>;
/// The lease rows, by the target's name.
type Rows = BTreeMap<String, Stored<TargetLease>>;

/// One gateway's view of the leases on the targets' queues.
pub struct TargetLeases {
    gateway: String,
    /// The targets that this gateway may send to, each with the time at which the last renewal of
    /// its lease began.
    held: BTreeMap<String, BootTime>,
    /// The nonce of each target's lease, and when this gateway first saw that nonce.
    seen: BTreeMap<String, (u64, BootTime)>,
    is_involved: bool,
}

impl TargetLeases {
    pub fn new(gateway: String) -> Self {
        Self { gateway, held: BTreeMap::new(), seen: BTreeMap::new(), is_involved: false }
    }

    pub fn holds(&self, target: &str, now: BootTime) -> bool {
        self.held.get(target).is_some_and(|renewed_at| now.since(*renewed_at) < LIFETIME)
    }

    /// Whether this gateway holds a lease or is waiting for one.
    pub fn is_involved(&self) -> bool {
        self.is_involved || !self.held.is_empty()
    }

    /// Takes, renews, requests and hands over leases, with at most one commit.
    ///
    /// Even after an error, the caller must stop sending to the targets that it no longer holds
    /// before it calls this again.
    pub async fn refresh(
        &mut self,
        store: &Store,
        targets: &SendAbilities,
        has_gc_lease: bool,
    ) -> Result<()> {
        self.held.retain(|name, _| targets.contains_key(name));
        if targets.is_empty() && self.seen.is_empty() {
            return Ok(());
        }
        let rows = self.read(store).await?;
        let changes = self.plan(store, targets, &rows, has_gc_lease);
        self.is_involved = !changes.is_empty()
            || rows.values().any(|row| {
                row.value.holder == self.gateway || row.value.next_holder() == self.gateway
            });

        let mut txn = store.begin();
        let began = store.clock.boot();
        for (name, row) in &rows {
            if has_gc_lease && !targets.contains_key(name) {
                txn.claim(row);
            }
        }
        let is_extended = |(name, lease): &(String, TargetLease)| {
            lease.holder == self.gateway && self.held.contains_key(name)
        };
        if txn.writes.is_empty() && changes.iter().all(is_extended) {
            renewal::mark(&mut txn);
        }
        for (name, lease) in &changes {
            match rows.get(name) {
                Some(row) => txn.require(row),
                None => txn.require_absent(keys::target_lease(name)),
            }
            txn.writes.put(keys::target_lease(name), lease)?;
        }
        // After a conflict, the next call decides again.
        if !txn.writes.is_empty() && txn.commit().await? {
            let own = changes.into_iter().filter(|(_, lease)| lease.holder == self.gateway);
            self.held.extend(own.map(|(name, _)| (name, began)));
        }
        Ok(())
    }

    async fn read(&mut self, store: &Store) -> Result<Rows> {
        let prefix = keys::target_lease("");
        let stored = store.walk(prefix.clone()).all::<TargetLease>().await?;
        let earlier = std::mem::take(&mut self.seen);
        let now = store.clock.boot();
        let mut rows = Rows::new();
        for row in stored {
            let name = row.key.strip_prefix(&prefix).unwrap_or_default().to_owned();
            let unchanged = earlier.get(&name).filter(|(nonce, _)| *nonce == row.value.nonce);
            self.seen.insert(name.clone(), unchanged.copied().unwrap_or((row.value.nonce, now)));
            rows.insert(name, row);
        }
        Ok(rows)
    }

    /// Returns the lease rows to write. This gateway stops holding any lease that it has lost, or
    /// that another gateway has requested.
    fn plan(
        &mut self,
        store: &Store,
        targets: &SendAbilities,
        rows: &Rows,
        has_gc_lease: bool,
    ) -> Vec<(String, TargetLease)> {
        // All leases are renewed together, so that many targets cost no more commits than one.
        let is_renewing = self.held.values().any(|at| renewal::is_due(&store.clock, *at));
        let is_alone = store.is_only_gateway();
        let mut changes = Vec::new();
        for (name, ability) in targets {
            let own = TargetLease::new(store, &self.gateway, *ability);
            let change = match rows.get(name).map(|row| &row.value) {
                // Only the holder of the GC lease creates a lease, so that gateways do not compete for it.
                None => {
                    self.held.remove(name);
                    has_gc_lease.then_some(own)
                }
                Some(lease) if lease.holder != self.gateway => {
                    self.held.remove(name);
                    (is_alone || self.is_expired(store, name)).then_some(own)
                }
                // The only gateway need not renew: it notices a new gateway, and renews, before
                // that one has waited out a lease's lifetime.
                Some(_) if is_alone => {
                    self.held.insert(name.clone(), store.clock.boot());
                    None
                }
                Some(TargetLease { successor: Some(successor), .. }) => {
                    let has_stopped = self.held.remove(name).is_none();
                    has_stopped.then(|| TargetLease::new(store, successor, SendAbility::Able))
                }
                Some(_) => (is_renewing || !self.held.contains_key(name)).then_some(own),
            };
            changes.extend(change.map(|lease| (name.clone(), lease)));
        }
        if changes.is_empty() {
            changes.extend(self.request(targets, rows, store.random()));
        }
        changes
    }

    fn is_expired(&self, store: &Store, target: &str) -> bool {
        self.seen.get(target).is_some_and(|(_, since)| store.clock.since(*since) >= LIFETIME)
    }

    /// Picks one lease to request: one that is offered, or whose holder has at least two more than
    /// this gateway. Returns its changed row.
    fn request(
        &self,
        targets: &SendAbilities,
        rows: &Rows,
        random: u64,
    ) -> Option<(String, TargetLease)> {
        let load =
            |gateway: &str| rows.values().filter(|row| row.value.next_holder() == gateway).count();
        let own_load = load(&self.gateway);
        let mut candidates = Vec::new();
        for (name, Stored { value: lease, .. }) in rows {
            if targets.get(name) == Some(&SendAbility::Able)
                && lease.holder != self.gateway
                && lease.successor.is_none()
                && (lease.is_offered || load(&lease.holder) >= own_load + 2)
            {
                candidates.push((name, lease));
            }
        }
        let (name, lease) = candidates[(random as usize).checked_rem(candidates.len())?];
        Some((name.clone(), TargetLease { successor: Some(self.gateway.clone()), ..lease.clone() }))
    }
}
