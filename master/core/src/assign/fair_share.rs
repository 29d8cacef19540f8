//! Keeps assignments that prefer a local server from filling the disks unevenly. Does no I/O.
//!
//! Each server's fair share of the assigned bytes is its share of the free space. A server that has
//! received more is *ahead*, and is avoided until the others have caught up. Uploads that arrive
//! evenly at all servers therefore stay local, while uploads that arrive at a single server are
//! spread over the others.

use std::collections::HashMap;

use dulse_shared::id::ServerId;

/// The fraction by which a server may exceed its fair share before it is avoided. An excess of
/// three quarters of one assignment is also tolerated.
const TOLERANCE: f64 = 0.02;
const MAX_TOLERATED_BYTES: f64 = (512 << 20) as f64;
/// The cap on a server's recorded excess or deficit. Without it they would grow forever where
/// replication leaves no choice of servers.
const MAX_EXCESS_BYTES: f64 = 2.0 * MAX_TOLERATED_BYTES;
/// The deficit against its fair share at which a server is assumed to have no writable volume.
const STARVED_BYTES: f64 = (64 << 20) as f64;

/// The servers that take writes, each with its free bytes.
pub(super) type FreeSpace = [(ServerId, u64)];

#[derive(Default)]
pub(super) struct FairShares(HashMap<ServerId, Account>);

#[derive(Default)]
struct Account {
    fair_bytes: f64,
    /// The bytes assigned to the server beyond `fair_bytes`. Negative if it has received less.
    excess_bytes: f64,
}

impl FairShares {
    /// Returns the servers that are too far above their fair share to get an assignment of `bytes`,
    /// largest excess first.
    pub(super) fn ahead(&self, servers: &FreeSpace, bytes: u64) -> Vec<ServerId> {
        let excess_of = |server: &ServerId| {
            let account = self.0.get(server)?;
            let tolerated = (account.fair_bytes * TOLERANCE).max(0.75 * bytes as f64);
            let is_ahead = account.excess_bytes > tolerated.min(MAX_TOLERATED_BYTES);
            is_ahead.then_some((*server, account.excess_bytes))
        };
        let mut ahead: Vec<_> =
            servers.iter().filter_map(|(server, _)| excess_of(server)).collect();
        ahead.sort_unstable_by(|one, other| other.1.total_cmp(&one.1));
        ahead.into_iter().map(|(server, _)| server).collect()
    }

    pub(super) fn is_any_starved(&self, servers: &FreeSpace) -> bool {
        let mut accounts = servers.iter().filter_map(|(server, _)| self.0.get(server));
        accounts.any(|account| account.excess_bytes < -STARVED_BYTES)
    }

    /// Records that each of `holders` is about to store `bytes`.
    pub(super) fn charge(&mut self, servers: &FreeSpace, holders: &[ServerId], bytes: u64) {
        if servers.iter().any(|(server, _)| !self.0.contains_key(server)) {
            // Reset the tolerance that the other servers have accumulated, or a new server would
            // wait for uploads.
            self.0.values_mut().for_each(|account| account.fair_bytes = 0.0);
        }
        let free_bytes: f64 = servers.iter().map(|(_, free)| *free as f64).sum();
        let copies = servers.iter().filter(|(server, _)| holders.contains(server)).count();
        let per_free_byte = bytes as f64 * copies as f64 / free_bytes.max(1.0);
        for (server, free) in servers {
            let account = self.0.entry(*server).or_default();
            let fair = *free as f64 * per_free_byte;
            let assigned = if holders.contains(server) { bytes as f64 } else { 0.0 };
            account.fair_bytes += fair;
            account.excess_bytes =
                (account.excess_bytes + assigned - fair).clamp(-MAX_EXCESS_BYTES, MAX_EXCESS_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::server;

    const BYTES: u64 = 1 << 20;

    /// Assigns one replica for each of `origins`: there, or else on the next server that is not ahead. Returns
    /// the count of each server, and how many stayed at their origin.
    fn assign(free: &[u64], origins: impl Iterator<Item = usize>) -> (Vec<u64>, u64) {
        let servers: Vec<_> = (0..).map(server).zip(free.iter().copied()).collect();
        let mut shares = FairShares::default();
        let mut counts = vec![0; free.len()];
        let mut local = 0;
        for origin in origins {
            let ahead = shares.ahead(&servers, BYTES);
            let mut candidates = (origin..origin + free.len()).map(|n| n % free.len());
            let chosen = candidates.find(|n| !ahead.contains(&servers[*n].0)).unwrap();
            shares.charge(&servers, &[servers[chosen].0], BYTES);
            counts[chosen] += 1;
            local += u64::from(chosen == origin);
        }
        (counts, local)
    }

    #[test]
    fn a_spread_load_stays_local() {
        assert_eq!(assign(&[50, 50, 50], (0..3).cycle().take(3_000)), (vec![1_000; 3], 3_000));
    }

    #[test]
    fn a_load_at_one_server_is_divided_by_free_space() {
        let (counts, _) = assign(&[100, 200, 300], std::iter::repeat_n(0, 6_000));
        for (count, fair) in counts.into_iter().zip([1_000, 2_000, 3_000]) {
            assert!(count.abs_diff(fair) <= fair / 25, "{count} for {fair}");
        }
    }

    #[test]
    fn a_new_server_does_not_have_to_catch_up() {
        let servers = [(server(1), 50), (server(2), 50)];
        let mut shares = FairShares::default();
        (0..1_000).for_each(|_| shares.charge(&servers[..1], &[server(1)], BYTES));
        assert_eq!(shares.ahead(&servers, BYTES), []);
        (0..2).for_each(|_| shares.charge(&servers, &[server(1)], BYTES));
        assert_eq!(shares.ahead(&servers, BYTES), [server(1)], "nor does it have to wait");
    }
}
