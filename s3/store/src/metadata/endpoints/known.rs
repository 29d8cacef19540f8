//! What one gateway knows about host names, so that most requests need no lookup.
//!
//! An endpoint is never forgotten, so the gateway can record it again in a catalog that lacks it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_shared::clock::BootTime;
use parking_lot::{Mutex, RwLock};

/// The most endpoints that the catalog records, because any access key can add one. So many of the
/// longest names take 25 KiB.
pub const MAX_RECORDED: usize = 100;
/// The most hosts of each kind in memory: the catalog's, and as many that it has no room for.
const MAX_KNOWN: usize = 2 * MAX_RECORDED;
/// How long a doubtful host that was served is served again without a lookup.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the status mentions a doubtful host that was served, so that a nightly job is noticed.
const NOTICE_PERIOD: Duration = Duration::from_secs(24 * 3_600);

#[derive(Default)]
pub struct KnownHosts {
    endpoints: RwLock<BTreeSet<String>>,
    /// The doubtful hosts that were served, each with the time of its last lookup.
    tolerated: Mutex<BTreeMap<String, BootTime>>,
}

impl KnownHosts {
    pub fn is_endpoint(&self, host: &str) -> bool {
        self.endpoints.read().contains(host)
    }

    pub(super) fn endpoints(&self) -> BTreeSet<String> {
        self.endpoints.read().clone()
    }

    /// Remembers an endpoint. Returns false if it was known, or if there is no room for it.
    pub(super) fn add_endpoint(&self, host: &str) -> bool {
        self.tolerated.lock().remove(host);
        let mut endpoints = self.endpoints.write();
        endpoints.len() < MAX_KNOWN && endpoints.insert(host.to_owned())
    }

    /// Notes that a doubtful host is served. Returns whether that is news.
    pub fn tolerate(&self, host: &str, now: BootTime) -> bool {
        let mut tolerated = self.tolerated.lock();
        tolerated.retain(|_, at| now.since(*at) < NOTICE_PERIOD);
        let has_room = tolerated.len() < MAX_KNOWN || tolerated.contains_key(host);
        has_room && tolerated.insert(host.to_owned(), now).is_none()
    }

    /// Whether a lookup has just found that this doubtful host is still served.
    pub fn is_tolerated(&self, host: &str, now: BootTime) -> bool {
        self.tolerated.lock().get(host).is_some_and(|at| now.since(*at) < RECHECK_INTERVAL)
    }

    /// Whether a host that is still doubtful was served in the last day.
    pub fn has_tolerated_lately(&self, now: BootTime) -> bool {
        self.tolerated.lock().values().any(|at| now.since(*at) < NOTICE_PERIOD)
    }
}
