//! This master's Raft timers, from its flags or from the latency of its disk and network at start.
//!
//! Masters need not agree on them: whatever safety rests on uses only the constants here.

use std::{
    fs::File,
    io::{self, Seek, SeekFrom, Write},
    path::Path,
    time::Duration,
};

use dulse_shared::{clock::Clock, net::address::ServerAddress};
use futures_util::future::join_all;
use tokio::net::{TcpStream, lookup_host};

use crate::config::MasterOptions;

/// No master of any version votes for another within this time of hearing a leader, or of starting.
pub(super) const VOTE_DELAY: Duration = Duration::from_millis(300);
/// A leader serves reads for this long after a quorum heard it. Clocks may run at different rates.
pub(super) const LEASE: Duration = Duration::from_millis(250);
/// The election timeout on a LAN, and the shortest that can be set.
pub(super) const MIN_ELECTION_TIMEOUT: Duration = *MasterOptions::ELECTION_TIMEOUTS.start();

/// Measurements raise the election timeout no further.
const MAX_MEASURED_TIMEOUT: Duration = Duration::from_secs(3);
/// An election takes several syncs, one after the other.
const SYNCS_PER_TIMEOUT: u32 = 10;
/// A request on a new TLS connection takes three round trips; the rest is margin.
const ROUND_TRIPS_PER_TIMEOUT: u32 = 8;
/// Syncs that are measured. The second slowest counts.
const SYNCS: usize = 20;
/// Connections that are timed per peer. The fastest counts.
const CONNECTIONS: usize = 3;
/// An unreachable peer delays the start by this much.
const PROBE_LIMIT: Duration = Duration::from_secs(1);
/// What a sync writes: a page, as the database does.
const PAGE: [u8; 4096] = [0x64; 4096];
/// The file that is written to and removed.
const PROBE_FILE: &str = "sync-probe";
/// The slowest link on which an append still meets its deadline: 1 Mbit/s.
const MIN_BYTES_PER_MS: u64 = 125;

/// The timers of one master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Timing {
    pub(super) heartbeat: Duration,
    /// The silence after which a leader is presumed lost.
    pub(super) election_timeout: Duration,
}

impl Timing {
    pub(super) fn new(options: &MasterOptions, sync: Duration, round_trip: Duration) -> Self {
        let measured = (sync * SYNCS_PER_TIMEOUT).max(round_trip * ROUND_TRIPS_PER_TIMEOUT);
        let measured = measured.clamp(MIN_ELECTION_TIMEOUT, MAX_MEASURED_TIMEOUT);
        let election_timeout = options.election_timeout.unwrap_or(measured);
        Self { heartbeat: options.heartbeat_interval, election_timeout }
    }

    /// Measures the disk under `dir` and the round trip to the farthest of `peers`.
    pub(super) async fn measure(
        options: &MasterOptions,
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

    /// The deadline of an append with this many bytes.
    pub(super) fn append_limit(&self, bytes: usize) -> Duration {
        self.election_timeout * 4 + Duration::from_millis(bytes as u64 / MIN_BYTES_PER_MS)
    }
}

/// Times TCP handshakes. A refusal takes a round trip too, so the peer need not be running.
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
    // The samples taken until then count.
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
            let options = MasterOptions { election_timeout, ..MasterOptions::default() };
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
