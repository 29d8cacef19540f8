//! Maintenance periods, during which a stopped server's replicas are not replaced.

use dulse_master_core::{cluster::Cluster, topology::addresses::find_servers};
use dulse_master_raft::cluster_state::Command;
use dulse_shared::{
    duration::in_words,
    id::ServerId,
    wire::{Code, Problem},
};

/// The maximum length of a maintenance period. A server that is down for longer counts as lost.
const LONGEST_WAIT_SECS: u64 = 24 * 3600;

pub(super) fn check_period(secs: u64) -> Result<(), Problem> {
    if secs > LONGEST_WAIT_SECS {
        let message = "the maintenance period must not exceed one day: for a longer outage, stop \
                       the server and let its volumes be re-replicated";
        return Err(Problem::new(Code::BadRequest, message));
    }
    Ok(())
}

pub(super) async fn set_maintenance(
    cluster: &Cluster,
    address: &str,
    secs: u64,
) -> Result<String, Problem> {
    check_period(secs)?;
    let address = cluster.server_name(address);
    let servers: Vec<ServerId> = cluster.read(|_, topology| {
        find_servers(topology, address).map(|found| found.iter().map(|it| it.id).collect())
    })?;
    let until_secs = cluster.clock.wall_secs() + secs;
    for server in servers {
        cluster.log.propose(Command::AwaitServer { server, until_secs }).await?;
    }
    Ok(match secs {
        0 => format!("{address} is no longer in maintenance"),
        _ => format!(
            "{address} is in maintenance for {}: while it is down, its volumes are \
             read-only and are not re-replicated",
            in_words(secs)
        ),
    })
}
