//! Allocates needle keys from a range in memory, so that an assignment needs no Raft round trip.
//!
//! Invariant: a key is assigned at most once in the life of the cluster, despite clock errors,
//! process pauses and deposed leaders. Each range comes from a `GrantKeys` command that this master
//! committed itself. It is used only in the term in which it was requested, and is never persisted.
//! The rest of a range is therefore lost when the process or the term ends, and so is a grant whose
//! outcome was never learned.
//!
//! Keys have 64 bits, but grants are small, because some clients handle only keys below 2³².

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::wire::{Code, Problem};
use parking_lot::RwLock;
use tokio::{sync::Mutex, time::timeout};

use crate::{
    cluster_log::ClusterLog,
    cluster_state::{Command, Outcome},
};

/// The usual number of keys in a grant: enough for a second of assignments at full speed, and few
/// enough to lose in a restart.
const GRANT: u64 = 100_000;
/// The maximum number of keys that one request can allocate.
pub const MAX_GRANT: u64 = 1 << 20;
/// How far above the granted keys a stored key may be for allocation to continue above it. Such a
/// key comes from a client that counted past its range. One further away is an accident, and
/// following it could waste most of the key space.
pub const MAX_JUMP: u64 = 1 << 24;
/// How long to wait for another caller's grant.
const LIMIT: Duration = Duration::from_secs(5);

/// Allocates needle keys while this master leads.
pub struct KeyRange {
    log: Arc<dyn ClusterLog>,
    range: RwLock<Range>,
    /// One above the highest key that volume servers have reported.
    at_least: AtomicU64,
    /// Held while the next range is requested, so that only one request is in flight.
    asking: Mutex<()>,
}

/// The keys of one grant.
#[derive(Default)]
struct Range {
    term: u64,
    next: AtomicU64,
    /// The first key after the range.
    end: u64,
}

impl KeyRange {
    pub fn new(log: Arc<dyn ClusterLog>) -> Self {
        let (range, at_least, asking) = Default::default();
        Self { log, range, at_least, asking }
    }

    /// Allocates `count` consecutive keys, from 1 to [`MAX_GRANT`], and returns the first. Waits
    /// for a new grant if the range is exhausted.
    pub async fn take(&self, count: u64) -> Result<u64, Problem> {
        if let Some(first) = self.take_here(count) {
            return Ok(first);
        }
        let asking = timeout(LIMIT, self.asking.lock()).await;
        let _asking = asking.map_err(|_| {
            let message =
                "cannot assign a fid: the masters timed out allocating needle keys; try again";
            Problem::new(Code::NoLeader, message)
        })?;
        // Another caller may have obtained a range meanwhile.
        if let Some(first) = self.take_here(count) {
            return Ok(first);
        }
        let Some(term) = self.log.confirmed_term() else {
            return Err(self.log.not_leading(self.log.leadership().leader));
        };
        let at_least = self.at_least.load(Ordering::Relaxed);
        let command = Command::GrantKeys { count: count.max(GRANT), at_least };
        match self.log.propose(command).await? {
            Outcome::Keys { first, count: granted } => {
                let next = AtomicU64::new(first.saturating_add(count));
                *self.range.write() = Range { term, next, end: first.saturating_add(granted) };
                Ok(first)
            }
            Outcome::Refused { refusal } => {
                Err(Problem::new(Code::NoWritableVolume, refusal.to_string()))
            }
            other => Err(Problem::new(
                Code::Internal,
                format!(
                    "internal error: needle key allocation returned the unexpected result {other:?}"
                ),
            )),
        }
    }

    /// Allocates `count` keys from the current range without waiting, and returns the first.
    /// Returns `None` if the range has too few keys or is from an earlier term.
    fn take_here(&self, count: u64) -> Option<u64> {
        let term = self.log.confirmed_term()?;
        let range = self.range.read();
        let at_least = self.at_least.load(Ordering::Relaxed);
        let after = |next: u64| {
            let end = next.max(at_least).checked_add(count)?;
            (range.term == term && end <= range.end).then_some(end)
        };
        let taken = range.next.try_update(Ordering::Relaxed, Ordering::Relaxed, after);
        taken.ok().map(|next| next.max(at_least))
    }

    /// Keeps all further keys above `key`, which a volume server has stored, unless it is more than
    /// [`MAX_JUMP`] above the granted ones.
    pub fn keep_above(&self, key: u64) {
        if key <= self.log.read(|state| state.next_key).saturating_add(MAX_JUMP) {
            self.at_least.fetch_max(key.saturating_add(1), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures_util::FutureExt;

    use super::*;
    use crate::testing::InMemoryLog;

    fn keys() -> KeyRange {
        KeyRange::new(Arc::new(InMemoryLog::founded(true)))
    }

    #[tokio::test]
    async fn many_callers_at_once_never_get_a_key_twice() {
        let keys = keys();
        let caller = async |n: u64| {
            let mut taken = Vec::new();
            for round in 0..400 {
                let count = 1 + (n * 7 + round) % 90;
                let first = keys.take(count).await.unwrap();
                taken.extend(first..first + count);
                tokio::task::yield_now().await;
            }
            taken
        };
        let taken = futures_util::future::join_all((0..8).map(caller)).await;
        let taken: Vec<u64> = taken.into_iter().flatten().collect();
        let distinct: BTreeSet<u64> = taken.iter().copied().collect();
        assert_eq!(distinct.len(), taken.len());
        assert!(taken.len() > usize::try_from(GRANT).unwrap());
        assert!(!distinct.contains(&0));
    }

    #[tokio::test]
    async fn a_range_is_used_in_its_own_term_only() {
        let log = Arc::new(InMemoryLog::founded(true));
        let keys = KeyRange::new(log.clone());
        assert_eq!(keys.take(1).await, Ok(1));
        assert_eq!(keys.take(1).await, Ok(2));
        log.elect_again();
        assert_eq!(keys.take(1).await, Ok(GRANT + 1));
    }

    #[tokio::test]
    async fn a_follower_grants_no_keys() {
        let keys = KeyRange::new(Arc::new(InMemoryLog::founded(false)));
        assert_eq!(keys.take(1).now_or_never().unwrap().unwrap_err().code, Code::NoLeader);
    }

    #[tokio::test]
    async fn keys_go_on_above_one_that_a_client_invented_unless_it_is_far_away() {
        let keys = keys();
        assert_eq!(keys.take(1).await, Ok(1));
        keys.keep_above(5_000);
        assert_eq!(keys.take(1).await, Ok(5_001));
        keys.keep_above(3_000);
        keys.keep_above(1_000_000);
        keys.keep_above(1 << 40);
        assert_eq!(keys.take(1).await, Ok(1_000_001));
    }
}
