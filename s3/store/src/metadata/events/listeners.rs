//! Listeners: temporary event queues, each belonging to one client connection, whose gateway drains
//! and renews it.
//!
//! A listener's row is written together with its rule, and deleted only after its entries. Whatever
//! is left of a listener can therefore be found through that row.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;
use serde::{Deserialize, Serialize};

use super::{queue, rules::Rule, subscriptions};
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{RowValue, Stored},
        keys::{self, Table},
        rows::Bucket,
        store::Store,
    },
};

pub const MAX_BACKLOG: u64 = 10_000;
/// The maximum number of listeners per bucket. Each adds an entry to a commit, which is limited to
/// 128 KiB.
const MAX_PER_BUCKET: usize = 4;
/// How long a listener may go without renewal before its gateway is presumed dead.
pub const LIFETIME: Duration = Duration::from_secs(40);

/// The row of a listener. The serialized names are a stored format.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Listener {
    bucket: String,
}

impl RowValue for Listener {
    const NEWEST_FORMAT: u32 = 3;
}

pub fn new_queue_name(store: &Store) -> String {
    format!("{}{:016x}", keys::LISTENER, store.random())
}

pub async fn register(store: &Store, name: &str, rule: &Rule) -> Result<()> {
    rule.validate().map_err(Error::EventSetting)?;
    let mut txn = store.begin();
    loop {
        let mut bucket = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?;
        if bucket.value.listeners.len() >= MAX_PER_BUCKET {
            return Err(Error::TooManyListeners(MAX_PER_BUCKET));
        }
        bucket.value.listeners.push(rule.clone());
        txn.writes.put(bucket.key, &bucket.value)?;
        txn.writes.put(Table::Targets.key(&rule.queue), &Listener { bucket: name.to_owned() })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Renews a listener by rewriting its row. Returns false if the listener no longer exists.
pub async fn renew(store: &Store, queue: &str) -> Result<bool> {
    let mut txn = store.begin();
    while let Some(Stored { key, value, .. }) =
        txn.get::<Listener>(Table::Targets.key(queue)).await?
    {
        txn.writes.put(key, &value)?;
        if txn.commit().await? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub async fn remove(store: &Store, bucket: &str, queue: &str) -> Result<()> {
    subscriptions::unsubscribe(store, bucket, queue).await?;
    queue::discard(store, queue).await?;
    let mut txn = store.begin();
    txn.writes.delete(Table::Targets.key(queue));
    txn.writes.delete(keys::event_counts(queue));
    txn.commit().await.map(drop)
}

/// Detects abandoned listeners by remembering since when each one's row has been unchanged. It
/// never compares the clocks of two machines.
#[derive(Default)]
pub struct ListenerReaper(BTreeMap<(String, u64), BootTime>);

impl ListenerReaper {
    /// Removes the listeners that have not been renewed for `LIFETIME`. An error restarts the wait,
    /// because the gateways may have been unable to renew too.
    pub async fn remove_abandoned(&mut self, store: &Store) -> Result<()> {
        let earlier = std::mem::take(&mut self.0);
        let now = store.clock.boot();
        let mut walk = store.walk(Table::Targets.key(keys::LISTENER));
        while let Some(Stored { key, revision, value }) = walk.next::<Listener>().await? {
            let since = earlier.get(&(key.clone(), revision)).copied().unwrap_or(now);
            if now.since(since) < LIFETIME {
                self.0.insert((key, revision), since);
            } else {
                remove(store, &value.bucket, keys::name_of(&key)).await?;
            }
        }
        Ok(())
    }
}
