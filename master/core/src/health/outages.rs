//! Findings about masters and volume servers that are down.
//!
//! Each gets a finding with its own code. If a whole machine is down, its findings share one
//! message, which operators are shown once, so that they follow one procedure.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::finding::{Finding, shell_word};
use dulse_shared::wire::{FindingCode, MasterReport};

use super::Report;
use crate::{
    coding::ClusterView,
    placement::has_left,
    plan::new_volumes::listed,
    topology::{Topology, VolumeServer, host_of},
};

/// The masters and volume servers that are down on one machine.
#[derive(Default)]
struct Outage<'a> {
    masters: Vec<&'a str>,
    servers: Vec<&'a VolumeServer>,
}

/// Adds the findings about masters and volume servers that are down. `gone_masters` lists the
/// addresses of the `masters` that are down.
pub(super) fn examine(
    report: &mut Report,
    ClusterView { state, topology }: ClusterView<'_>,
    masters: &[MasterReport],
    gone_masters: &[String],
    has_leader: bool,
) {
    let mut outages = BTreeMap::<&str, Outage<'_>>::new();
    for address in gone_masters {
        outages.entry(host_of(address)).or_default().masters.push(address);
    }
    let gone = topology.servers().filter(|server| {
        !server.is_alive && !server.url.is_empty() && !has_left(state, topology, server)
    });
    for server in gone {
        if topology.copies.iter().any(|copy| copy.server == server.id) {
            report.add(outlived_by_copy(server));
        } else {
            outages.entry(host_of(&server.url)).or_default().servers.push(server);
        }
    }
    let other_masters =
        masters.iter().map(|it| &it.address).filter(|it| !gone_masters.contains(it));
    let running = other_masters.chain(topology.alive().map(|server| &server.url));
    let running: BTreeSet<&str> = running.map(|address| host_of(address)).collect();
    for (host, outage) in outages {
        if running.contains(host) || outage.masters.len() + outage.servers.len() == 1 {
            report.extend(outage.masters.iter().map(|address| master_gone(address, has_leader)));
            report.extend(servers_gone(topology, host, &outage.servers));
        } else {
            report.extend(machine_gone(host, &outage, has_leader));
        }
    }
}

fn machine_gone(
    host: &str,
    Outage { masters, servers }: &Outage<'_>,
    has_leader: bool,
) -> Vec<Finding> {
    let names = masters.iter().map(|address| format!("master {address}"));
    let names = names.chain(servers.iter().map(|server| format!("volume server {}", server.url)));
    let is_stopped = !servers.is_empty() && servers.iter().all(|server| server.stopping);
    let mut sentence = format!(
        "machine {host} is {} ({}), so stop no other machine: start it again",
        state_of(is_stopped),
        listed(names.collect())
    );
    let command = (!servers.is_empty()).then(|| forget(host));
    // Without a leader nothing can be replaced, and the finding about the missing leader gives the
    // remedy.
    if has_leader {
        sentence += ". If it is permanently lost, ";
        sentence += &match (&command, masters.is_empty()) {
            (Some(command), true) => format!("run `{command}`"),
            (Some(command), false) => {
                format!("start an empty one at its address, then run `{command}`")
            }
            (None, _) => "start an empty one at its address".to_owned(),
        };
    }
    let codes = masters.iter().map(|_| FindingCode::MasterGone);
    let codes = codes.chain(servers.iter().map(|_| FindingCode::ServerGone));
    codes.map(|code| Finding::new(code, &sentence).with_commands(command.clone())).collect()
}

fn master_gone(address: &str, has_leader: bool) -> Finding {
    let mut sentence =
        format!("master {address} is unreachable, so stop no other master: start it again");
    if has_leader {
        sentence += ". If its directory is lost, start it empty at the same address";
    }
    Finding::new(FindingCode::MasterGone, sentence)
}

/// The findings for the down `servers` of a machine on which other servers may still be running.
fn servers_gone(topology: &Topology, host: &str, servers: &[&VolumeServer]) -> Vec<Finding> {
    let is_replaced = |server: &VolumeServer| topology.alive().any(|other| other.url == server.url);
    let is_machine_replaced = servers.len() > 1 && servers.iter().all(|it| is_replaced(it));
    let finding = |server: &&VolumeServer| {
        let url = &server.url;
        let name = if is_machine_replaced { host } else { url };
        let command = forget(name);
        let sentence = if is_replaced(server) {
            format!(
                "a new server has replaced the one at {name}, and the cluster still waits for the old \
                 one: run `{command}`"
            )
        } else {
            format!(
                "volume server {url} is {}, so its replicas are out of service: start it again. If it \
                 is permanently lost, run `{command}`",
                state_of(server.stopping)
            )
        };
        Finding::new(FindingCode::ServerGone, sentence).with_commands([command])
    };
    servers.iter().map(finding).collect()
}

/// The finding for a server that is down while a copy of its directory runs. It does not suggest
/// forgetting the server, which would also give up the copy's data.
fn outlived_by_copy(server: &VolumeServer) -> Finding {
    let sentence = format!(
        "volume server {} is {}, and only a copy of its directory runs: restart it on its own files",
        server.url,
        state_of(server.stopping)
    );
    Finding::new(FindingCode::ServerGone, sentence)
}

const fn state_of(is_stopped: bool) -> &'static str {
    if is_stopped { "stopped" } else { "unreachable" }
}

fn forget(name: &str) -> String {
    format!("dulse cluster forget {}", shell_word(name))
}
