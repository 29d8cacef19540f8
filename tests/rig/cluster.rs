//! Runs a cluster's servers as processes, each in its own network namespace.
//!
//! Masters are named `m1`, `m2`, …, volume servers `v1`, …, processes that are both `s1`, …, and
//! standalone S3 gateways `g1`, …. Each uses the default ports at its own address, and all share a
//! cluster secret. A process dies with the thread that started it, so one thread must start the
//! whole cluster.

mod machines;

use std::{thread::sleep, time::Duration};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    catalog_file,
    disk::SmallDisk,
    fault::{Target, Ways},
    history::Stopwatch,
    http::{Http, Reply},
    network::{Network, Way},
    process::{Process, dulse, eventually, run},
    sync_fault::SyncFault,
};

const CLIENT: &str = "client";
/// Capacity for more volumes than any run creates, and fast scrubs.
const VOLUMES: [&str; 2] = ["--max-volumes=100", "--scrub-rate=1GB"];
/// Two replicas, and a prompt repair when one is lost.
const COPIES: [&str; 2] = ["--default-replication=001", "--repair-delay=2s"];
/// Thresholds at which a few seconds of S3 requests trigger snapshots, log trimming, scrubs and
/// garbage collection.
const SHORT_THRESHOLDS: [(&str, &str); 3] = [
    ("DULSE_RAFT_SNAPSHOT_ENTRIES", "50"),
    ("DULSE_CATALOG_SCRUB_INTERVAL", "1s"),
    ("DULSE_S3_GC_GRACE", "2s"),
];
const MASTER_PORT: u16 = 9333;
const S3_PORT: u16 = 8333;
/// Polling any faster takes processor time from the servers.
pub const POLL: Duration = Duration::from_millis(50);
/// How long clients keep writing before a rewind or a crash.
const MEANWHILE: Duration = Duration::from_secs(1);
/// Elections take under a second and a half, a start less; the rest is for a busy machine.
const WHOLE_LIMIT: Duration = Duration::from_secs(30);
/// A master counts as reachable if the leader has heard from it within this time, which spans
/// several heartbeats.
const HEARD_MS: u64 = 300;
/// How long the cluster must look healthy without interruption. At first, the leader may still
/// report a heartbeat from a process that has died.
const SETTLED: Duration = Duration::from_millis(2 * HEARD_MS);

/// The number of processes of each kind, and their settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    /// `dulse master`.
    pub masters: usize,
    /// `dulse volume`.
    pub volume_servers: usize,
    /// `dulse server`: a master and a volume server in one process.
    pub both: usize,
    /// `dulse s3`.
    pub gateways: usize,
    /// Whether snapshots, catalog scrubs and garbage collection run within seconds.
    pub has_short_thresholds: bool,
    /// Further environment variables of all servers.
    pub settings: &'static [(&'static str, &'static str)],
    /// Whether masters and volume servers have disks whose power can be cut.
    pub has_ext4: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Master,
    Volume,
    Both,
    Gateway,
}

struct Node {
    name: String,
    role: Role,
    address: String,
    dir: std::path::PathBuf,
    sync_fault: Option<SyncFault>,
    process: Process,
    /// Declared after the process, which must close its files before the disk is unmounted.
    disk: Option<SmallDisk>,
}

/// All servers of a cluster; killed when dropped.
pub struct Cluster {
    // Drop order matters: a namespace must be unused before it is removed.
    nodes: Vec<Node>,
    http: Http,
    network: Network,
    /// The links that are cut, with one entry per cut.
    cuts: Vec<Way>,
    /// The flag that names the cluster secret.
    secret: String,
    _scratch: TempDir,
}

fn has_all_copies(health: &Value) -> bool {
    let volumes = health["volumes"].as_object();
    let is_whole = |standing: &String| standing == "writable" || standing == "full";
    volumes.is_some_and(|volumes| volumes.keys().all(is_whole))
}

