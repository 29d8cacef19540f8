//! `/changes` and `dulse changes`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Write,
    process::{Child, Command, Stdio},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    backup::commands::copy_of,
    harness::{Role, Server, dulse, eventually, run},
    http::{Answer, attempt, get, send},
    masters::submit,
    s3_client::Caller,
};

const TOKEN: &str = "0123456789abcdef0123";
const LIMIT: Duration = Duration::from_secs(120);
/// Shorter than the consumer's request timeout.
const BEFORE_TIMEOUT: Duration = Duration::from_secs(28);

/// The files of a consumer, and its process while that runs.
struct Consumer {
    dir: TempDir,
    process: Option<Child>,
}

impl Consumer {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("token"), format!("{TOKEN}\r\n")).unwrap();
        Self { dir, process: None }
    }

    fn token_flag(&self) -> String {
        format!("--changes-token-file={}", self.dir.path().join("token").display())
    }

    fn command(&mut self, master: &Server) -> Command {
        self.kill();
        let path = self.dir.path().join("output");
        let mut output = File::options().append(true).create(true).open(path).unwrap();
        // A killed process may leave half a line.
        output.write_all(br#"{"op":"#).unwrap();
        let mut command = dulse();
        command.args([
            "changes",
            "--interval=20ms",
            &self.token_flag(),
            "--master",
            &master.master_address(),
        ]);
        command.arg("--cursor-file").arg(self.dir.path().join("cursors")).stdout(output);
        command
    }

    fn restart(&mut self, master: &Server) {
        self.process = Some(self.command(master).stderr(Stdio::null()).spawn().unwrap());
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Runs the consumer until it has caught up. Returns the live fids according to its whole
    /// output, and the reasons of the resets in it.
    fn finish(&mut self, master: &Server) -> (BTreeSet<String>, BTreeSet<String>) {
        let done = self.command(master).arg("--once").output().unwrap();
        assert!(done.status.success(), "{done:?}");
        let mut fids = BTreeSet::<String>::new();
        let mut reasons = BTreeSet::new();
        let output = fs::read_to_string(self.dir.path().join("output")).unwrap();
        for line in output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
            match &*text(&line["op"]) {
                "put" => fids.insert(text(&line["fid"])),
                "delete" => fids.remove(&text(&line["fid"])),
                _ => {
                    fids.retain(|fid| !fid.starts_with(&format!("{},", line["volume"])));
                    reasons.insert(text(&line["reason"]))
                }
            };
        }
        (fids, reasons)
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.kill();
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

fn ask(server: &Server, query: &str) -> Answer {
    let url = format!("{}/changes?{query}", server.volume_url());
    send(Method::GET, &url, &[("authorization", &format!("Bearer {TOKEN}"))], Vec::new())
}

fn admin(master: &Server, words: &[&str]) -> bool {
    run(dulse().args(words).args(["--master", &master.master_address()])).status.success()
}

fn write(server: &Server, method: Method, fid: &str) -> bool {
    let body = if method == Method::PUT { b"data".to_vec() } else { Vec::new() };
    let headers = [("content-type", "application/octet-stream")];
    attempt(method, &format!("{}/{fid}", server.volume_url()), &headers, body)
        .is_ok_and(|it| it.status < 300)
}

#[test]
fn a_feed_lists_then_follows_and_says_when_changes_were_missed() {
    let mut consumer = Consumer::new();
    let server = Server::builder().flag(consumer.token_flag()).start();
    let first = text(&get(&format!("{}/dir/assign?count=300", server.master_url())).json()["fid"]);
    let volume = first.split(',').next().unwrap();
    (0..300).for_each(|n| assert!(write(&server, Method::PUT, &format!("{first}_{n}"))));
    // It has no replica, and forwards.
    let other = server.volume_server().flag(consumer.token_flag()).start();
    let page = |cursor: &str| ask(&other, &format!("volume={volume}&cursor={cursor}"));

    let mut seen = Vec::new();
    let mut cursors = vec![String::new()];
    loop {
        let page = page(cursors.last().unwrap()).json();
        let changes = page["changes"].as_array().unwrap().iter();
        seen.extend(changes.map(|it| format!("{} {}", text(&it["op"]), text(&it["fid"]))));
        cursors.push(text(&page["cursor"]));
        if cursors.len() == 2 {
            assert!(write(&server, Method::DELETE, &first), "during the listing");
        } else if page["more"] == false {
            break;
        }
    }
    assert_eq!(
        (seen.len(), &seen[0], &seen[300]),
        (301, &format!("put {first}"), &format!("delete {first}"))
    );

    assert!(admin(&server, &["volume", "vacuum", "--volume", volume, "--garbage-threshold=0"]));
    assert_eq!(page(cursors.last().unwrap()).status, 200, "nothing was missed");
    page(&cursors[1]).error(410, "changes_missed");
    assert_eq!(page(&cursors[1]).json()["reason"], "compacted");
    assert_eq!(
        page(&cursors.last().unwrap().replace(".301.", ".302.")).json()["reason"],
        "diverged"
    );
    page("x").error(400, "bad_request");

    assert_eq!(consumer.finish(&server).0.len(), 299);
    assert!(admin(&server, &["volume", "delete", volume, "--yes"]));
    eventually("404", LIMIT, || (page("").status == 404).then_some(()));
    assert_eq!(consumer.finish(&server).0.len(), 0);
}

#[test]
fn the_feed_needs_its_token_and_never_covers_s3() {
    let mut consumer = Consumer::new();
    let server = Server::builder().flag(consumer.token_flag()).start();
    let s3 = Caller::of(&server);
    let fid = submit(&server.master_url(), "data");
    s3.put("/photos", Vec::new());
    s3.put("/photos/a", vec![1; 100_000]);
    assert_eq!(consumer.finish(&server).0, BTreeSet::from([fid]));
    let status = get(&format!("{}/status", server.volume_url())).json();
    let of_s3 = status["Volumes"].as_array().unwrap().iter().find(|it| it["Collection"] == "s3");
    ask(&server, &format!("volume={}", of_s3.unwrap()["Id"])).error(403, "forbidden");

    let url = format!("{}/changes?volume=1", server.volume_url());
    get(&url).error(401, "unauthorized");
    send(Method::GET, &url, &[("authorization", "Bearer 0123")], Vec::new())
        .error(401, "unauthorized");
    let without_token = server.volume_server().start();
    ask(&without_token, "").error(403, "forbidden");
    let closed = server.volume_server().flag(consumer.token_flag()).flag("--s3-only").start();
    ask(&closed, "").error(403, "forbidden");
    assert_eq!(consumer.finish(&server).0.len(), 1, "one server that admits it is enough");
}

#[test]
fn a_directory_that_was_put_back_refuses_a_later_cursor() {
    let mut consumer = Consumer::new();
    let mut server = Server::builder().flag(consumer.token_flag()).start();
    let first = text(&get(&format!("{}/dir/assign?count=9", server.master_url())).json()["fid"]);
    let put = |server: &Server, n: u32| {
        let fid = format!("{first}_{n}");
        eventually("an upload", LIMIT, || write(server, Method::PUT, &fid).then_some(()));
    };
    put(&server, 1);
    server.terminate();
    let copy = copy_of(server.dir());
    server.restart();
    put(&server, 0);
    assert!(consumer.finish(&server).0.contains(&first));
    drop(server);

    let server = Server::builder().dir(copy.path()).flag(consumer.token_flag()).start();
    (2..4).for_each(|n| put(&server, n));
    let (fids, reasons) = consumer.finish(&server);
    assert!(fids.len() == 3 && !fids.contains(&first) && reasons.contains("diverged"), "{fids:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_frozen_server_does_not_hold_up_the_changes_of_the_others() {
    let mut consumer = Consumer::new();
    let master = Server::builder().role(Role::Master).start();
    let servers = [(); 3].map(|()| master.volume_server().flag(consumer.token_flag()).start());
    let upload = |server: &Server, collection: usize| {
        let query = format!(
            "collection=c{collection}&dataNode={}",
            server.volume_url().replace("http://", "")
        );
        let fid = text(&get(&format!("{}/dir/assign?{query}", master.master_url())).json()["fid"]);
        assert!(write(server, Method::PUT, &fid));
        fid
    };
    let output = consumer.dir.path().join("output");
    let await_change = |fid: &str| {
        eventually("the change", BEFORE_TIMEOUT, || {
            fs::read_to_string(&output).unwrap().contains(fid).then_some(())
        });
    };
    let fids: Vec<_> = (0..12).map(|collection| upload(&servers[0], collection)).collect();
    consumer.restart(&master);
    fids.iter().for_each(|fid| await_change(fid));
    servers[0].signal(rustix::process::Signal::STOP);
    for collection in 12..18 {
        await_change(&upload(&servers[1 + collection % 2], collection));
    }
}

/// `DULSE_FEED_ROUNDS` makes it longer. Each round has a vacuum, and kills one of three volume servers.
#[test]
#[ignore = "scenario"]
fn scenario_a_consumer_that_is_restarted_across_vacuums_and_failovers_ends_with_the_live_fids() {
    let rounds = std::env::var("DULSE_FEED_ROUNDS").map_or(3, |it| it.parse().unwrap());
    let mut consumer = Consumer::new();
    let mut random = StdRng::seed_from_u64(rounds as u64);
    let master = Server::builder().role(Role::Master).flag("--default-replication=001");
    let master = master.flag("--repair-delay=1s").start();
    let mut servers = [(); 3].map(|()| master.volume_server().flag(consumer.token_flag()).start());
    let mut attempted = Vec::new();
    for round in 0..rounds {
        // In the first round the consumer is certain to be overtaken.
        let mut work = |server: &Server, consumer: &mut Consumer, may_restart: bool| {
            for _ in 0..40 {
                eventually("an upload", LIMIT, || {
                    let assigned = get(&format!("{}/dir/assign", master.master_url())).json();
                    let fid = assigned["fid"].as_str()?;
                    attempted.push(fid.to_owned());
                    write(server, Method::PUT, fid).then_some(())
                });
                write(server, Method::DELETE, &attempted[random.random_range(0..attempted.len())]);
                if may_restart && random.random_ratio(1, 15) {
                    consumer.restart(&master);
                }
            }
        };
        let victim = round % 3;
        let other = (round + 1) % 3;
        work(&servers[other], &mut consumer, true);
        if round == 0 {
            consumer.finish(&master);
        }
        work(&servers[other], &mut consumer, round > 0);
        eventually("a vacuum", LIMIT, || {
            admin(&master, &["volume", "vacuum", "--garbage-threshold=0"]).then_some(())
        });
        if round == 0 {
            assert!(consumer.finish(&master).1.contains("compacted"));
        }
        servers[victim].kill9();
        work(&servers[other], &mut consumer, true);
        servers[victim].restart();
        eventually("health", LIMIT, || {
            admin(&master, &["cluster", "wait", "--healthy", "--timeout=5s"]).then_some(())
        });
    }
    let is_live = |fid: &String| {
        let status = || get(&format!("{}/{fid}", servers[0].volume_url())).status;
        eventually("a read", LIMIT, || Some(status()).filter(|it| *it < 500)) == 200
    };
    let live: BTreeSet<String> = attempted.into_iter().filter(is_live).collect();
    assert!(live.len() > 20);
    assert_eq!(consumer.finish(&master).0, live);
}
