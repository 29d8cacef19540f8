//! `dulse status --check` passes during planned work, and fails when an operator must act.

use std::{collections::BTreeSet, fs, iter, thread, time::Duration};

use serde_json::Value;

use super::{LIMIT, await_finding, await_healthy, health};
use crate::{
    backup::commands::{administer, command, succeeds},
    harness::{Role, Server, eventually, run},
    http::{get, raw},
    masters::{Addresses, ready, submit},
    needles::{Needles, body, grow},
};

const REPLICATION: &str = "--default-replication=001";

/// Whether `dulse status --check` passes, and what it prints.
pub(super) fn check(master: &Server) -> (bool, String) {
    let output = run(&mut command(master, "status --check"));
    assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

fn findings(health: &Value) -> &[Value] {
    health["findings"].as_array().unwrap()
}

/// Runs `work`, and asserts meanwhile that no master raises an alarm. Returns the codes of the
/// findings that were shown.
fn calm_during(masters: &[Server], work: impl FnOnce() + Send) -> BTreeSet<String> {
    let mut codes = BTreeSet::new();
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            for master in masters {
                let health = health(master);
                for finding in findings(&health) {
                    assert_eq!(finding["in_progress"], true, "{finding}");
                    codes.insert(finding["code"].as_str().unwrap().to_owned());
                }
            }
            let (passes, text) = check(&masters[0]);
            assert!(passes, "{text}");
            let status = administer(&masters[0], "status");
            assert!(!status.contains("at risk"), "{status}");
        }
    });
    codes
}

#[test]
#[ignore = "scenario"]
fn scenario_adding_balancing_and_draining_raise_no_alarm() {
    let masters = [Server::builder().role(Role::Master).flag(REPLICATION).start()];
    add_balance_and_drain(&masters, || masters[0].volume_server().start());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_adding_balancing_and_draining_raise_no_alarm_on_any_of_three_masters() {
    let addresses = Addresses::choose();
    let masters = ready((0..3).map(|n| addresses.master_with(n, &[REPLICATION])).collect());
    add_balance_and_drain(&masters, || addresses.volume_server());
}

fn add_balance_and_drain(masters: &[Server], start_server: impl Fn() -> Server + Sync) {
    let servers = [start_server(), start_server()];
    let master = &masters[0];
    await_healthy(master);
    grow(master, 6);
    let mut needles = Needles::default();
    (0..12).for_each(|seed| drop(needles.put(master, &body(seed, 100_000))));
    masters.iter().for_each(|master| drop(await_healthy(master)));

    let mut added = None;
    let codes = calm_during(masters, || {
        added = Some(start_server());
        administer(master, "cluster balance");
        let leaving = servers[0].volume_url().replace("http://", "");
        administer(master, &format!("cluster drain {leaving}"));
        await_healthy(master);
    });
    assert!(codes.contains("VOLUME_MOVING"), "{codes:?}");
    assert!(
        codes.iter().all(|code| !code.contains("REPLICA") && code != "VOLUME_STALE"),
        "{codes:?}"
    );
    let events = administer(master, "cluster events");
    assert!(events.contains("moved a replica of") && !events.contains("repair"), "{events}");
    needles.assert_kept(master);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_check_fails_for_a_late_backup_and_for_a_lost_server() {
    let server = Server::builder().start();
    let mut other = server.volume_server().start();
    submit(&server.master_url(), "a file");
    await_healthy(&server);
    assert!(check(&server).0);

    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --name nightly --max-age 1s", dir.path());
    let text = eventually("a late backup", LIMIT, || Some(check(&server)).filter(|it| !it.0)).1;
    assert!(text.starts_with("MIRROR_LATE: the backup nightly"), "{text}");
    assert_eq!(health(&server)["verdict"], "healthy");
    administer(&server, "backup retire nightly");
    assert!(check(&server).0);

    other.kill9();
    await_finding(&server, "SERVER_GONE");
    let (passes, text) = check(&server);
    assert!(!passes && text.contains("SERVER_GONE"), "{text}");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_upload_that_outlasts_its_token_follows_its_primary() {
    const TOKEN_LIFETIME: Duration = Duration::from_secs(14);
    let scratch = tempfile::tempdir().unwrap();
    let key = scratch.path().join("key");
    fs::write(&key, "secret").unwrap();
    let key = format!("--jwt-signing-key-file={}", key.display());
    let first = Server::builder().flag(&key).start();
    let assigned = get(&format!("{}/dir/assign", first.master_url())).json();
    let [fid, token] = ["fid", "auth"].map(|name| assigned[name].as_str().unwrap());
    let second = first.volume_server().flag(&key).start();

    let head = format!(
        "PUT /{fid}?jwt={token} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 4\r\n\r\nsl"
    );
    let rest = iter::once_with(|| {
        let target = second.volume_url().replace("http://", "");
        administer(
            &first,
            &format!("volume move {} --to {target}", fid.split_once(',').unwrap().0),
        );
        thread::sleep(TOKEN_LIFETIME);
        b"ow".to_vec()
    });
    let response = raw(&first.volume_url(), iter::once(head.into()).chain(rest));
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    assert_eq!(get(&format!("{}/{fid}", second.volume_url())).text(), "slow");
}
