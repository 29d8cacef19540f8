//! Finds out whether the times of writes can be compared with this machine's.

use std::time::Duration;

use dulse_shared::{
    clock::Clock,
    net::{peer::PeerError, routes},
    wire::clock_report::{CLOCK_TOLERANCE, ClockReport},
};
use futures_util::future::join_all;

use super::cluster_health::HealthyServer;
use crate::files::client::Client;

const CALL_LIMIT: Duration = Duration::from_secs(10);

/// Says which of the running servers' clocks differ from this machine's or a master's.
pub(crate) async fn clock_differences(client: &Client, servers: &[HealthyServer]) -> Vec<String> {
    let running = servers.iter().filter(|server| server.is_alive());
    let differences = join_all(running.map(|server| difference(client, server))).await;
    differences.into_iter().flatten().collect()
}

async fn difference(client: &Client, server: &HealthyServer) -> Option<String> {
    let url = &server.url;
    let sent = Duration::from_nanos(Clock::System.wall_ns());
    let asked = client.peers().fetch(&server.cluster_url, routes::CLOCK, CALL_LIMIT);
    let ClockReport { wall_ns, differing_master } = match asked.await {
        Ok(report) => report,
        // The previous release lacks the route, and a server that has just stopped writes nothing.
        Err(PeerError::Refused { status: 404, .. }) => return None,
        Err(PeerError::Unreachable { source, .. }) if source.is_connect() => return None,
        Err(error) => return Some(format!("the clock of {url} is unknown: {error}")),
    };
    let other = match differing_master {
        Some(master) => format!("master {master}"),
        None if Duration::from_nanos(wall_ns).abs_diff(sent) > CLOCK_TOLERANCE => {
            "this machine".to_owned()
        }
        None => return None,
    };
    Some(format!("the clocks of {url} and {other} are over a minute apart: synchronize them"))
}
