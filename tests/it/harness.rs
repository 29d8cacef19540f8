//! Starts test servers: the real program, each in its own directory and on its own ports.
//!
//! Ports are chosen once and kept across restarts, so addresses stay valid after a kill.
//! [`crate::process`] starts, awaits and kills the processes.

use std::{
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
    process::{Command, Output},
};

use crate::test_database::catalog_variable;
pub use crate::{
    ports::free_port,
    process::{Process, dulse, eventually},
};

/// Calls [`crate::process::run`] with the catalog URL of the command's cluster.
pub fn run(command: &mut Command) -> Output {
    let catalog = catalog_variable(command);
    crate::process::run(command.envs(catalog))
}

/// Creates an unstarted process that also gets the catalog URL of its cluster.
pub fn process(
    scratch: tempfile::TempDir,
    args: Vec<String>,
    mut envs: Vec<(String, String)>,
) -> Process {
    envs.extend(catalog_variable(dulse().args(&args).envs(envs.iter().cloned())));
    Process::new(scratch, args).envs(envs)
}

/// The subcommand that a test server runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// `dulse server`: a master and a volume server in one process.
    Server,
    /// `dulse master`.
    Master,
    /// `dulse volume`.
    Volume,
}

/// The configuration of a test server.
pub struct ServerBuilder {
    role: Role,
    flags: Vec<String>,
    envs: Vec<(String, String)>,
    dir: Option<PathBuf>,
    has_dir: bool,
    chooses_ports: bool,
    ports: Vec<(&'static str, u16)>,
    prefix: Vec<String>,
}

impl ServerBuilder {
    /// Starts the server through the wrapper program in `prefix`. See [`Process::run_by`].
    pub fn run_by(mut self, prefix: &[&str]) -> Self {
        self.prefix = prefix.iter().map(ToString::to_string).collect();
        self
    }

    /// Overrides the default role, `dulse server`.
    pub fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// Adds an argument: `--name` or `--name=value`.
    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.flags.push(flag.into());
        self
    }

    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.envs.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Uses a data directory that outlives the server, instead of a temporary one.
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.dir = Some(dir.into());
        self
    }

    /// Joins the cluster of `server`.
    pub fn master_of(self, server: &Server) -> Self {
        let address = server.master_address();
        self.flag(format!("--master={address}"))
    }

    /// Fixes the port of the flag `name`, such as `port` or `master-cluster-port`.
    pub fn port(mut self, name: &'static str, port: u16) -> Self {
        self.ports.push((name, port));
        self
    }

    /// Adds no port flags, for tests that pass their own or need the defaults.
    pub fn default_ports(mut self) -> Self {
        self.chooses_ports = false;
        self
    }

    /// Omits `--dir`, for tests that set the directory in another way.
    pub fn no_dir(mut self) -> Self {
        self.has_dir = false;
        self
    }

    /// Starts the server and waits until it is ready.
    pub fn start(self) -> Server {
        let mut server = self.prepare();
        server.spawn();
        server.await_ready();
        server
    }

    /// Starts the server without waiting for it.
    pub fn spawn(self) -> Server {
        let mut server = self.prepare();
        server.spawn();
        server
    }

    /// Starts a server that is expected to exit by itself, and waits for the exit.
    pub fn run_to_exit(self) -> Output {
        let mut server = self.prepare();
        server.spawn();
        let status = server.wait_for_exit();
        Output {
            status,
            stdout: server.stdout().into_bytes(),
            stderr: server.stderr().into_bytes(),
        }
    }

    fn prepare(self) -> Server {
        let scratch = tempfile::tempdir().unwrap();
        let dir = self.dir.unwrap_or_else(|| scratch.path().join("data"));
        let mut args = vec![self.role.name().to_owned()];
        if self.has_dir {
            args.push(format!("--dir={}", dir.display()));
        }
        let names = self.role.port_names().iter();
        for name in names.filter(|_| self.chooses_ports) {
            let asked_for = self.ports.iter().find(|(asked_for, _)| asked_for == name);
            let port = asked_for.map_or_else(free_port, |(_, port)| *port);
            args.push(format!("--{name}={port}"));
        }
        args.extend(self.flags);
        let process = process(scratch, args, self.envs).run_by(self.prefix);
        Server { dir, process }
    }
}

impl Role {
    /// The name of the subcommand.
    pub fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Master => "master",
            Self::Volume => "volume",
        }
    }

    fn port_names(self) -> &'static [&'static str] {
        match self {
            Self::Server => &[
                "master-port",
                "master-cluster-port",
                "volume-port",
                "volume-cluster-port",
                "s3-port",
            ],
            Self::Master | Self::Volume => &["port", "cluster-port"],
        }
    }
}

/// A test server. It dereferences to its [`Process`].
pub struct Server {
    dir: PathBuf,
    process: Process,
}

impl Deref for Server {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

impl Server {
    /// A builder for `dulse server` with its own directory and ports.
    pub fn builder() -> ServerBuilder {
        ServerBuilder {
            role: Role::Server,
            flags: Vec::new(),
            envs: Vec::new(),
            dir: None,
            has_dir: true,
            chooses_ports: true,
            ports: Vec::new(),
            prefix: Vec::new(),
        }
    }

    /// A builder for a `dulse volume` that joins this server's cluster.
    pub fn volume_server(&self) -> ServerBuilder {
        Self::builder().role(Role::Volume).master_of(self)
    }

    /// `http://host:port` of the master's public port; `https` with a certificate.
    pub fn master_url(&self) -> String {
        self.announced("master")
    }

    /// `http://host:port` of the volume server's public port.
    pub fn volume_url(&self) -> String {
        self.announced("volume server")
    }

    /// `http://host:port` of the S3 port.
    pub fn s3_url(&self) -> String {
        self.announced("S3")
    }

    /// `host:port.clusterport` of the volume server.
    pub fn volume_address(&self) -> String {
        with_cluster_port(&self.volume_url(), &self.volume_cluster_address())
    }

    /// `host:port.clusterport` of the master, as `--master` takes it.
    pub fn master_address(&self) -> String {
        with_cluster_port(&self.master_url(), &self.master_cluster_address())
    }

    /// `host:port` of the master's cluster port.
    pub fn master_cluster_address(&self) -> String {
        self.announced_cluster("master")
    }

    /// `host:port` of the volume server's cluster port.
    pub fn volume_cluster_address(&self) -> String {
        self.announced_cluster("volume server")
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The line `NAME   URL   cluster port ADDRESS` that the server prints at startup.
    fn announcement(&self, name: &str) -> String {
        let stdout = self.stdout();
        let mut lines = stdout.lines();
        let line = lines.find(|line| line.starts_with(name) && line.contains("://"));
        line.unwrap_or_else(|| panic!("no {name} announced in:\n{stdout}")).to_owned()
    }

    fn announced(&self, name: &str) -> String {
        let line = self.announcement(name);
        let mut words = line.split_whitespace();
        words.find(|word| word.contains("://")).unwrap().to_owned()
    }

    fn announced_cluster(&self, name: &str) -> String {
        let line = self.announcement(name);
        line.split_whitespace().last().unwrap().to_owned()
    }
}

/// Formats an address as `host:port.clusterport`.
fn with_cluster_port(url: &str, cluster: &str) -> String {
    let port = cluster.rsplit(':').next().unwrap();
    format!("{}.{port}", url.split_once("://").unwrap().1)
}
