//! The catalog's row of endpoints, which also says from when doubtful hosts are refused.
//!
//! Nothing is refused unless an endpoint that is in use would be recorded: not below feature level
//! 10, not while the store is learning its endpoints, and not once the row is full.

use std::collections::BTreeSet;

use dulse_shared::wire::FeatureLevel;
use serde::{Deserialize, Serialize};

use super::known::MAX_RECORDED;
use crate::{
    error::Result,
    metadata::{
        clock::DAY_MS,
        codec::{self, Lookup, RowValue},
        keys::{self, Table},
        recovery::restore::{self, RESTORE_KEY},
        store::Store,
        transaction::Transaction,
    },
};

/// How long a store with existing clients learns its endpoints, so that weekly jobs are among them.
const LEARNING_PERIOD_MS: u64 = 7 * DAY_MS;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointsRow {
    /// When the store's learning period ends. 0 if it never needed one.
    pub refusals_from_ms: u64,
    /// The endpoints' names, in lower case and without ports.
    pub hosts: BTreeSet<String>,
}

impl RowValue for EndpointsRow {
    const NEWEST_FORMAT: u32 = 10;
}

/// Why a host is doubtful, and what follows from that.
pub struct Doubt<'a> {
    /// The existing buckets with whose names the host begins. Never empty.
    pub buckets: Vec<&'a str>,
    pub is_refused: bool,
}

/// Looks up a host that begins with each of the bucket names in `names`. `None` unless the host is
/// doubtful.
pub async fn examine<'a>(
    store: &Store,
    host: &str,
    mut names: Vec<&'a str>,
) -> Result<Option<Doubt<'a>>> {
    let key = Table::Endpoints.prefix();
    let mut wanted: Vec<String> = names.iter().map(|name| keys::bucket(name)).collect();
    wanted.push(key.clone());
    let mut rows = store.catalog().get(&wanted).await?;
    let row = Lookup { key, row: rows.pop().flatten() }.decode::<EndpointsRow>()?;
    let row = row.map(|row| row.value);
    if row.as_ref().is_some_and(|row| row.hosts.contains(host)) {
        store.hosts.add_endpoint(host);
        return Ok(None);
    }
    let mut bucket_rows = rows.into_iter();
    names.retain(|_| bucket_rows.next().flatten().is_some());
    if names.is_empty() {
        return Ok(None);
    }
    let now_ms = store.now().await?.earliest_ms();
    let is_refused =
        row.is_some_and(|row| row.refusals_from_ms <= now_ms && row.hosts.len() < MAX_RECORDED);
    Ok(Some(Doubt { buckets: names, is_refused }))
}

/// Records an endpoint. If the catalog cannot take it now, a later [`synchronize`] records it.
pub async fn add(store: &Store, host: &str) -> Result<()> {
    if store.hosts.add_endpoint(host) { synchronize(store).await } else { Ok(()) }
}

/// Writes the row of a new store. A gateway calls this before it first stores trusted time, so that
/// buckets that are declared at its start do not make the store look like an upgraded one.
pub async fn create_if_new(store: &Store) -> Result<()> {
    if has_clock(store).await? { Ok(()) } else { synchronize(store).await }
}

/// Gives the catalog this gateway's endpoints, and this gateway the catalog's.
pub async fn synchronize(store: &Store) -> Result<()> {
    edit(store, |row| {
        for host in &row.hosts {
            store.hosts.add_endpoint(host);
        }
        for host in store.hosts.endpoints() {
            if row.hosts.len() < MAX_RECORDED {
                row.hosts.insert(host);
            }
        }
    })
    .await
}

/// Begins a learning period, for a store that gets buckets whose clients it may not know.
pub async fn learn_again(store: &Store) -> Result<()> {
    let end_ms = end_of_learning_ms(store).await?;
    edit(store, |row| row.refusals_from_ms = end_ms).await
}

async fn edit(store: &Store, change: impl Fn(&mut EndpointsRow)) -> Result<()> {
    let key = Table::Endpoints.prefix();
    let mut txn = store.begin();
    loop {
        let before = txn.get::<EndpointsRow>(key.clone()).await?.map(|row| row.value);
        let row = match &before {
            Some(row) => Some(row.clone()),
            None => first_row(store, &mut txn).await?,
        };
        let Some(mut row) = row else { return Ok(()) };
        change(&mut row);
        if before.as_ref() == Some(&row) {
            return Ok(());
        }
        txn.writes.put(key.clone(), &row)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// The row for a catalog that has none. `None` if it must not get one yet.
async fn first_row(store: &Store, txn: &mut Transaction<'_>) -> Result<Option<EndpointsRow>> {
    if store.catalog().feature_level().await? < FeatureLevel::S3_ENDPOINTS
        || restore::is_unfinished(txn).await?
    {
        return Ok(None);
    }
    let has_past = has_clock(store).await? || has_rows(store, RESTORE_KEY.to_owned()).await?;
    let mut row = EndpointsRow::default();
    if has_past && has_rows(store, Table::Buckets.prefix()).await? {
        row.refusals_from_ms = end_of_learning_ms(store).await?;
    }
    Ok(Some(row))
}

async fn end_of_learning_ms(store: &Store) -> Result<u64> {
    Ok(store.now().await?.latest_ms().saturating_add(LEARNING_PERIOD_MS))
}

/// Whether a gateway has run on the catalog.
async fn has_clock(store: &Store) -> Result<bool> {
    let [clock] = codec::lookup(store.catalog(), [Table::Clock.prefix()]).await?;
    Ok(clock.row.is_some())
}

async fn has_rows(store: &Store, prefix: String) -> Result<bool> {
    Ok(store.walk(prefix).page_size(1).peek().await?.is_some())
}
