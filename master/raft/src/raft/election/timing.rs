//! This master's Raft timers, set by its flags or derived from the latency of its disk and network
//! at start.
//!
//! Masters need not agree on their timers, because safety depends only on the constants in this
//! file.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom, Write},
    path::Path,
    time::Duration,
};

use dulse_shared::{clock::Clock, net::address::ServerAddress};
use futures_util::future::join_all;
use tokio::net::{TcpStream, lookup_host};

use crate::config::RaftOptions;

/// The read lease: how long a leader serves reads after a quorum acknowledged it. No master votes
/// for another candidate within 300 ms of hearing from a leader, which is the wait of release 0.3.0
/// after a restart. The lease is shorter, because clocks may run at different rates.
pub(in crate::raft) const LEASE: Duration = Duration::from_millis(250);
/// The election timeout on a LAN, and the shortest that can be set.
pub(in crate::raft) const MIN_ELECTION_TIMEOUT: Duration = *RaftOptions::ELECTION_TIMEOUTS.start();

/// The longest election timeout that is derived from measured latency.
const MAX_MEASURED_TIMEOUT: Duration = Duration::from_secs(3);
/// The minimum election timeout as a multiple of the disk's sync latency. An election takes several
/// syncs in sequence.
const SYNCS_PER_TIMEOUT: u32 = 10;
/// The minimum election timeout as a multiple of the network round trip. A request on a new TLS
/// connection takes three round trips, and the rest is margin.
const ROUND_TRIPS_PER_TIMEOUT: u32 = 8;
/// The number of syncs that are timed at start. The second slowest is used.
const SYNCS: usize = 20;
/// The number of connections that are timed for each peer. The fastest is used.
const CONNECTIONS: usize = 3;
/// The timeout for measuring the round trip to a peer, and so the most that an unreachable peer
/// delays the start.
const PROBE_LIMIT: Duration = Duration::from_secs(1);
/// The data written before each timed sync: one page, as the database writes.
const PAGE: [u8; 4096] = [0x64; 4096];
/// The name of the temporary file on which syncs are timed.
const PROBE_FILE: &str = "sync-probe";
/// The lowest bandwidth at which an append still meets its deadline: 1 Mbit/s.
const MIN_BYTES_PER_MS: u64 = 125;

/// The timers of one master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::raft) struct Timing {
    pub(in crate::raft) heartbeat: Duration,
    /// How long a leader may be silent before it is presumed lost.
    pub(in crate::raft) election_timeout: Duration,
}

impl Timing {
    pub(in crate::raft) fn new(
        options: &RaftOptions,
        sync: Duration,
        round_trip: Duration,
    ) -> Self {
        let measured = (sync * SYNCS_PER_TIMEOUT).max(round_trip * ROUND_TRIPS_PER_TIMEOUT);
        let measured = measured.clamp(MIN_ELECTION_TIMEOUT, MAX_MEASURED_TIMEOUT);
        let election_timeout = options.election_timeout.unwrap_or(measured);
        Self { heartbeat: options.heartbeat_interval, election_timeout }
    }

    /// Derives the timers from the measured sync latency in `dir` and the round trip to the
    /// farthest of `peers`.
    pub(in crate::raft) async fn measure(
        options: &RaftOptions,
        dir: &Path,
        peers: &[ServerAddress],
    ) -> io::Result<Self> {
        let dir = dir.to_owned();
        let sync = tokio::task::spawn_blocking(move || sync_latency(&dir));
        let round_trips = join_all(peers.iter().map(round_trip)).await;
        let round_trip = round_trips.into_iter().flatten().max().unwrap_or_default();
        let sync = sync.await??;
        let timing = Self::new(options, sync, round_trip);
        tracing::info!(
            "the election timeout is {} ms (disk sync: {} ms, round trip: {} ms)",
            timing.election_timeout.as_millis(),
            sync.as_millis(),
            round_trip.as_millis(),
        );
        Ok(timing)
    }

    /// The timeout of an append request of `bytes` bytes.
    pub(in crate::raft) fn append_limit(&self, bytes: usize) -> Duration {
        self.election_timeout * 4 + Duration::from_millis(bytes as u64 / MIN_BYTES_PER_MS)
    }
}

/// Measures the round trip to `peer` by timing TCP handshakes, or returns `None` if it is
/// unreachable. A refusal takes a round trip too, so the master need not be running.
async fn round_trip(peer: &ServerAddress) -> Option<Duration> {
    let clock = Clock::default();
    let mut times = Vec::new();
    let probing = async {
        let address = lookup_host(peer.cluster()).await.ok()?.next()?;
        for _ in 0..CONNECTIONS {
            let begin = clock.boot();
            match TcpStream::connect(address).await {
                Err(error) if error.kind() != io::ErrorKind::ConnectionRefused => break,
                _ => times.push(clock.since(begin)),
            }
        }
        Some(())
    };
    // On a timeout, use the samples taken so far.
    let _ = tokio::time::timeout(PROBE_LIMIT, probing).await;
    times.into_iter().min()
}

fn sync_latency(dir: &Path) -> io::Result<Duration> {
    let path = dir.join(PROBE_FILE);
    let mut file = File::create(&path)?;
    let clock = Clock::default();
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let begin = clock.boot();
        file.seek(SeekFrom::Start(0))?;
        file.write_all(&PAGE)?;
        file.sync_data()?;
        times.push(clock.since(begin));
    }
    std::fs::remove_file(&path)?;
    times.sort();
    Ok(times.iter().rev().nth(1).copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_election_timeout_follows_disk_and_network_unless_it_is_set() {
        let ms = Duration::from_millis;
        let timeout = |election_timeout, sync, round_trip| {
            let options = RaftOptions { election_timeout, ..RaftOptions::default() };
            Timing::new(&options, ms(sync), ms(round_trip)).election_timeout.as_millis()
        };
        assert_eq!(timeout(None, 1, 1), 500);
        assert_eq!(timeout(None, 90, 1), 900);
        assert_eq!(timeout(None, 1, 100), 800);
        assert_eq!(timeout(None, 60_000, 1), 3_000);
        assert_eq!(timeout(Some(ms(600)), 90, 100), 600);
    }

    #[test]
    fn a_measurement_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        sync_latency(dir.path()).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(sync_latency(&dir.path().join("missing")).is_err());
    }
}
