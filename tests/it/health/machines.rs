//! Loopback addresses as machines, whose directories and ports outlive their servers.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use super::LIMIT;
use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, free_port, run},
    http::attempt,
    live_dir::copy_dir,
    masters::try_submit,
    process::program,
};

const PORTS: [&str; 4] =
    ["master-port", "master-cluster-port", "volume-port", "volume-cluster-port"];

/// Five places for servers, each with a directory and ports. By default, place `n` is on the
/// machine 127.0.0.(n+2).
pub(super) struct Machines {
    root: TempDir,
    ports: [[u16; 4]; 5],
}

pub(super) fn host(n: usize) -> String {
    format!("127.0.0.{}", n + 2)
}

impl Machines {
    pub(super) fn new() -> Self {
        let ports = [(); 5].map(|()| PORTS.map(|_| free_port()));
        let machines = Self { root: tempfile::tempdir().unwrap(), ports };
        assert!(
            run(dulse().args(["cluster", "new-secret"]).arg(machines.secret())).status.success()
        );
        machines
    }

    fn secret(&self) -> PathBuf {
        self.root.path().join("secret")
    }

    pub(super) fn dir(&self, n: usize) -> PathBuf {
        self.root.path().join(n.to_string())
    }

    pub(super) fn master(&self, n: usize) -> String {
        format!("{}:{}.{}", host(n), self.ports[n][0], self.ports[n][1])
    }

    pub(super) fn url(&self, n: usize) -> String {
        format!("http://{}:{}", host(n), self.ports[n][0])
    }

    /// The volume server's address, as the status names it.
    pub(super) fn volume(&self, n: usize) -> String {
        format!("{}:{}", host(n), self.ports[n][2])
    }

    pub(super) fn volume_with_cluster_port(&self, n: usize) -> String {
        format!("{}.{}", self.volume(n), self.ports[n][3])
    }

    fn builder(&self, n: usize, machine: usize) -> ServerBuilder {
        let secret = format!("--cluster-secret-file={}", self.secret().display());
        Server::builder().dir(self.dir(n)).flag(secret).flag(format!("--ip={}", host(machine)))
    }

    /// `dulse server` without `--peers`.
    pub(super) fn alone(&self, n: usize) -> ServerBuilder {
        let ports = PORTS.iter().zip(self.ports[n]);
        ports.fold(self.builder(n, n), |server, (name, port)| server.port(name, port))
    }

    /// `dulse server` with the first three places as `--peers`.
    pub(super) fn peer(&self, n: usize) -> ServerBuilder {
        self.alone(n).flag(format!("--peers={}", [0, 1, 2].map(|n| self.master(n)).join(",")))
    }

    /// Starts three servers and waits until the cluster is healthy.
    pub(super) fn cluster(&self) -> [Server; 3] {
        let mut servers = [0, 1, 2].map(|n| self.peer(n).spawn());
        servers.iter_mut().for_each(|server| server.await_ready());
        self.await_healthy(3);
        servers
    }

    /// `dulse master` on the first machine.
    pub(super) fn only_master(&self) -> ServerBuilder {
        let [port, cluster_port, ..] = self.ports[0];
        self.builder(0, 0).role(Role::Master).port("port", port).port("cluster-port", cluster_port)
    }

    /// `dulse volume` on a machine, reporting to the first.
    pub(super) fn volume_server(&self, n: usize, machine: usize) -> ServerBuilder {
        let [.., port, cluster_port] = self.ports[n];
        let server = self.builder(n, machine).role(Role::Volume);
        let server = server.port("port", port).port("cluster-port", cluster_port);
        // The tests make copies slow with long, repetitive texts.
        server.flag(format!("--master={}", self.master(0))).flag("--compression=off")
    }

    pub(super) fn status(&self, url: &str) -> Option<u16> {
        attempt(Method::GET, url, &[], vec![]).ok().map(|answer| answer.status)
    }

    pub(super) fn health(&self, n: usize) -> Option<Value> {
        let answer = attempt(Method::GET, &format!("{}/cluster/health", self.url(n)), &[], vec![]);
        answer.ok().filter(|answer| answer.status == 200).map(|answer| answer.json())
    }

    /// The first finding with this code that master `n` reports, and that mentions `text`.
    #[track_caller]
    pub(super) fn await_finding(&self, n: usize, code: &str, text: &str) -> Value {
        eventually(&format!("{code} with {text}"), LIMIT, || {
            let health = self.health(n)?;
            let mut findings = health["findings"].as_array()?.iter();
            findings.find(|it| it["code"] == code && sentence(it).contains(text)).cloned()
        })
    }

    #[track_caller]
    pub(super) fn await_healthy(&self, servers: usize) {
        let servers = format!("--servers={servers}");
        self.succeed(&["cluster", "wait", "--healthy", &servers, "--timeout=100s"]);
    }

