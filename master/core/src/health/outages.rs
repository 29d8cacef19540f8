//! Findings about masters and volume servers that are down.
//!
//! Each gets a finding with its own code. If a whole machine is down, its findings share one
//! message, which operators are shown once, so that they follow one procedure.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::{cluster_state::marks::Marks, finding::Finding};
use dulse_shared::{
    net::address::is_loopback,
    shell::ShellCommand,
    wire::{FindingCode, MasterReport},
};

use super::Report;
use crate::{
    coding::ClusterView,
    control::cleanup::{awaits_only_repairs, is_replaced},
    placement::has_left,
    plan::new_volumes::listed,
    topology::{VolumeServer, host_of},
};

/// The masters and volume servers that are down on one machine.
#[derive(Default)]
struct Outage<'a> {
    masters: Vec<&'a str>,
    servers: Vec<&'a VolumeServer>,
}

/// Adds the findings about masters and volume servers that are down, except for
/// [`replaced_servers`]. `gone_masters` lists the addresses of the `masters` that are down.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    masters: &[MasterReport],
    gone_masters: &[String],
    has_leader: bool,
) {
    let ClusterView { state, topology } = cluster_view;
    let mut outages = BTreeMap::<&str, Outage<'_>>::new();
    for address in gone_masters {
        outages.entry(host_of(address)).or_default().masters.push(address);
    }
    for server in gone_servers(cluster_view).filter(|it| !is_replaced(state, topology, it)) {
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
        let is_alone = outage.masters.len() + outage.servers.len() == 1;
        if is_alone || running.contains(host) || peers_beyond(host, masters).is_some() {
            let mut servers = topology.servers().filter(|it| host_of(&it.url) == host).peekable();
            let is_retired =
                servers.peek().is_some() && servers.all(|it| has_left(state, topology, it));
            let finding = |address: &&str| {
                if is_retired && has_leader {
                    master_left(address)
                } else {
                    master_gone(address, has_leader)
                }
            };
            report.extend(outage.masters.iter().map(finding));
            report.extend(outage.servers.iter().map(|server| server_gone(server, masters)));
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
    // A machine with a master is replaced at its address, and its old servers are then forgotten.
    let command = masters.is_empty().then(|| forget(host));
    // Without a leader nothing can be replaced, and the finding about the missing leader gives the
    // remedy.
    if has_leader {
        sentence += ". If it is permanently lost, ";
        sentence += &match &command {
            Some(command) => format!("run `{command}`"),
            None => "start an empty one at its address".to_owned(),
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
        sentence += &format!(
            ". If its directory is lost, start it empty at the same address. To do without it, run `{}`",
            remove_master(address)
        );
    }
    Finding::new(FindingCode::MasterGone, sentence)
}

/// The finding for a master whose machine's volume servers have all left the cluster.
fn master_left(address: &str) -> Finding {
    let command = remove_master(address);
    let sentence = format!(
        "master {address} is unreachable, but still a member although its volume servers have left, \
         so stop no other master: run `{command}`, or start it again"
    );
    Finding::new(FindingCode::MasterGone, sentence).with_commands([command])
}

/// The command that removes a master.
pub fn remove_master(address: &str) -> ShellCommand {
    ShellCommand::new("dulse cluster masters remove").arg(address)
}

/// The finding for a server that is down, on a machine where others may still be running.
fn server_gone(server: &VolumeServer, masters: &[MasterReport]) -> Finding {
    let url = &server.url;
    let command = forget(url);
    let advice = match peers_beyond(host_of(url), masters) {
        Some(peers) => format!(
            "has a loopback address, but the cluster now spans machines: restart it with `{}` \
             and the masters' --cluster-secret-file",
            ShellCommand::only_option("--peers", peers)
        ),
        None => format!(
            "is {}, so its replicas are out of service: start it again",
            state_of(server.stopping)
        ),
    };
    let sentence =
        format!("volume server {url} {advice}. If it is permanently lost, run `{command}`");
    Finding::new(FindingCode::ServerGone, sentence).with_commands([command])
}

/// The masters as `--peers` takes them, if `host` is a loopback address and no master has one. A
/// server there is left from the time when the cluster was a single machine.
fn peers_beyond(host: &str, masters: &[MasterReport]) -> Option<String> {
    let mut addresses: Vec<&str> = masters.iter().map(|master| &*master.address).collect();
    addresses.sort_unstable();
    let is_remote = |address: &&str| !is_loopback(host_of(address));
    (is_loopback(host) && !addresses.is_empty() && addresses.iter().all(is_remote))
        .then(|| addresses.join(","))
}

/// The findings for the servers at whose addresses new ones run. An operator is needed only for those
/// that the leader will not forget by itself.
pub(super) fn replaced_servers(cluster_view: ClusterView<'_>, marks: &Marks) -> Vec<Finding> {
    let ClusterView { state, topology } = cluster_view;
    let gone: Vec<&VolumeServer> = gone_servers(cluster_view).collect();
    let finding = |server: &&VolumeServer| {
        let host = host_of(&server.url);
        let of_machine = || gone.iter().filter(|other| host_of(&other.url) == host);
        let is_machine_replaced =
            of_machine().count() > 1 && of_machine().all(|it| is_replaced(state, topology, it));
        let name = if is_machine_replaced { host } else { &server.url };
        let fact = format!("a new server has replaced the one at {name}");
        if awaits_only_repairs(state, topology, marks, server) {
            let sentence =
                format!("{fact}: the old one is forgotten once every volume has all its replicas");
            return Finding::new(FindingCode::ServerGone, sentence).in_progress();
        }
        let command = forget(name);
        let sentence = format!(
            "{fact}, and the old one may have files that the cluster lacks: start it on its own disks \
             again, or run `{command}`"
        );
        Finding::new(FindingCode::ServerGone, sentence).with_commands([command])
    };
    gone.iter().filter(|server| is_replaced(state, topology, server)).map(finding).collect()
}

/// The servers that are down, and still belong to the cluster.
fn gone_servers(
    ClusterView { state, topology }: ClusterView<'_>,
) -> impl Iterator<Item = &VolumeServer> {
    topology.servers().filter(move |server| {
        !server.is_alive && !server.url.is_empty() && !has_left(state, topology, server)
    })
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

fn forget(name: &str) -> ShellCommand {
    ShellCommand::new("dulse cluster forget").arg(name)
}
