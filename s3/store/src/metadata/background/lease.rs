//! The GC lease, which picks the gateway that begins each pass of shared background work, and that
//! does the work that is not shared.
//!
//! The lease only avoids duplicate work: every worker is safe with any number of holders. A
//! cluster's only gateway does not renew it, so a new gateway waits until the holder has had time
//! to notice it.

pub mod renewal;

use std::time::Duration;

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{self, RowValue},
        keys::Table,
        store::Store,
    },
};

pub(in crate::metadata) const LEASE_MS: u64 = 30_000;
/// The longest plausible remaining time of a lease. One that ends later was written with a wrong
/// clock, and counts as expired.
pub(super) const MAX_REMAINING_MS: u64 = 4 * LEASE_MS;

/// How long a new gateway waits before it takes the lease. Within this time the holder notices the
/// new gateway, and renews.
const NOTICE_PERIOD: Duration = Duration::from_secs(20);

/// The row of the GC lease: the holder's address, and the trusted time at which the lease ends.
#[derive(Default, Serialize, Deserialize)]
struct Lease(String, u64);

impl RowValue for Lease {}

/// Takes the lease if possible, and returns whether `gateway` holds it. Also renews a lease that
/// is half over because [`renew`] was missed.
pub async fn acquire(store: &Store, gateway: &str, uptime: Duration) -> Result<bool> {
    let mut txn = store.begin();
    let lease = txn.get(Table::Lease.prefix()).await?;
    let Lease(holder, until_ms) = lease.map(|row| row.value).unwrap_or_default();
    match (holder == gateway, store.is_only_gateway()) {
        (true, true) => return Ok(true),
        (false, false) if !holder.is_empty() && uptime < NOTICE_PERIOD => return Ok(false),
        _ => {}
    }
    let now_ms = store.now().await?.trusted_ms;
    let renew_at_ms = if holder == gateway { LEASE_MS / 2 } else { 1 };
    if (renew_at_ms..MAX_REMAINING_MS).contains(&until_ms.saturating_sub(now_ms)) {
        return Ok(holder == gateway);
    }
    txn.writes.put(Table::Lease.prefix(), &Lease(gateway.to_owned(), now_ms + LEASE_MS))?;
    txn.commit().await
}

/// Renews the lease if `gateway` holds it, and persists trusted time in the same commit, so that no
/// other gateway has to. Call this at each moment for [`renewal`]s.
pub async fn renew(store: &Store, gateway: &str) -> Result<()> {
    if store.is_only_gateway() {
        return Ok(());
    }
    let mut txn = store.begin();
    let lease = txn.get::<Lease>(Table::Lease.prefix()).await?;
    if lease.is_none_or(|row| row.value.0 != gateway) {
        return Ok(());
    }
    store.stage_clock(&mut txn).await?;
    let until_ms = store.now().await?.trusted_ms + LEASE_MS;
    txn.writes.put(Table::Lease.prefix(), &Lease(gateway.to_owned(), until_ms))?;
    renewal::mark(&mut txn);
    // After a conflict, `acquire` renews the lease in time.
    txn.commit().await.map(drop)
}

pub async fn holder(catalog: &dyn Catalog) -> Result<Option<String>> {
    Ok(codec::get::<Lease>(catalog, Table::Lease.prefix()).await?.map(|row| row.value.0))
}
