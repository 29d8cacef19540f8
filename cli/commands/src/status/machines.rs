//! The tables of `dulse status`: a row for each machine, and one for each disk that needs attention.
//!
//! A machine is the host in a server's address, as it is for the placement of replicas.

use std::collections::{BTreeMap, BTreeSet};

use dulse_client::admin::cluster_health::{ClusterHealth, HealthyServer};
use dulse_shared::{
    net::public_url::host_of,
    plural::counted,
    size::ByteSize,
    wire::{
        DirReport,
        inventory::ServerUsage,
        server_state::{DEFAULT_DATA_CENTER, DEFAULT_RACK, ServerState},
    },
};

use super::server_rows::shown_server_row;
use crate::{cluster::role_words, output::add_sparse_table};

/// A volume server, which stands for its disk.
struct Disk<'a> {
    server: &'a HealthyServer,
    dirs: &'a [DirReport],
    state: String,
    /// `None` if the number is unknown.
    volumes: Option<usize>,
}

impl<'a> Disk<'a> {
    fn of(status: &'a ClusterHealth, index: usize, server: &'a HealthyServer) -> Self {
        let dirs = status.server_dirs.get(index).map_or(&[][..], Vec::as_slice);
        let [.., mut state, volumes] = shown_server_row(status, server);
        if server.is_alive() && dirs.iter().any(|dir| dir.trouble.is_some()) {
            state += ", disk failed";
        } else if server.is_alive() && dirs.iter().any(|dir| dir.is_low) {
            state += ", disk full";
        }
        Self { server, dirs, state, volumes: volumes.parse().ok() }
    }

    fn needs_attention(&self) -> bool {
        self.state != ServerState::Alive.as_str()
    }

    fn row(&self) -> [String; 4] {
        let paths: Vec<&str> = self.dirs.iter().map(|dir| &*dir.dir).collect();
        [self.server.url.clone(), paths.join(", "), self.state.clone(), or_unknown(self.volumes)]
    }
}

pub(super) fn add_machines(text: &mut String, status: &ClusterHealth) {
    let masters = status.masters.iter().map(|master| &master.address);
    let gateways = status.inventory.gateways.iter().map(|gateway| &gateway.address);
    // The length puts `node9` before `node10`.
    let key = |address| (host_of(address).len(), host_of(address));
    let mut machines: BTreeMap<(usize, &str), Vec<Disk<'_>>> =
        masters.chain(gateways).map(|address| (key(address), Vec::new())).collect();
    for (index, server) in status.servers.iter().enumerate() {
        machines.entry(key(&server.url)).or_default().push(Disk::of(status, index, server));
    }
    let rows: Vec<_> =
        machines.iter().map(|((_, host), disks)| machine_row(status, host, disks)).collect();
    let head = ["MACHINE", "RACK", "MASTER", "S3", "DISKS", "VOLUMES", "LIVE", "FREE", "VERSION"];
    add_sparse_table(text, head, &rows);

    let differing = machines.values().filter(|disks| !are_alike(disks)).flatten();
    let rows: Vec<_> = differing.filter(|disk| disk.needs_attention()).map(Disk::row).collect();
    add_sparse_table(text, ["SERVER", "DISK", "STATE", "VOLUMES"], &rows);
}

/// Whether the machine's row says all about its disks.
fn are_alike(disks: &[Disk<'_>]) -> bool {
    disks.windows(2).all(|two| two[0].state == two[1].state)
}

fn machine_row(status: &ClusterHealth, host: &str, disks: &[Disk<'_>]) -> [String; 9] {
    let inventory = &status.inventory;
    let is_here = |address: &str| host_of(address) == host;
    let masters = status.masters.iter().filter(|master| is_here(&master.address));
    let roles = masters.map(|master| role_words(master, &status.unreachable_masters));
    let gateways = inventory.gateways.iter().filter(|gateway| is_here(&gateway.address));
    let gateways = gateways.map(|gateway| if gateway.is_alive { "alive" } else { "unreachable" });
    let processes = inventory.versions.iter().filter(|process| is_here(&process.address));
    let versions = processes.map(|process| process.info.version.as_deref().unwrap_or("unknown"));
    let locations: Vec<String> = disks.iter().map(|disk| location(disk.server)).collect();
    let usages = inventory.disk_usage.iter().flat_map(|usage| &usage.servers);
    let (live, free) = sizes(&usages.filter(|it| is_here(&it.address)).collect::<Vec<_>>());
    let (state, volumes) = match disks {
        [] => Default::default(),
        _ => (disks_state(disks), or_unknown(disks.iter().map(|disk| disk.volumes).sum())),
    };
    [
        host.to_owned(),
        distinct(locations.iter().map(String::as_str)),
        distinct(roles),
        distinct(gateways),
        state,
        volumes,
        live,
        free,
        distinct(versions),
    ]
}

/// The live and the free bytes of a machine's running servers. Both are empty if none runs.
fn sizes(servers: &[&ServerUsage]) -> (String, String) {
    let Some(first) = servers.first() else { return Default::default() };
    let live_bytes = servers.iter().map(|server| server.usage.live_bytes).sum();
    let summed_free_bytes = servers.iter().map(|server| server.usage.free_bytes).sum();
    let free_bytes = first.machine_free_bytes.unwrap_or(summed_free_bytes);
    (ByteSize(live_bytes).to_string(), ByteSize(free_bytes).to_string())
}

fn disks_state(disks: &[Disk<'_>]) -> String {
    let count = |disk: &Disk<'_>| disk.dirs.len().max(1);
    let all: usize = disks.iter().map(count).sum();
    if are_alike(disks) {
        return format!("{all} {}", disks[0].state);
    }
    let working: usize = disks.iter().filter(|disk| !disk.needs_attention()).map(count).sum();
    format!("{working} alive, {} below", counted(all - working, "other"))
}

/// The data center and the rack, without default names.
fn location(server: &HealthyServer) -> String {
    let names = [(&server.data_center, DEFAULT_DATA_CENTER), (&server.rack, DEFAULT_RACK)];
    let named = names.into_iter().filter(|(name, default)| name != default && !name.is_empty());
    named.map(|(name, _)| name.as_str()).collect::<Vec<_>>().join("/")
}

fn distinct<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let words: BTreeSet<&str> = words.filter(|word| !word.is_empty()).collect();
    Vec::from_iter(words).join(", ")
}

fn or_unknown(count: Option<usize>) -> String {
    count.map_or_else(|| "unknown".to_owned(), |count| count.to_string())
}
