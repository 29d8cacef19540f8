//! `dulse cluster accept-copy`: puts one server's old files in service, because the current files
//! are lost.
//!
//! If the masters refused the server's directory as a copy, it is enrolled first. Then each volume
//! without a current replica is reset to this server's replica.

use std::{collections::BTreeSet, time::Duration};

use dulse_master_core::{
    cluster::Cluster,
    control::enrollment::Enrollment,
    topology::{
        addresses::{find_servers, servers_at},
        host_of,
        replicas::{absent_holders, find_replicas, needed_from, out_of_service},
    },
};
use dulse_master_raft::finding::named;
use dulse_shared::{
    id::VolumeId,
    net::peer::PeerClient,
    shell::ShellCommand,
    wire::{Code, Condition, CopiesChanged, Problem},
};

use super::{
    reset::{ResetChoice, reset_all},
    response::{completed, unconfirmed},
};

/// The maximum wait for a newly enrolled server to test its replicas. The server sends a heartbeat
/// within a second, and tests them when it gets the response.
const REPORT_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of concurrent volume resets. Each needs a request to the server and a Raft
/// command.
const RESETS_AT_ONCE: usize = 256;

/// The effect of accepting a server's replicas.
#[derive(Default)]
struct AcceptPlan {
    choices: Vec<ResetChoice>,
    /// The volumes for which another server has a better replica, each with a description of that
    /// replica.
    surpassed: Vec<(VolumeId, String)>,
    /// The absent servers that may still return with current replicas.
    absent: Vec<String>,
}

/// Puts the old files of the named server or machine in service. If a machine has several servers,
/// those with nothing to accept are listed in the response and do not fail the command.
pub(super) async fn accept_copy(
    cluster: &Cluster,
    peers: &PeerClient,
    name: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let _alone = cluster.decisions.lock().await;
    let name = cluster.server_name(name);
    let mut addresses: BTreeSet<String> = cluster.read(|_, topology| {
        let refused = topology.copies.iter().map(|copy| &copy.entry.url);
        let refused = refused.filter(|url| *url == name || host_of(url) == name);
        let running = servers_at(topology, name).into_iter().filter(|server| server.is_alive);
        refused.chain(running.map(|server| &server.url)).cloned().collect()
    });
    if addresses.len() < 2 {
        let address = addresses.pop_first().unwrap_or_else(|| name.to_owned());
        return accept_one(cluster, peers, &address, is_sure).await;
    }
    let mut lines = Vec::new();
    let mut has_anything = false;
    let mut is_asked = false;
    for address in addresses {
        match accept_one(cluster, peers, &address, is_sure).await {
            Ok(outcome) => {
                has_anything = true;
                is_asked |= outcome.is_asked;
                lines.push(outcome.done);
            }
            Err(problem) if matches!(problem.code, Code::Conflict | Code::BadRequest) => {
                lines.push(problem.message);
            }
            Err(problem) => return Err(problem),
        }
    }
    if !has_anything {
        return Err(Problem::new(Code::Conflict, lines.join("\n")));
    }
    Ok(CopiesChanged { is_asked, ..completed(lines.join("\n")) })
}

async fn accept_one(
    cluster: &Cluster,
    peers: &PeerClient,
    address: &str,
    is_sure: bool,
) -> Result<CopiesChanged, Problem> {
    let is_refused =
        cluster.read(|_, topology| topology.copies.iter().any(|copy| copy.entry.url == address));
    if is_refused {
        let enrolled = enroll(cluster, address, is_sure).await?;
        if !is_sure {
            return Ok(enrolled);
        }
        await_tests(cluster, address).await;
    }
    let AcceptPlan { choices, surpassed, absent } = plan(cluster, address)?;
    let mut effect = loss(choices.iter().map(ResetChoice::volume).collect());
    if let Some((id, better)) = surpassed.first() {
        let ids = named(surpassed.iter().map(|(id, _)| *id).collect());
        effect += &format!(
            "; this leaves out {ids}, where another replica is better, such as {better}: choose one with \
             `{}`",
            ShellCommand::new("dulse volume repair").arg(id.to_string()).flag("--from HOST:PORT")
        );
    }
    if choices.is_empty() && !is_refused {
        return Err(Problem::new(
            Code::Conflict,
            format!("{address} has nothing to accept: {effect}"),
        ));
    }
    if !is_sure {
        if !absent.is_empty() {
            effect += &format!("; bring back {} instead if you can", absent.join(" or "));
        }
        return Ok(unconfirmed(format!(
            "the files on {address} would be put in service: {effect}"
        )));
    }
    for choices in choices.chunks(RESETS_AT_ONCE) {
        reset_all(cluster, peers, choices).await?;
    }
    Ok(completed(format!("{address} is accepted: {effect}")))
}

