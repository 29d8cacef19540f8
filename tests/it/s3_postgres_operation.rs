//! PostgreSQL as it is run in production: behind a pooler, with limits, beside other applications,
//! and with outages.

use std::{
    io::Write,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use crate::{
    harness::{Process, Role, Server, dulse, eventually, free_port, process, run},
    http::get,
    s3_client::{Caller, elements},
    test_database::{new_schema, sql},
};

const LIMIT: Duration = Duration::from_secs(60);
const URL: &str = "DULSE_CATALOG_URL";

/// A role that owns a database of the same name. Both are dropped with it.
struct Owner(String);

impl Owner {
    fn with(options: &str) -> Self {
        let name = format!("dulse_test_{:016x}", rand::random::<u64>());
        as_superuser(&format!("CREATE ROLE {name} LOGIN PASSWORD 'first' {options}"));
        as_superuser(&format!("CREATE DATABASE {name} OWNER {name} TEMPLATE template0"));
        Self(name)
    }

    /// The role's direct URL, which bypasses the pooler.
    fn url(&self, password: &str) -> String {
        let server = superuser_url();
        let name = &self.0;
        let address = server.rsplit('@').next().unwrap().split(['/', '?']).next().unwrap();
        format!("postgres://{name}:{password}@{address}/{name}")
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if !thread::panicking() {
            as_superuser(&format!("DROP DATABASE {} WITH (FORCE)", self.0));
            as_superuser(&format!("DROP ROLE {}", self.0));
        }
    }
}

fn superuser_url() -> String {
    std::env::var("DULSE_TEST_POSTGRES").expect("set DULSE_TEST_POSTGRES to a URL")
}

fn as_superuser(statement: &str) -> String {
    sql(&superuser_url(), statement)
}

/// Runs a command, and returns its stdout if it succeeds.
fn administer(master: &Server, url: &str, words: &[&str]) -> Option<String> {
    let output =
        run(dulse().args(words).env("DULSE_MASTER", master.master_address()).env(URL, url));
    println!("{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

/// A client of the gateway on this port.
fn caller(master: &Server, url: &str, port: u16) -> Caller {
    let key = eventually("the first key", LIMIT, || {
        let keys = administer(master, url, &["s3", "key", "list", "--json"])?;
        serde_json::from_str::<serde_json::Value>(keys.lines().next()?).ok()
    });
    let [access_key, secret_key] =
        ["access_key", "secret_key"].map(|name| key[name].as_str().unwrap().to_owned());
    Caller { host: format!("127.0.0.1:{port}"), access_key, secret_key }
}

fn server(url: &str) -> (Server, Caller) {
    let port = free_port();
    let server = Server::builder().port("s3-port", port).env(URL, url).start();
    let caller = caller(&server, url, port);
    caller.put("/bucket", Vec::new());
    (server, caller)
}

fn gateway(master: &Server, url: &str) -> (Process, Caller) {
    let address = master.master_address();
    let port = free_port();
    let args = vec!["s3".to_owned(), format!("--master={address}"), format!("--s3-port={port}")];
    let envs = vec![(URL.to_owned(), url.to_owned())];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, envs);
    gateway.spawn();
    gateway.await_ready();
    (gateway, caller(master, url, port))
}

/// Sixteen clients write through one gateway, and read and list through the next. No request may fail.
fn write_and_read(gateways: &[&Caller]) {
    let client = |client: usize| {
        let [writer, reader] = [0, 1].map(|next| gateways[(client + next) % gateways.len()]);
        for n in 0..8 {
            let key = format!("/bucket/{client}/{n}");
            writer.put(&key, key.clone().into());
            assert_eq!(reader.get(&key).text(), key);
            assert_eq!(reader.get("/bucket?delimiter=%2F").status, 200);
        }
    };
    thread::scope(|scope| (0..16).for_each(|n| drop(scope.spawn(move || client(n)))));
    assert_eq!(elements(&gateways[0].get("/bucket").text(), "Key").len(), 128);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn two_gateways_share_a_database_or_its_pooler() {
    let url = new_schema();
    let (server, first) = server(&url);
    let (_gateway, second) = gateway(&server, &url);
    write_and_read(&[&first, &second]);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn an_open_serializable_transaction_of_another_application_holds_up_nothing() {
    let url = new_schema();
    let other = Owner::with("");
    let (server, caller) = server(&url);
    let mut psql = Command::new("psql");
    psql.args(["-Xqw", &other.url("first")]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut psql = psql.spawn().unwrap();
    let input = psql.stdin.as_mut().unwrap();
    writeln!(input, "BEGIN ISOLATION LEVEL SERIALIZABLE; CREATE TABLE t AS SELECT 1;").unwrap();
    let is_open = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE datname = '{}' AND backend_xid IS NOT NULL",
        other.0
    );
    eventually("the transaction", LIMIT, || (as_superuser(&is_open) == "1").then_some(()));

    write_and_read(&[&caller]);
    let backup = tempfile::tempdir().unwrap();
    administer(&server, &url, &["backup", "create", backup.path().to_str().unwrap()]).unwrap();
    // Each request would leave some behind, until the server has no more.
    let locks = "SELECT count(*) FROM pg_locks WHERE mode = 'SIReadLock' AND locktype = 'tuple'
        AND relation = 'dulse_rows'::regclass";
    let before: usize = sql(&url, locks).parse().unwrap();
    write_and_read(&[&caller]);
    assert!(sql(&url, locks).parse::<usize>().unwrap() <= before);
    drop(psql.stdin.take());
    psql.wait().unwrap();
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn two_gateways_and_a_backup_share_four_connections() {
    let owner = Owner::with("CONNECTION LIMIT 4");
    let url = owner.url("first");
    let (server, first) = server(&url);
    write_and_read(&[&first]);
    let (_gateway, second) = gateway(&server, &url);
    write_and_read(&[&first, &second]);
    let backup = tempfile::tempdir().unwrap();
    administer(&server, &url, &["backup", "create", backup.path().to_str().unwrap()]).unwrap();
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_gateway_takes_a_new_password_from_its_url_file_but_no_other_database() {
    let owner = Owner::with("");
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    let file = dir.path().join("url");
    std::fs::write(&file, owner.url("first")).unwrap();
    let server = Server::builder().port("s3-port", port).env(URL, "");
    let server = server.flag(format!("--catalog-url-file={}", file.display())).start();
    let caller = caller(&server, &owner.url("first"), port);
    caller.put("/bucket", Vec::new());
    let reconnect = || {
        let sessions = format!("pg_stat_activity WHERE usename = '{}'", owner.0);
        as_superuser(&format!("SELECT pg_terminate_backend(pid, 10000) FROM {sessions}"));
        eventually("a listing", LIMIT, || (caller.get("/bucket").status == 200).then_some(()));
    };

    as_superuser(&format!("ALTER ROLE {} PASSWORD 'second'", owner.0));
    std::fs::write(&file, owner.url("second")).unwrap();
    reconnect();
    std::fs::write(&file, format!("{}_copy", owner.url("second"))).unwrap();
    reconnect();
    assert!(server.stderr().contains("which needs a restart"), "{}", server.stderr());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_gateway_that_cannot_create_its_buckets_answers_503() {
    let url = format!("postgres://me@127.0.0.1:{}/db", free_port());
    let server = Server::builder().env(URL, &url).flag("--s3-buckets=bucket").start();
    for (path, status) in [("/bucket/key", 503), ("/readyz", 503), ("/healthz", 200)] {
        assert_eq!(get(&format!("{}{path}", server.s3_url())).status, status, "{path}");
    }
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_gateway_that_starts_before_its_database_has_its_buckets_once_it_is_ready() {
    let owner = Owner::with("");
    let port = free_port();
    as_superuser(&format!("ALTER ROLE {} NOLOGIN", owner.0));
    let url = owner.url("first");
    let server = Server::builder().port("s3-port", port).env(URL, &url);
    let server = server.flag("--s3-buckets=bucket").start();
    as_superuser(&format!("ALTER ROLE {} LOGIN", owner.0));
    let readiness = format!("{}/readyz", server.s3_url());
    eventually("readiness", LIMIT, || (get(&readiness).status == 200).then_some(()));
    caller(&server, &url, port).put("/bucket/key", Vec::new());
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn objects_on_other_volume_servers_are_read_while_the_master_is_down() {
    let url = new_schema();
    let master = Server::builder().role(Role::Master).env(URL, &url);
    let mut master = master.flag("--default-replication=000").start();
    // The gateway sends its reads to the only server that it has found.
    let _first = master.volume_server().start();
    let (_gateway, caller) = gateway(&master, &url);
    let others = [(); 2].map(|()| master.volume_server().start());
    for server in &others {
        let address = server.volume_url().replace("http://", "");
        let path = format!("/vol/grow?collection=s3&count=1&dataNode={address}");
        eventually("a volume on each other server", LIMIT, || {
            (get(&format!("{}{path}", master.master_url())).status == 200).then_some(())
        });
    }
    caller.put("/bucket", Vec::new());
    let keys: Vec<_> = (0..8).map(|n| format!("/bucket/{n}")).collect();
    keys.iter().for_each(|key| drop(caller.put(key, key.repeat(10_000).into())));
    // A volume server learns of the others within a second, which it does not show.
    let are_read = (1..=3).any(|attempt| {
        if attempt > 1 {
            master.restart();
        }
        thread::sleep(Duration::from_secs(2 * attempt));
        master.kill9();
        // Longer than a server remembers who served a volume.
        thread::sleep(Duration::from_millis(1_500));
        keys.iter().all(|key| caller.get(key).text() == key.repeat(10_000))
    });
    assert!(are_read);
}