    fn administer(&self, command: &mut Command) -> Output {
        run(command
            .env("DULSE_MASTER", self.master(0))
            .env("DULSE_CLUSTER_SECRET_FILE", self.secret()))
    }

    /// Whether a command succeeded, and all that it printed.
    pub(super) fn command(&self, words: &[&str]) -> (bool, String) {
        let output = self.administer(dulse().args(words));
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    #[track_caller]
    pub(super) fn succeed(&self, words: &[&str]) -> String {
        let (has_succeeded, text) = self.command(words);
        assert!(has_succeeded, "{words:?}: {text}");
        text
    }

    /// Runs the commands of a finding verbatim.
    #[track_caller]
    pub(super) fn apply_remedy(&self, finding: &Value) {
        let commands = finding["commands"].as_array().expect("the finding has commands");
        assert!(!commands.is_empty(), "{finding}");
        for command in commands {
            let script = format!("dulse() {{ \"$0\" \"$@\"; }}; {}", command.as_str().unwrap());
            let output = self.administer(Command::new("sh").args(["-c", &script]).arg(program()));
            assert!(
                output.status.success(),
                "{command}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
    }

    /// Runs a command from a finding, and asserts that it refuses to act until `flag` confirms it.
    #[track_caller]
    pub(super) fn confirm(&self, command: &str, flag: &str) {
        let words: Vec<&str> = command.split(' ').skip(1).collect();
        let (has_succeeded, text) = self.command(&words);
        assert!(!has_succeeded && text.contains(flag), "{command}: {text}");
        self.succeed(&[&words[..], &[flag]].concat());
    }

    /// Awaits a finding that offers to put the files of place `n` in service, and does so.
    #[track_caller]
    pub(super) fn accept_copy(&self, code: &str, n: usize) {
        let finding = self.await_finding(0, code, &format!("accept-copy {}", self.volume(n)));
        self.confirm(finding["commands"][0].as_str().unwrap(), "--yes");
    }

    /// Uploads files through master `n`, and returns their fids and contents.
    pub(super) fn upload(&self, n: usize, count: usize) -> Vec<(String, String)> {
        let upload = |_| {
            let body = format!("file {:016x}", rand::random::<u64>());
            (eventually("an upload", LIMIT, || try_submit(&self.url(n), &body).ok()), body)
        };
        (0..count).map(upload).collect()
    }

    /// Waits until every file can be read through the first master.
    #[track_caller]
    pub(super) fn await_readable(&self, files: &[(String, String)]) {
        let get = |url: &str| attempt(Method::GET, url, &[], vec![]).ok();
        for (fid, body) in files {
            eventually(&format!("file {fid}"), LIMIT, || {
                let location = get(&format!("{}/{fid}", self.url(0)))?.header("location")?;
                (get(&location)?.text() == *body).then_some(())
            });
        }
    }

    /// The places whose volume files contain a file.
    pub(super) fn places_of(&self, (_, body): &(String, String)) -> BTreeSet<usize> {
        let contains = |path: PathBuf| {
            path.extension().is_some_and(|extension| extension == "dat")
                && fs::read(path)
                    .is_ok_and(|bytes| bytes.windows(body.len()).any(|it| it == body.as_bytes()))
        };
        let has_it = |n: &usize| {
            let mut entries = fs::read_dir(self.dir(*n)).into_iter().flatten().flatten();
            entries.any(|entry| contains(entry.path()))
        };
        (0..self.ports.len()).filter(has_it).collect()
    }
}

pub(super) fn sentence(finding: &Value) -> &str {
    finding["sentence"].as_str().unwrap()
}

/// Replaces a directory by a copy that was made earlier.
pub(super) fn roll_back(dir: &Path, copy: &Path) {
    fs::remove_dir_all(dir).unwrap();
    copy_dir(copy, dir);
}

/// The suffixes of a volume's files. The last is the sidecar's.
pub(super) const VOLUME_FILES: [&str; 4] = ["dat", "idx", "vif", "dulse"];

pub(super) fn volume_of((fid, _): &(String, String)) -> &str {
    fid.split(',').next().unwrap()
}

/// Replaces the files of a volume in `to` by those with these suffixes in `from`.
pub(super) fn copy_volume(volume: &str, suffixes: &[&str], from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    remove_volume(volume, to);
    for name in suffixes.iter().map(|suffix| format!("{volume}.{suffix}")) {
        fs::copy(from.join(&name), to.join(&name)).unwrap();
    }
}

pub(super) fn remove_volume(volume: &str, dir: &Path) {
    let paths = VOLUME_FILES.map(|suffix| dir.join(format!("{volume}.{suffix}")));
    paths.iter().filter(|path| path.exists()).for_each(|path| fs::remove_file(path).unwrap());
}