fn loss(at_stake: Vec<VolumeId>) -> String {
    if at_stake.is_empty() {
        "no volume goes back to older files".to_owned()
    } else {
        format!(
            "if anything was written to {} since these files were copied, it is lost, and what was deleted returns",
            named(at_stake)
        )
    }
}

/// Enrolls a directory that was refused as a copy, so that it replaces its original.
async fn enroll(cluster: &Cluster, address: &str, is_sure: bool) -> Result<CopiesChanged, Problem> {
    let (enrollment, original, at_stake) = cluster.read_marks(|state, topology, marks| {
        let copy = topology.copies.iter().find(|copy| copy.entry.url == address);
        let copy = copy.ok_or_else(|| {
            let message = format!(
                "no refused copy runs at {address}: start it, and name it as `dulse status` does"
            );
            Problem::new(Code::BadRequest, message)
        })?;
        let original = topology.name_of(copy.server);
        if topology.server(copy.server).is_some_and(|server| server.is_alive) {
            let message = format!(
                "cannot accept {address}: its original is running at {original}; see `dulse status`"
            );
            return Err(Problem::new(Code::Conflict, message));
        }
        let at_stake = needed_from(state, topology, marks, copy);
        Ok((Enrollment::of_copy(topology, copy), original, at_stake))
    })?;
    let is_harmless = at_stake.is_empty();
    let loss = loss(at_stake);
    if !is_sure && !is_harmless {
        return Ok(unconfirmed(format!(
            "{address} would replace the directory that last ran at {original}: {loss}"
        )));
    }
    enrollment.commit(cluster).await?;
    tracing::warn!("accepted the copy at {address} at an operator's request: {loss}");
    Ok(completed(format!(
        "{address} is accepted, and other copies of its directory are refused from now on: {loss}"
    )))
}

/// Waits, for a limited time, until a newly enrolled server has tested its replicas. Untested
/// replicas stay out of service, and the status lists them.
async fn await_tests(cluster: &Cluster, address: &str) {
    let began = cluster.clock.boot();
    let has_tested = || {
        cluster.read(|state, topology| {
            let server = servers_at(topology, address).into_iter().find(|server| server.is_alive);
            server.is_some_and(|server| {
                server.volumes.values().all(|report| {
                    let config = state
                        .volume(report.id)
                        .filter(|it| it.holders().any(|holder| holder.server == server.id));
                    config.is_none_or(|config| {
                        server.is_stale(config)
                            || (report.epoch == config.epoch
                                && report.condition != Condition::Starting)
                    })
                })
            })
        })
    };
    while !has_tested() && cluster.clock.since(began) < REPORT_WAIT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn plan(cluster: &Cluster, address: &str) -> Result<AcceptPlan, Problem> {
    cluster.read_marks(|state, topology, marks| {
        let server = find_servers(topology, address)?[0];
        if !server.is_alive {
            return Err(Problem::new(
                Code::Conflict,
                format!("{address} is not running: start it first"),
            ));
        }
        let mut plan = AcceptPlan::default();
        for config in
            out_of_service(state, server).into_iter().filter_map(|id| marks.config(state, id))
        {
            let mut found = find_replicas(state, topology, config);
            found.retain(|replica| replica.set_aside().is_none());
            let own = found.iter().find(|replica| replica.server.id == server.id);
            match own.zip(found.first().filter(|best| !best.is_current())) {
                Some((own, best)) if own.rank() < best.rank() => {
                    plan.surpassed.push((config.id, best.to_string()))
                }
                Some((own, _)) => plan.choices.push(ResetChoice::of(config.id, own)),
                None => {}
            }
        }
        plan.absent = absent_holders(
            topology,
            plan.choices.iter().filter_map(|it| state.volume(it.volume())),
        );
        Ok(plan)
    })
}
