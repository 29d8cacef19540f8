//! Servers that advertise host names, and swap their addresses before DNS is updated.

use std::{fs::File, os::unix::fs::FileExt, path::PathBuf, thread, time::Duration};

use reqwest::Method;
use tempfile::TempDir;

use super::LIMIT;
use crate::{
    disk_faults::read_only::can_mount,
    harness::{Server, dulse, eventually, free_port, run},
    http::attempt,
};

const NAMES: [&str; 3] = ["a.dulse.test", "b.dulse.test", "c.dulse.test"];
const PORT_NAMES: [&str; 5] =
    ["master-port", "master-cluster-port", "volume-port", "volume-cluster-port", "s3-port"];

/// Three machines with the same ports, whose DNS is a hosts file.
struct Machines {
    scratch: TempDir,
    ports: [u16; 5],
}

impl Machines {
    fn new() -> Self {
        let machines =
            Self { scratch: tempfile::tempdir().unwrap(), ports: [(); 5].map(|()| free_port()) };
        assert!(
            run(dulse().args(["cluster", "new-secret"]).arg(machines.secret())).status.success()
        );
        machines
    }

    fn secret(&self) -> PathBuf {
        self.scratch.path().join("secret")
    }

    fn hosts(&self) -> PathBuf {
        self.scratch.path().join("hosts")
    }

    /// Overwrites the hosts file in place, so that no lookup finds it empty.
    fn publish(&self, ips: [&str; 3]) {
        let lines: String =
            ips.iter().zip(NAMES).map(|(ip, name)| format!("{ip} {name}\n")).collect();
        let file = File::options().write(true).create(true).truncate(false).open(self.hosts());
        file.unwrap().write_all_at(lines.as_bytes(), 0).unwrap();
    }

    fn spawn(&self, n: usize, ip: &str) -> Server {
        let [port, cluster_port, ..] = self.ports;
        let peers = NAMES.map(|name| format!("{name}:{port}.{cluster_port}")).join(",");
        let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
        let server = Server::builder()
            .run_by(&["unshare", "--mount", "sh", "-c", script, self.hosts().to_str().unwrap()])
            .dir(self.scratch.path().join(NAMES[n]))
            .flag(format!("--cluster-secret-file={}", self.secret().display()))
            .flag(format!("--bind={ip}"))
            .flag(format!("--advertise={}", NAMES[n]))
            .flag(format!("--peers={peers}"))
            .flag("--default-replication=002");
        let ports = PORT_NAMES.into_iter().zip(self.ports);
        ports.fold(server, |server, (name, port)| server.port(name, port)).spawn()
    }

    /// Uploads through the master at `ip`, which requires a leader and all three replicas.
    fn await_upload(&self, ip: &str) {
        let url = format!("http://{ip}:{}/submit", self.ports[0]);
        let headers = [("content-type", "application/octet-stream")];
        // Some connections are corrected only by the routine lookup, every 30 s.
        eventually("an upload", 4 * LIMIT, || {
            let response = attempt(Method::POST, &url, &headers, b"a".to_vec());
            response.ok().filter(|response| response.status == 201)
        });
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_servers_that_exchanged_their_addresses_work_again_once_dns_is_correct() {
    if !can_mount() {
        return;
    }
    let machines = Machines::new();
    let before = ["127.0.0.11", "127.0.0.12", "127.0.0.13"];
    machines.publish(before);
    let [_stays, second, third] = [0, 1, 2].map(|n| machines.spawn(n, before[n]));
    machines.await_upload(before[0]);

    for mut server in [second, third] {
        server.kill9();
    }
    let after = [before[0], before[2], before[1]];
    let _moved = [1, 2].map(|n| machines.spawn(n, after[n]));
    // DNS lags, and meanwhile the servers connect to the wrong ones.
    thread::sleep(Duration::from_secs(5));
    machines.publish(after);
    after.into_iter().for_each(|ip| machines.await_upload(ip));
}