impl Role {
    fn command(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Volume => "volume",
            Self::Both => "server",
            Self::Gateway => "s3",
        }
    }

    fn is_master(self) -> bool {
        matches!(self, Self::Master | Self::Both)
    }

    fn has_volumes(self) -> bool {
        matches!(self, Self::Volume | Self::Both)
    }
}

impl Layout {
    /// The settings as environment variables, which a role or an earlier release that lacks them
    /// ignores. Flags would be rejected.
    fn envs(self) -> Vec<(String, String)> {
        let short = SHORT_THRESHOLDS.iter().filter(|_| self.has_short_thresholds);
        short
            .chain(self.settings)
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect()
    }

    fn members(self) -> Vec<(String, Role)> {
        let kinds = [
            ("m", self.masters, Role::Master),
            ("v", self.volume_servers, Role::Volume),
            ("s", self.both, Role::Both),
            ("g", self.gateways, Role::Gateway),
        ];
        let members = |(letter, count, role): (&str, usize, Role)| {
            (1..=count).map(move |n| (format!("{letter}{n}"), role)).collect::<Vec<_>>()
        };
        kinds.into_iter().flat_map(members).collect()
    }
}

impl Cluster {
    /// Starts all servers and waits until the cluster is healthy and assigns fids.
    pub fn start(layout: Layout) -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let secret = scratch.path().join("secret");
        let made = run(dulse().args(["cluster", "new-secret"]).arg(&secret));
        assert!(made.status.success(), "{made:?}");

