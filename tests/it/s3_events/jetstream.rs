//! Delivery to a real `nats-server`.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde_json::{Value, json};

use super::{LIMIT, await_sink, refuses, subscribe};
use crate::{
    backup::commands::{administer, back_up},
    harness::{Server, eventually, free_port},
    s3_protocol::store::Store,
};

/// A `nats-server` process and its port. The process is killed on drop.
struct Broker(Child, u16);

impl Broker {
    fn start(dir: &Path, port: u16) -> Self {
        Self::with_password(dir, port, "secret")
    }

    /// Starts a broker that logs to the file `log` in `dir`.
    fn with_password(dir: &Path, port: u16, password: &str) -> Self {
        let mut command = Command::new("nats-server");
        command.env("PATH", std::env::var("PATH").unwrap() + ":/usr/sbin");
        command
            .args(["-js", "-a", "127.0.0.1", "--user", "dulse", "--pass", password, "-l"])
            .arg(dir.join("log"));
        command.args(["-p", &port.to_string(), "-sd"]).arg(dir).stderr(Stdio::null());
        let broker = Self(command.spawn().expect("install nats-server"), port);
        eventually("the broker", LIMIT, || TcpStream::connect(("127.0.0.1", port)).ok());
        broker
    }

    /// Calls JetStream's API.
    fn call(&self, operation: &str, body: &Value) -> Value {
        let mut socket = TcpStream::connect(("127.0.0.1", self.1)).unwrap();
        let body = body.to_string();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        let login = json!({"user": "dulse", "pass": "secret", "verbose": false});
        let request = format!(
            "CONNECT {login}\r\nSUB reply 1\r\nPUB $JS.API.{operation} reply {}\r\n{body}\r\n",
            body.len()
        );
        socket.write_all(request.as_bytes()).unwrap();
        let reply =
            BufReader::new(socket).lines().map(Result::unwrap).find(|line| line.starts_with('{'));
        let reply: Value = serde_json::from_str(&reply.unwrap()).unwrap();
        assert!(reply.get("error").is_none(), "{reply}");
        reply
    }

    /// The keys of the stream's events.
    fn keys(&self) -> Vec<Value> {
        let count = self.call("STREAM.INFO.events", &json!({}))["state"]["messages"].as_u64();
        let key = |number: u64| {
            let stored = self.call("STREAM.MSG.GET.events", &json!({"seq": number}));
            let data = BASE64.decode(stored["message"]["data"].as_str().unwrap()).unwrap();
            serde_json::from_slice::<Value>(&data).unwrap()["Records"][0]["s3"]["object"]["key"]
                .take()
        };
        (1..=count.unwrap()).map(key).collect()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}

#[test]
#[ignore = "needs nats-server"]
fn a_stream_gets_each_event_once_despite_outages_and_repetitions() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    let store = Store::start();
    let server = &store.server;
    let broker = Broker::start(dir.path(), port);
    let endpoint = format!("--nats nats://127.0.0.1:{port} --subject s3.events");
    subscribe(&store, &endpoint);
    refuses(server, "target test sink", "authorization");
    let password = dir.path().join("password");
    fs::write(&password, "secret").unwrap();
    subscribe(
        &store,
        &format!("{endpoint} --replace --nats-user dulse --token-file {}", password.display()),
    );

    store.ok("PUT /bucket/first", &[], "");
    refuses(server, "target test sink", "no stream");
    assert_eq!(await_sink(server, "state", "failing")["backlog"], 1);
    let stream = json!({"name": "events", "subjects": ["s3.events"], "duplicate_window": 3_600_000_000_000_u64});
    broker.call("STREAM.CREATE.events", &stream);
    await_sink(server, "state", "active");

    drop(broker);
    store.ok("PUT /bucket/second", &[], "");
    await_sink(server, "state", "failing");
    let backup = back_up(server);
    let broker = Broker::start(dir.path(), port);
    await_sink(server, "delivered", 2);

    let restored = Server::builder().dir(backup.path()).start();
    administer(&restored, "s3 target resume sink");
    await_sink(&restored, "delivered", 2);
    assert_eq!(broker.keys(), ["first", "second"]);
}

/// Subscribes with the right password.
fn subscribe_to(store: &Store, brokers: &[Broker], dir: &Path) {
    for broker in brokers {
        broker.call("STREAM.CREATE.events", &json!({"name": "events", "subjects": ["s3.events"]}));
    }
    let urls: Vec<_> =
        brokers.iter().map(|broker| format!("nats://127.0.0.1:{}", broker.1)).collect();
    let password = dir.join("password");
    fs::write(&password, "secret").unwrap();
    let login = format!("--nats-user dulse --token-file {}", password.display());
    subscribe(store, &format!("--nats {} --subject s3.events {login}", urls.join(",")));
    store.ok("PUT /bucket/first", &[], "");
    await_sink(&store.server, "delivered", 1);
}

#[test]
#[ignore = "needs nats-server"]
fn a_frozen_server_is_left_for_another() {
    let store = Store::start();
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let brokers = dirs.each_ref().map(|dir| Broker::start(dir.path(), free_port()));
    subscribe_to(&store, &brokers, dirs[0].path());
    let in_use = brokers.iter().find(|broker| !broker.keys().is_empty()).unwrap();
    let process = rustix::process::Pid::from_child(&in_use.0);
    rustix::process::kill_process(process, rustix::process::Signal::STOP).unwrap();
    store.ok("PUT /bucket/second", &[], "");
    await_sink(&store.server, "delivered", 2);
}

#[test]
#[ignore = "needs nats-server"]
fn a_refused_login_is_reported_and_ends_with_its_target() {
    let store = Store::start();
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    subscribe_to(&store, &[Broker::start(dir.path(), port)], dir.path());
    let _broker = Broker::with_password(dir.path(), port, "changed");
    store.ok("PUT /bucket/second", &[], "");
    eventually("the refusal", LIMIT, || {
        super::sink(&store.server)["last_error"].as_str()?.contains("authorization").then_some(())
    });
    administer(&store.server, "s3 target remove sink --force");
    let logins = || {
        fs::read_to_string(dir.path().join("log")).unwrap().matches("authentication error").count()
    };
    eventually("silence", LIMIT, || {
        let before = logins();
        // The client library retries at most four seconds apart.
        thread::sleep(Duration::from_secs(6));
        (before > 0 && logins() == before).then_some(())
    });
}
