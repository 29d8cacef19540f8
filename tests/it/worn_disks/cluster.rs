//! A master with volume servers on simulated disks.

use std::{
    fs::{self, File},
    process::{Child, Stdio},
};

use dulse_shared::net::telemetry;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::server::{Ending, SimulatedServer};
use crate::{
    harness::{Role, Server, dulse},
    http::get,
    test_database::catalog_variable,
};

pub(super) struct Cluster {
    /// Every server that ever joined. Other code names a server by its index here.
    pub(super) servers: Vec<SimulatedServer>,
    pub(super) master: Server,
    seed: u64,
}

impl Cluster {
    pub(super) fn start(servers: usize, seed: u64) -> Self {
        if std::env::var_os("RUST_LOG").is_some() {
            telemetry::init(false);
        }
        let master = Server::builder().role(Role::Master).flag("--repair-delay=1s").start();
        let mut cluster = Self { servers: Vec::new(), master, seed };
        for _ in 0..servers {
            cluster.add_server();
        }
        cluster
    }

    pub(super) fn add_server(&mut self) -> usize {
        let index = self.servers.len();
        self.servers.push(SimulatedServer::join(&self.master, self.seed << 8 | index as u64));
        index
    }

    pub(super) fn restart(&mut self, server: usize, ending: Ending) {
        self.servers[server].end(ending);
        self.servers[server].start();
    }

    pub(super) fn running_servers(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|server| self.servers[*server].is_running()).collect()
    }

    pub(super) fn address(&self, server: usize) -> String {
        self.servers[server].address()
    }

    pub(super) fn server_at(&self, address: &Value) -> Option<usize> {
        self.servers.iter().position(|server| *address == server.address())
    }

    pub(super) fn ask_master(&self, path: &str) -> Value {
        get(&format!("{}{path}", self.master.master_url())).json()
    }

    /// The status's findings, each as the text of its JSON object.
    pub(super) fn findings(&self) -> Vec<String> {
        let health = self.ask_master("/cluster/health");
        health["findings"].as_array().into_iter().flatten().map(Value::to_string).collect()
    }

    /// Starts `dulse WORDS` against this cluster.
    pub(super) fn spawn(&self, words: &str) -> RunningCommand {
        let output = [(); 2].map(|()| NamedTempFile::new().unwrap());
        let mut command = dulse();
        command.args(words.split(' ')).env("DULSE_MASTER", self.master.master_address());
        command.envs(catalog_variable(&command)).stdin(Stdio::null());
        command.stdout(File::create(&output[0]).unwrap()).stderr(File::create(&output[1]).unwrap());
        RunningCommand { child: command.spawn().unwrap(), output }
    }
}

/// A command of the real program. Dropping it kills it.
pub(super) struct RunningCommand {
    child: Child,
    /// The standard output and the standard error.
    output: [NamedTempFile; 2],
}

/// What a command has done so far.
pub(super) struct Progress {
    /// Whether the command has succeeded. `None` while it runs.
    pub(super) is_success: Option<bool>,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl Progress {
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }
}

impl RunningCommand {
    pub(super) fn progress(&mut self) -> Progress {
        let is_success = self.child.try_wait().unwrap().map(|status| status.success());
        let read = |file| String::from_utf8_lossy(&fs::read(file).unwrap()).into_owned();
        Progress { is_success, stdout: read(&self.output[0]), stderr: read(&self.output[1]) }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // The command may have ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
