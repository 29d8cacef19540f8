//! `dulse cluster recover --survivor`: one master continues a cluster whose quorum is lost.

use std::{fs, path::Path};

use reqwest::Method;

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{attempt, get},
    masters::{Addresses, id_of, ready, try_submit},
    s3_client::s3,
    several_disks::{Disks, LIMIT, Stored, admin, await_whole},
};

/// Runs the recovery. Returns whether it succeeded, and its output.
fn recover(dir: &Path, flags: &[&str]) -> (bool, String) {
    let output = run(dulse().args(["cluster", "recover", "--survivor"]).arg(dir).args(flags));
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// The volume servers that the recovery of the master at `url` waits for, once there are `count` of them.
fn awaited(url: &str, count: usize) -> Vec<String> {
    eventually("the recovery names the servers that it waits for", LIMIT, || {
        let health = attempt(Method::GET, &format!("{url}/cluster/health"), &[], Vec::new());
        let text = health.ok()?.text();
        let names = text.split_once("waits for the volume servers ")?.1.split_once(": start")?.0;
        let names: Vec<String> = names.split(", ").map(str::to_owned).collect();
        (names.len() == count).then_some(names)
    })
}

fn upload(url: &str, body: &str) -> String {
    eventually("an upload", LIMIT, || try_submit(url, body).ok())
}

#[test]
fn masters_cannot_be_named_beside_the_survivor() {
    let dir = tempfile::tempdir().unwrap();
    let (has_succeeded, text) = recover(dir.path(), &["--master", "127.0.0.1:1"]);
    assert!(!has_succeeded && text.contains("--survivor takes no --master"), "{text}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_machine_that_lost_two_masters_disks_continues_with_the_catalog_of_the_third() {
    let disks = Disks::choose();
    let builder = || disks.server(&[1, 2, 3, 4]).flag("--default-replication=002");
    let mut server = builder().start();
    await_whole(&server, 4);
    let mut stored = Stored::on(&server);
    let tags = "<Tagging><TagSet><Tag><Key>only</Key><Value>in the catalog</Value></Tag></TagSet></Tagging>";
    stored.s3.send(Method::PUT, "/bucket?tagging", &[], tags.into());
    // The survivor may otherwise lack the last commits.
    eventually("every master has the whole log", LIMIT, || {
        let health = crate::several_disks::health(&server);
        health["masters"].as_array()?.iter().all(|it| it["entries_behind"] == 0).then_some(())
    });
    let url = server.master_url();
    let masters = disks.own_master_address(3);
    server.kill9();
    for disk in [1, 2] {
        disks.unmount(disk);
        disks.replace(disk);
    }

    let (is_success, refusal) = recover(&disks.dir(3), &[]);
    assert!(!is_success && refusal.contains("--yes"), "{refusal}");
    let (is_success, report) = recover(&disks.dir(3), &["--yes"]);
    assert!(is_success, "{report}");
    let mut server = builder().spawn();
    for lost in awaited(&url, 2) {
        let forget = || {
            let mut command = dulse();
            command.args(["cluster", "forget", &lost, "--master", &masters]);
            command
        };
        assert!(!run(&mut forget()).status.success());
        assert!(run(forget().arg("--yes")).status.success());
    }
    server.await_ready();
    stored.assert_kept(&server);
    assert!(stored.s3.get("/bucket?tagging").text().contains("in the catalog"));
    stored.add(&server);
    eventually("a rebuild", LIMIT, || s3(&server, &["rebuild", "--replace"]).0.then_some(()));
    await_whole(&server, 4);
    stored.assert_kept(&server);
    assert!(admin(&server, &["status"]).status.success());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_lagging_survivor_finds_newer_volumes_and_the_masters_that_it_replaced_stop() {
    let addresses = Addresses::choose();
    let mut masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let mut volume = addresses.volume_server();
    let mut fids = vec![upload(&addresses.url(0), "file")];
    eventually("the survivor knows the volume", LIMIT, || {
        let lookup = format!("{}/dir/lookup?volumeId={}", addresses.url(2), fids[0]);
        (get(&lookup).status == 200).then_some(())
    });
    masters[2].terminate();
    let (is_success, refusal) = recover(masters[2].dir(), &["--yes"]);
    assert!(!is_success && refusal.contains("is running"), "{refusal}");
    // The survivor misses a new epoch of the first volume, and a second volume.
    volume.kill9();
    volume.restart();
    fids.push(upload(&addresses.url(0), "file"));
    fids.push(eventually("an upload to a new collection", LIMIT, || {
        let submit = format!("{}/submit?collection=later", addresses.url(0));
        let answer =
            attempt(Method::POST, &submit, &[("content-type", "text/plain")], "file".into());
        Some(answer.ok()?.json()["fid"].as_str()?.to_owned())
    }));
    masters[0].kill9();
    masters[1].kill9();
    volume.terminate();

    assert!(recover(masters[2].dir(), &["--yes"]).0);
    masters[2].spawn();
    awaited(&addresses.url(2), 1);
    assert!(try_submit(&addresses.url(2), "file").unwrap_err().contains("recovery"));
    volume.restart();
    let new = upload(&addresses.url(2), "file");
    assert!(fids.iter().all(|fid| id_of(fid) != id_of(&new)));
    fids.push(new);
    assert_readable(&volume, &fids);

    // The volume server alone tells them, also after its restart.
    masters[2].kill9();
    volume.kill9();
    volume.spawn();
    for replaced in &mut masters[..2] {
        replaced.spawn();
        assert!(!replaced.wait_for_exit().success());
        assert!(replaced.stderr().contains("recovered without this master"));
        fs::remove_dir_all(replaced.dir()).unwrap();
    }
    masters.iter_mut().for_each(|master| master.spawn());
    masters.iter_mut().for_each(|master| master.await_ready());
    await_healthy(&addresses);

    // A recovery without any survivor stays on the timeline.
    for master in &mut masters {
        master.kill9();
        fs::remove_dir_all(master.dir()).unwrap();
    }
    masters.iter_mut().for_each(|master| master.spawn());
    volume.await_ready();
    eventually("a recovery from the volume server", LIMIT, || {
        let from = ["cluster", "recover", "--from", &volume.volume_address()];
        run(dulse().args(from).env("DULSE_MASTER", &addresses.peers)).status.success().then_some(())
    });
    await_healthy(&addresses);
    assert_readable(&volume, &fids);
}

fn await_healthy(addresses: &Addresses) {
    let wait = ["cluster", "wait", "--healthy", "--servers=1", "--timeout=2s"];
    eventually("health", LIMIT, || {
        run(dulse().args(wait).env("DULSE_MASTER", &addresses.peers)).status.success().then_some(())
    });
}

fn assert_readable(volume: &Server, fids: &[String]) {
    for fid in fids {
        let read =
            || Some(get(&format!("{}/{fid}", volume.volume_url()))).filter(|it| it.status < 500);
        assert_eq!(eventually("a read", LIMIT, read).text(), "file", "{fid}");
    }
}
