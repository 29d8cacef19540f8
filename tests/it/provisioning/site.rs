//! A `dulse minio` that can be restarted with other variables.

use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    harness::{Process, dulse, eventually, free_port, process, run},
    http::{Answer, get, send},
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(60);
const PORTS: [&str; 5] = ["S3", "MASTER", "MASTER_CLUSTER", "VOLUME", "VOLUME_CLUSTER"];

pub(super) struct Site {
    pub(super) process: Process,
    pub(super) root: Caller,
    pub(super) url: String,
    ports: [u16; 5],
    dir: TempDir,
}

impl Site {
    pub(super) fn start(variables: &[(&str, &str)]) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), PORTS.map(|_| free_port()), variables)
    }

    pub(super) fn restart(mut self, variables: &[(&str, &str)]) -> Self {
        assert!(self.process.terminate().success());
        Self::start_in(self.dir, self.ports, variables)
    }

    fn start_in(dir: TempDir, ports: [u16; 5], variables: &[(&str, &str)]) -> Self {
        let path = dir.path().to_str().unwrap();
        let own = [("DULSE_BIND", "127.0.0.1"), ("HOME", path)];
        let named =
            own.iter().chain(variables).map(|(name, value)| (name.to_string(), value.to_string()));
        let of_ports = PORTS
            .iter()
            .zip(ports)
            .map(|(name, port)| (format!("DULSE_{name}_PORT"), port.to_string()));
        let args = ["minio", "server", path].map(str::to_owned).to_vec();
        let mut process =
            process(tempfile::tempdir().unwrap(), args, named.chain(of_ports).collect());
        process.spawn();
        process.await_ready();
        let url = format!("http://127.0.0.1:{}", ports[0]);
        await_readiness(&url);
        Self { process, root: caller(&url, "minioadmin", "minioadmin"), url, ports, dir }
    }

    /// The output of `dulse s3 …`, which must succeed.
    #[track_caller]
    pub(super) fn s3(&self, words: &[&str]) -> String {
        let master = format!("127.0.0.1:{}.{}", self.ports[1], self.ports[2]);
        let output = run(dulse().arg("s3").args(words).args(["--master", &master]));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn unsigned(&self, method: Method, path: &str, headers: &[(&str, &str)]) -> Answer {
        send(method, &format!("{}{path}", self.url), headers, Vec::new())
    }

    /// Subscribes a bucket to a target, as `mc event add` does. Returns the status.
    pub(super) fn subscribe(&self, bucket: &str, target: &str) -> u16 {
        let rule = format!(
            "<NotificationConfiguration><QueueConfiguration><Queue>arn:minio:sqs::{target}:webhook</Queue>\
             <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>"
        );
        self.root.send(Method::PUT, &format!("/{bucket}?notification="), &[], rule.into()).status
    }
}

pub(super) fn caller(url: &str, access_key: &str, secret_key: &str) -> Caller {
    Caller::at(url, &json!({"access_key": access_key, "secret_key": secret_key}))
}

pub(super) fn await_readiness(url: &str) {
    eventually("S3's readiness", LIMIT, || {
        (get(&format!("{url}/readyz")).status == 200).then_some(())
    });
}
