//! What a master has not observed is shown as unknown, and never as zero.

use super::{LIMIT, await_finding, health, page};
use crate::{
    backup::commands::administer,
    harness::{Role, Server, eventually, free_port, process},
    masters::submit,
    needles::grow,
    s3_client::Caller,
};

/// The cells of the table row that begins with `name`.
fn row(status: &str, name: &str) -> Option<Vec<String>> {
    let line = status.lines().find(|line| line.starts_with(name))?;
    Some(line.split_whitespace().map(str::to_owned).collect())
}

#[test]
fn a_server_that_a_restarted_master_never_saw_keeps_its_volume_count() {
    let mut master = Server::builder().role(Role::Master).start();
    let mut server = master.volume_server().start();
    grow(&master, 3);
    submit(&master.master_url(), "the only copy");
    server.kill9();
    master.kill9();
    master.restart();
    await_finding(&master, "SERVER_GONE");

    assert_eq!(health(&master)["servers"][0]["volumes"], 3);
    let status = administer(&master, "status");
    assert!(row(&status, "127.0.0.1 ").unwrap().join(" ").contains("1 unreachable 3"), "{status}");
    let status = administer(&master, "status --verbose");
    let cells = row(&status, server.volume_url().trim_start_matches("http://")).unwrap();
    assert_eq!(cells[3..], ["unreachable", "3"]);
    let page = page(&master);
    for part in ["last contact unknown", ">3</a><"] {
        assert!(page.contains(part) && !page.contains("last seen"), "{part}: {page}");
    }
    assert!(!page.contains(r#"aria-label="Disk usage""#), "{page}");
    assert!(administer(&master, "collection list").contains("at least 0"));
}

#[test]
#[ignore = "scenario"]
fn scenario_the_backlog_is_unknown_once_the_only_gateway_has_died() {
    let mut master = Server::builder().role(Role::Master).start();
    let _volume = master.volume_server().start();
    let port = free_port();
    let flags =
        format!("s3 --master={} --s3-port={port} --s3-gc-grace=8s", master.master_address());
    let access_key = "tester".to_owned();
    let secret_key = "a-secret-of-the-test".to_owned();
    let variables = vec![
        ("DULSE_S3_ACCESS_KEY".to_owned(), access_key.clone()),
        ("DULSE_S3_SECRET_KEY".to_owned(), secret_key.clone()),
    ];
    let args = flags.split(' ').map(str::to_owned).collect();
    let mut gateway = process(tempfile::tempdir().unwrap(), args, variables);
    gateway.restart();

    let caller = Caller { host: format!("127.0.0.1:{port}"), access_key, secret_key };
    // It never responds, so the events stay queued.
    let hook = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", hook.local_addr().unwrap());
    administer(&master, &format!("s3 target add sink --webhook {url}"));
    let rules = "<NotificationConfiguration><QueueConfiguration>\
        <Queue>arn:aws:sqs:us-east-1:000000000000:sink</Queue><Event>s3:ObjectCreated:*</Event>\
        </QueueConfiguration></NotificationConfiguration>";
    caller.put("/photos", Vec::new());
    caller.put("/photos?notification", rules.into());
    let await_state = |state: &str| {
        eventually(state, LIMIT, || {
            (health(&master)["event_targets"][0]["state"] == state).then_some(())
        });
    };
    await_state("active");
    for n in 0..40 {
        caller.put(&format!("/photos/{n}"), Vec::new());
    }
    gateway.kill9();
    await_state("unknown");

    let status = administer(&master, "status");
    assert_eq!(row(&status, "sink").unwrap()[2], "unknown");
    assert!(status.contains("S3_STATUS_STALE") && !status.contains("GC backlog"), "{status}");
    master.kill9();
    master.restart();
    let cells = eventually("the target", LIMIT, || row(&administer(&master, "status"), "sink"));
    assert_eq!(cells[2], "unknown");
}