        let mut network = Network::new();
        let members: Vec<(String, Role, String)> = layout
            .members()
            .into_iter()
            .map(|(name, role)| (name.clone(), role, network.add(&name)))
            .collect();
        let trusted = format!("--trusted-clients={}", network.add(CLIENT));
        let masters = members.iter().filter(|(_, role, _)| role.is_master());
        let peers: Vec<&str> = masters.map(|(_, _, address)| address.as_str()).collect();
        let secret = format!("--cluster-secret-file={}", secret.display());
        let node = |(name, role, address): &(String, Role, String)| {
            let dir = scratch.path().join(name);
            let joined = match role {
                Role::Master | Role::Both => format!("--peers={}", peers.join(",")),
                Role::Volume | Role::Gateway => format!("--master={}", peers.join(",")),
            };
            let dir_flag = format!("--dir={}", dir.display());
            let ip = format!("--ip={address}");
            let mut args = [role.command(), &ip, &secret, &joined].map(str::to_owned).to_vec();
            args.extend((*role != Role::Gateway).then_some(dir_flag));
            if role.is_master() {
                args.extend(COPIES.map(str::to_owned));
                args.push(trusted.clone());
            }
            if role.has_volumes() {
                args.extend(VOLUMES.map(str::to_owned));
            }
            let output = tempfile::tempdir().unwrap();
            let process =
                Process::new(output, args).envs(layout.envs()).run_by(network.runner(name));
            let disk = if layout.has_ext4 {
                Some(SmallDisk::mount_ext4(&dir).expect("an ext4 on a loop device"))
            } else {
                (*role == Role::Volume).then(|| SmallDisk::mount(&dir))
            };
            Node {
                name: name.clone(),
                role: *role,
                address: address.clone(),
                dir,
                sync_fault: None,
                process,
                disk,
            }
        };
        let nodes = members.iter().map(node).collect();
        let http = Http::inside(network.namespace_file(CLIENT));
        let cuts = Vec::new();
        let mut cluster = Self { nodes, http, network, cuts, secret, _scratch: scratch };
        // Gateways come last: one that reaches no master exits.
        let servers = cluster.nodes.len() - layout.gateways;
        cluster.nodes[..servers].iter_mut().for_each(|node| node.process.spawn());
        cluster.nodes[..servers].iter_mut().for_each(|node| node.process.await_ready());
        cluster.wait_until_whole();
        cluster.nodes[servers..].iter_mut().for_each(|node| node.process.restart());
        cluster
    }

    /// The HTTP client in the clients' namespace.
    pub fn http(&self) -> &Http {
        &self.http
    }

    /// Name and public URL of each master.
    pub fn masters(&self) -> Vec<(String, String)> {
        let masters = self.nodes.iter().filter(|node| node.is_master());
        masters.map(|node| (node.name.clone(), node.master_url())).collect()
    }

    /// Name and `host:port` of each S3 gateway.
    pub fn gateways(&self) -> Vec<(String, String)> {
        let gateways =
            self.nodes.iter().filter(|node| matches!(node.role, Role::Both | Role::Gateway));
        gateways.map(|node| (node.name.clone(), format!("{}:{S3_PORT}", node.address))).collect()
    }

    /// A metric without labels of a master or a standalone gateway, if it responds and has it.
    pub fn metric(&self, name: &str, metric: &str) -> Option<f64> {
        let node = self.node(name);
        let port = if node.is_master() { MASTER_PORT } else { S3_PORT };
        let Reply::Answer(answer) =
            self.http.get(&format!("http://{}:{port}/metrics", node.address))
        else {
            return None;
        };
        answer
            .text()
            .lines()
            .find_map(|line| line.strip_prefix(metric)?.strip_prefix(' ')?.parse().ok())
    }

    /// Runs an administrative command. Returns whether it succeeded, and its output.
    pub fn command(&self, words: &[&str]) -> (bool, String) {
        let mut command = self.start_command(words);
        (command.wait_for_exit().success(), command.stdout() + &command.stderr())
    }

    /// Starts an administrative command, which is killed when dropped.
    pub fn start_command(&self, words: &[&str]) -> Process {
        let args = words.iter().map(ToString::to_string).chain([self.secret.clone()]).collect();
        let masters: Vec<&str> =
            self.nodes.iter().filter(|n| n.is_master()).map(|n| &*n.address).collect();
        let envs = vec![("DULSE_MASTER".to_owned(), masters.join(","))];
        let command = Process::new(tempfile::tempdir().unwrap(), args);
        let mut command = command.envs(envs).run_by(self.network.runner(CLIENT));
        command.spawn();
        command
    }

    /// The names of the servers that store volumes.
    pub fn volume_servers(&self) -> Vec<String> {
        let holders = self.nodes.iter().filter(|node| node.role.has_volumes());
        holders.map(|node| node.name.clone()).collect()
    }

    /// Whether the server is one of several masters, and so needs a quorum.
    pub fn needs_agreement(&self, name: &str) -> bool {
        self.node(name).is_master() && self.masters().len() > 1
    }

    /// The name of the server that `target` currently refers to.
    pub fn resolve(&self, target: &Target) -> String {
        match target {
            Target::Named(name) => self.node(name).name.clone(),
            Target::Leader => self.leader(),
            Target::Follower => {
                let leader = self.leader();
                let follower = self.masters().into_iter().find(|(name, _)| *name != leader);
                follower.expect("there is a master that does not lead").0
            }
        }
    }

    /// Kills a server with `SIGKILL`.
    pub fn kill(&mut self, name: &str) {
        self.node_mut(name).process.kill9();
    }

    /// Starts a server if it was killed, without waiting for it.
    pub fn spawn(&mut self, name: &str) {
        let process = &mut self.node_mut(name).process;
        if !process.is_started() {
            process.spawn();
        }
    }

    pub fn signal(&self, name: &str, signal: Signal) {
        self.node(name).process.signal(signal);
    }

    /// Stops a server gracefully and starts it again.
    pub fn restart(&mut self, name: &str) {
        let process = &mut self.node_mut(name).process;
        let status = process.terminate();
        assert!(status.success(), "{name} did not stop in an orderly way: {status}");
        process.spawn();
    }

    /// Kills a process, removes its directory, and starts it again.
    pub fn wipe(&mut self, name: &str) {
        let node = self.node_mut(name);
        node.process.kill9();
        match &node.disk {
            Some(disk) => disk.clear(),
            None => std::fs::remove_dir_all(&node.dir).unwrap(),
        }
        node.process.spawn();
    }

    /// Rolls a volume server's disk back: kills it, saves its directory, lets it take more writes,
    /// then kills it again and restarts it from the saved directory.
    pub fn rewind(&mut self, name: &str) {
        let aside = self.node(name).dir.with_extension("older");
        self.node_mut(name).process.kill9();
        self.disk(name).save(&aside);
        self.spawn(name);
        self.wait_until_whole();
        sleep(MEANWHILE);
        self.node_mut(name).process.kill9();
        self.disk(name).restore(&aside);
        self.spawn(name);
    }

    pub fn disk(&self, name: &str) -> &SmallDisk {
        self.node(name).disk.as_ref().expect("a volume server has a disk of its own")
    }

    /// Corrupts a volume server's files, and scrubs until all corruption is repaired.
    pub fn spoil(&self, name: &str) {
        self.disk(name).spoil();
        eventually("what was spoiled is mended", WHOLE_LIMIT, || {
            // Ignore the exit status: wiped servers count as missing, so the command always fails.
            self.command(&["volume", "scrub"]).1.contains("no errors").then_some(())
        });
    }

    /// Corrupts the catalog of a stopped master, and waits until it has repaired itself.
    pub fn flip(&mut self, name: &str) {
        let node = self.node_mut(name);
        let file = catalog_file::await_canary(&node.dir);
        let status = node.process.terminate();
        assert!(status.success(), "{name} did not stop in an orderly way: {status}");
        catalog_file::flip_canary_bit(&file);
        node.process.spawn();
        eventually(&format!("{name} repairs its catalog"), WHOLE_LIMIT, || {
            sleep(POLL);
            self.metric(name, "dulse_catalog_repairs_total").filter(|repairs| *repairs > 0.0)
        });
    }

    /// Corrupts the catalog of a running master, then crashes it. The master may have rewritten the
    /// page from its cache by then, so no repair is required.
    pub fn rot(&mut self, name: &str) {
        let node = self.node_mut(name);
        catalog_file::flip_canary_bit(&catalog_file::await_canary(&node.dir));
        sleep(MEANWHILE.mul_f64(rand::random()));
        node.process.kill9();
        node.process.spawn();
        // One scrub, so that the next fault does not meet undetected corruption.
        eventually(&format!("{name} scrubs or repairs its catalog"), WHOLE_LIMIT, || {
            sleep(POLL);
            let metrics = ["dulse_catalog_scrubs_total", "dulse_catalog_repairs_total"];
            metrics.into_iter().filter_map(|it| self.metric(name, it)).find(|count| *count > 0.0)
        });
    }

    /// Makes every sync of a volume server fail.
    pub fn fail_disk(&mut self, name: &str) {
        let node = self.node_mut(name);
        node.sync_fault = Some(SyncFault::fail(node.process.pid()));
    }

    /// Makes every sync of a server slow.
    pub fn slow_down(&mut self, name: &str) {
        let node = self.node_mut(name);
        node.sync_fault = Some(SyncFault::slow_down(node.process.pid()));
    }

    pub fn speed_up(&mut self, name: &str) {
        self.node_mut(name).sync_fault = None;
    }

    /// Lets syncs succeed again, and restarts the server, which recovers from a failed sync only at
    /// startup.
    pub fn mend_disk(&mut self, name: &str) {
        let node = self.node_mut(name);
        node.sync_fault = None;
        node.process.kill9();
        node.process.spawn();
    }

    /// Partitions a server from all other servers.
    pub fn cut(&mut self, name: &str, ways: Ways) {
        let ways = self.ways(name, ways);
        self.network.cut(&ways);
        self.cuts.extend(ways);
    }

    /// Undoes one [`Cluster::cut`]. Links that another partition also covers stay cut.
    pub fn reconnect(&mut self, name: &str, ways: Ways) {
        let mut healed = Vec::new();
        for way in self.ways(name, ways) {
            let cut = self.cuts.iter().position(|cut| *cut == way).expect("it was cut");
            self.cuts.swap_remove(cut);
            if !self.cuts.contains(&way) {
                healed.push(way);
            }
        }
        self.network.heal(&healed);
    }

    fn ways(&self, name: &str, ways: Ways) -> Vec<Way> {
        let others = self.nodes.iter().filter(|node| node.name != name);
        let way = |sender: &str, receiver: &str| Way {
            sender: sender.to_owned(),
            receiver: receiver.to_owned(),
        };
        others
            .flat_map(|other| match ways {
                Ways::Both => vec![way(name, &other.name), way(&other.name, name)],
                Ways::Outbound => vec![way(name, &other.name)],
                Ways::Inbound => vec![way(&other.name, name)],
            })
            .collect()
    }

    /// Waits until all masters follow the leader, and the leader reaches all servers, reports no
    /// missing replica and assigns fids.
    pub fn wait_until_whole(&self) {
        let stopwatch = Stopwatch::start();
        let mut since = None;
        eventually("the cluster is whole", WHOLE_LIMIT, || {
            sleep(POLL);
            since = self.is_whole().then(|| since.unwrap_or_else(|| stopwatch.now()));
            (stopwatch.now().since(since?) >= SETTLED).then_some(())
        });
    }

    fn is_whole(&self) -> bool {
        let says =
            |node: &&Node, path: &str| self.http.json(&format!("{}{path}", node.master_url()));
        let masters: Vec<&Node> = self.nodes.iter().filter(|node| node.is_master()).collect();
        let statuses: Vec<Value> =
            masters.iter().filter_map(|node| says(node, "/cluster/status")).collect();
        let Some(leads) = statuses.iter().position(|status| status["IsLeader"] == true) else {
            return false;
        };
        if statuses.len() < masters.len() || statuses.iter().any(|s| s["Leader"].is_null()) {
            return false;
        }
        let page = says(&masters[leads], "/ui/status.json").unwrap_or_default();
        let hears = |master: &Value| {
            master["is_this_one"] == true
                || (master["role"] == "follower"
                    && master["heard_ms"].as_u64().is_some_and(|ms| ms < HEARD_MS)
                    && master["entries_behind"].as_u64().is_some_and(|behind| behind < 10))
        };
        let rows = |name: &str| page[name].as_array().cloned().unwrap_or_default();
        let alive = rows("servers").iter().filter(|server| server["is_alive"] == true).count();
        rows("masters").iter().filter(|row| hears(row)).count() == masters.len()
            && alive == self.volume_servers().len()
            && has_all_copies(&says(&masters[leads], "/cluster/health").unwrap_or_default())
            && says(&masters[leads], "/dir/assign").is_some()
    }

    fn leader(&self) -> String {
        let leads = |url: &str| {
            let status = self.http.json(&format!("{url}/cluster/status"));
            status.is_some_and(|status| status["IsLeader"] == true)
        };
        eventually("a leader", WHOLE_LIMIT, || {
            self.masters().into_iter().find(|(_, url)| leads(url)).map(|(name, _)| name)
        })
    }

    fn node(&self, name: &str) -> &Node {
        let node = self.nodes.iter().find(|node| node.name == name);
        node.unwrap_or_else(|| panic!("there is no server {name}"))
    }

    fn node_mut(&mut self, name: &str) -> &mut Node {
        let node = self.nodes.iter_mut().find(|node| node.name == name);
        node.unwrap_or_else(|| panic!("there is no server {name}"))
    }
}

impl Node {
    fn is_master(&self) -> bool {
        self.role.is_master()
    }

    fn master_url(&self) -> String {
        format!("http://{}:{MASTER_PORT}", self.address)
    }
}
