//! The cluster's machines, each with its masters, volume servers and gateways.
//!
//! A machine is the host in a server's address, as it is for the placement of replicas.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Uri;
use dulse_master_core::{
    cluster::boards::GatewayView, health::remove_master, http::view::ClusterDetails,
    topology::host_of,
};
use dulse_shared::{
    net::table::{Column, Table},
    shell::ShellCommand,
};

use dulse_shared::wire::server_state::ServerState;

use super::{master_list::MasterRow, server_list::ServerRow};

#[derive(Default)]
pub(super) struct Machine<'a> {
    pub(super) host: &'a str,
    pub(super) masters: Vec<&'a MasterRow>,
    /// The machine's volume servers. Those that need attention come first, as they do in
    /// `gateways`. Each stands for its disks.
    pub(super) servers: Vec<&'a ServerRow>,
    pub(super) gateways: Vec<&'a GatewayView>,
    /// The dulse versions that the machine's processes have reported.
    pub(super) versions: BTreeSet<&'a str>,
}

/// A machine's overall condition, ordered from worst to best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum MachineCondition {
    Down,
    Impaired,
    /// All is well, but a server is being drained or awaits its removal.
    Leaving,
    Working,
}

impl Machine<'_> {
    fn condition(&self) -> MachineCondition {
        let masters = self.masters.iter().map(|master| master.is_up);
        let servers = self.servers.iter().map(|server| server.is_up());
        let gateways = self.gateways.iter().map(|gateway| gateway.status.is_alive);
        let mut are_up: Vec<bool> = masters.chain(servers).collect();
        // A gateway's silence is noticed last, so it decides only for a machine without other roles.
        if are_up.is_empty() {
            are_up.extend(gateways.clone());
        }
        if !are_up.contains(&true) {
            MachineCondition::Down
        } else if are_up.into_iter().chain(gateways).any(|is_up| !is_up)
            || self.servers.iter().any(|it| it.trouble().is_some())
        {
            MachineCondition::Impaired
        } else if self.servers.iter().any(|it| it.server.drain.is_some()) {
            MachineCondition::Leaving
        } else {
            MachineCondition::Working
        }
    }

    /// Whether a master or volume server on the machine responds. On a machine with neither, its
    /// gateways decide.
    pub(super) fn is_up(&self) -> bool {
        self.condition() != MachineCondition::Down
    }

    /// The CSS class that colours the machine by its condition.
    pub(super) fn css_class(&self) -> &'static str {
        match self.condition() {
            MachineCondition::Down => "bad",
            MachineCondition::Impaired => "warn",
            MachineCondition::Leaving => "working",
            MachineCondition::Working => "good",
        }
    }

    /// The data centers and racks that the machine's volume servers report.
    pub(super) fn location(&self) -> String {
        let all = self.servers.iter().map(|row| row.server.location.as_str());
        let named: BTreeSet<&str> = all.filter(|location| !location.is_empty()).collect();
        Vec::from_iter(named).join(", ")
    }

    /// The drain or the maintenance that all its volume servers share.
    pub(super) fn plan(&self) -> Option<&str> {
        let plan = &self.servers.first()?.server.plan;
        let is_shared = self.servers.iter().all(|row| row.server.plan == *plan);
        (is_shared && !plan.is_empty()).then_some(plan)
    }

    /// Whether a volume server is in another state than the machine's row shows.
    pub(super) fn differs(&self, row: &ServerRow) -> bool {
        let server = &row.server;
        server.state != ServerState::Alive
            || server.volumes_behind > 0
            || (!server.plan.is_empty() && self.plan().is_none())
    }

    /// The command that removes the master of a stopped machine that has no volume server left.
    pub(super) fn master_removal(&self) -> Option<ShellCommand> {
        let is_retired = !self.is_up() && self.is_drained();
        is_retired.then(|| Some(remove_master(&self.masters.first()?.report.address)))?
    }

    pub(super) fn is_drained(&self) -> bool {
        self.servers.iter().all(|row| row.server.drain.is_some())
    }

    pub(super) fn has_running_server(&self) -> bool {
        self.servers.iter().any(|row| row.server.is_alive)
    }

    /// `None` if the number is not known for any of its volume servers.
    pub(super) fn volumes(&self) -> Option<usize> {
        let servers = self.servers.iter().map(|row| &row.server);
        let known = servers.filter(|server| server.has_reported || server.volumes > 0);
        known.map(|server| server.volumes).reduce(usize::saturating_add)
    }

    pub(super) fn live_bytes(&self) -> Option<u64> {
        self.servers
            .iter()
            .filter_map(|row| Some(row.usage?.live_bytes))
            .reduce(u64::saturating_add)
    }

    /// Shortens one of this machine's addresses to `:PORT`, without the cluster port.
    pub(super) fn port(&self, address: &str) -> String {
        let ports = address.strip_prefix(self.host).unwrap_or(address);
        ports.split_once('.').map_or(ports, |(public, _)| public).to_owned()
    }
}

/// Groups masters, volume servers and gateways by machine. Machines that need attention come first.
pub(super) fn machines<'a>(
    information: &'a ClusterDetails,
    masters: &'a [MasterRow],
    servers: &'a [ServerRow],
) -> Vec<Machine<'a>> {
    let mut by_host = BTreeMap::<&str, Machine>::new();
    for master in masters {
        by_host.entry(host_of(&master.report.address)).or_default().masters.push(master);
    }
    for row in servers {
        by_host.entry(host_of(&row.server.url)).or_default().servers.push(row);
    }
    for gateway in &information.gateways {
        by_host.entry(host_of(&gateway.status.address)).or_default().gateways.push(gateway);
    }
    for process in &information.versions {
        if let Some(machine) = by_host.get_mut(host_of(&process.address)) {
            machine.versions.insert(process.info.version.as_deref().unwrap_or("version unknown"));
        }
    }
    let mut machines = Vec::new();
    for (host, mut machine) in by_host {
        machine.gateways.sort_by_key(|gateway| gateway.status.is_alive);
        machines.push(Machine { host, ..machine });
    }
    // The length puts `node9` before `node10`.
    machines.sort_by_cached_key(|machine| (machine.condition(), machine.host.len()));
    machines
}

/// The values by which a machine is sorted, and its index among all machines.
pub(super) struct SortKey {
    pub(super) index: usize,
    host: (usize, String),
    volumes: Option<usize>,
    live_bytes: Option<u64>,
    location: String,
}

/// The last column is shown only if a machine has a location.
static COLUMNS: [Column<SortKey>; 4] = [
    Column::text("Machine", |a, b| a.host.cmp(&b.host)),
    Column::number("Volumes", |a, b| a.volumes.cmp(&b.volumes)),
    Column::number("Live data", |a, b| a.live_bytes.cmp(&b.live_bytes)),
    Column::text("Rack", |a, b| a.location.cmp(&b.location)),
];

/// Orders the machines as the query of `uri` asks.
pub(super) fn sorted(machines: &[Machine<'_>], has_locations: bool, uri: &Uri) -> Table<SortKey> {
    let key = |(index, machine): (usize, &Machine<'_>)| SortKey {
        index,
        host: (machine.host.len(), machine.host.to_owned()),
        volumes: machine.volumes(),
        live_bytes: machine.live_bytes(),
        location: machine.location(),
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(!has_locations)];
    let keys = machines.iter().enumerate().map(key).collect();
    Table::new(keys, columns, uri, |key| format!("{} {}", key.host.1, key.location))
}
