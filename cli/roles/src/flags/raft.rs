//! A master's flags for Raft and for the catalog file.

use std::{num::NonZeroU32, ops::RangeInclusive, time::Duration};

use clap::Args;
use dulse_master::RaftOptions;
use dulse_shared::duration::parse_duration;

use super::values::parse_interval;

#[derive(Debug, Args)]
pub struct RaftArgs {
    /// Raft election timeout, 500ms to 30s [default: from disk and network latency, 500ms on a LAN].
    #[arg(long, value_name = "TIME", env = "DULSE_RAFT_ELECTION_TIMEOUT",
        value_parser = |text: &str| parse_timer(text, RaftOptions::ELECTION_TIMEOUTS))]
    raft_election_timeout: Option<Duration>,
    /// Time between the leader's heartbeats, 10ms to 150ms.
    #[arg(long, value_name = "TIME", env = "DULSE_RAFT_HEARTBEAT_INTERVAL", default_value = "125ms",
        value_parser = |text: &str| parse_timer(text, RaftOptions::HEARTBEAT_INTERVALS))]
    raft_heartbeat_interval: Duration,
    /// Raft log entries between two snapshots; at least a fifth as many are kept for lagging followers.
    #[arg(long, value_name = "N", env = "DULSE_RAFT_SNAPSHOT_ENTRIES",
        default_value_t = RaftOptions::default().snapshot_entries)]
    raft_snapshot_entries: NonZeroU32,
    /// Time between two scrubs of the S3 catalog; 0 scrubs only at start [default: 1h for each 512 MiB, up to a week].
    #[arg(long, value_name = "TIME", env = "DULSE_CATALOG_SCRUB_INTERVAL",
        value_parser = parse_interval)]
    catalog_scrub_interval: Option<Duration>,
}

impl RaftArgs {
    pub fn options(&self) -> RaftOptions {
        let mut options = RaftOptions::default();
        options.election_timeout = self.raft_election_timeout;
        options.heartbeat_interval = self.raft_heartbeat_interval;
        options.snapshot_entries = self.raft_snapshot_entries;
        options.scrub_interval = self.catalog_scrub_interval.unwrap_or(options.scrub_interval);
        options.is_scrub_interval_implicit = self.catalog_scrub_interval.is_none();
        options
    }
}

fn parse_timer(text: &str, allowed: RangeInclusive<Duration>) -> Result<Duration, String> {
    let timer = parse_duration(text).ok();
    let invalid = || format!("must be between {:?} and {:?}", allowed.start(), allowed.end());
    timer.filter(|timer| allowed.contains(timer)).ok_or_else(invalid)
}
