//! `dulse volume scrub` against a running server whose files are corrupted on disk.

use std::{
    collections::HashSet, os::unix::fs::FileExt, path::PathBuf, process::Output, time::Duration,
};

use reqwest::Method;
use serde_json::Value;

use crate::{
    backup::commands::{assert_failure, command},
    copies::{LIMIT, cluster, lose},
    harness::{Server, dulse, eventually, run},
    health::{await_finding, await_healthy, health},
    http::{attempt, get, send},
    needles::{Needles, body, grow, try_assign},
    s3_client::Caller,
};

fn scrub(server: &Server, args: &[&str]) -> Output {
    let mut command = dulse();
    command.args(["volume", "scrub"]).args(args);
    // A server's environment variables must not interfere with the command.
    command.env("DULSE_MASTER", server.master_address()).env("DULSE_DIR", server.dir());
    run(&mut command)
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

/// Flips a bit in the middle of a needle's data.
pub(crate) fn damage(server: &Server, data: &[u8]) -> PathBuf {
    let entries = std::fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    for path in entries.filter(|path| path.extension().is_some_and(|has| has == "dat")) {
        let bytes = std::fs::read(&path).unwrap();
        let found = bytes.windows(data.len()).position(|window| window == data);
        if let Some(at) = found {
            let at = at + data.len() / 2;
            let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
            file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
            file.sync_all().unwrap();
            return path;
        }
    }
    panic!("the needle is in no volume file")
}

fn volume_files(server: &Server) -> usize {
    let entries = std::fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension().is_some_and(|has| has == "dat")).count()
}

fn volume_of(fid: &str) -> &str {
    fid.split(',').next().unwrap()
}

fn status_of(server: &Server, volume: &str) -> Value {
    let status = get(&format!("{}/status", server.volume_url())).json();
    let volumes = status["Volumes"].as_array().unwrap();
    let id: u32 = volume.parse().unwrap();
    volumes.iter().find(|found| found["Id"] == id).unwrap().clone()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_flipped_byte_is_found_named_and_kept_from_readers() {
    let server = Server::builder().start();
    grow(&server, 4);
    let mut others = Needles::default();
    let mut one = Needles::default();
    for seed in 0..20 {
        others.put(&server, &body(seed, 3000));
    }
    let sound = scrub(&server, &[]);
    assert_eq!(sound.status.code(), Some(0), "{sound:?}");
    assert!(stdout(&sound).contains("no errors"), "{sound:?}");

    let data = body(100, 5000);
    let bad = one.put(&server, &data);
    damage(&server, &data);
    let volume = volume_of(&bad.fid);
    let found = scrub(&server, &["--volume", volume]);
    assert_eq!(found.status.code(), Some(1), "{found:?}");
    let lines = stdout(&found);
    assert!(lines.contains(&bad.fid) && lines.contains("checksum"), "{lines}");
    assert!(lines.contains("1 volume,") && lines.contains("1 corrupt record"), "{lines}");
    let json: Value = serde_json::from_slice(&scrub(&server, &["--json"]).stdout).unwrap();
    assert_eq!(json["sound"], false);
    let volumes = json["servers"][0]["volumes"].as_array().unwrap();
    let findings: Vec<&Value> =
        volumes.iter().flat_map(|volume| volume["findings"].as_array().unwrap()).collect();
    assert_eq!((findings.len(), findings[0]["fid"].as_str()), (1, Some(bad.fid.as_str())));

    get(&bad.url).error(500, "corrupt");
    others.assert_kept(&server);
    let status = status_of(&server, volume);
    assert_eq!((&status["ScrubFindingCount"], &status["ReadOnly"]), (&1.into(), &false.into()));
    assert_eq!(status["State"], "corrupt");
    let page = get(&format!("{}/", server.volume_url())).text();
    assert!(page.contains("corrupt</b>") && page.contains("1 corrupt"), "{page}");
    let metrics = get(&format!("{}/metrics", server.volume_url())).text();
    assert!(metrics.contains("dulse_scrub_corrupt_total 2"), "found twice: {metrics}");
    let id: u32 = volume.parse().unwrap();
    eventually("the volume gets no new needles", Duration::from_secs(10), || {
        let view = get(&format!("{}/ui/status.json", server.master_url())).json();
        let volumes = view["volumes"].as_array().unwrap().clone();
        let found = volumes.iter().find(|found| found["id"] == id)?;
        (found["state"] == "corrupt").then_some(())
    });
    // The volumes take turns: until each of the others had its own.
    let others_count = volume_files(&server) - 1;
    let mut met = HashSet::new();
    eventually("every other volume gets some", Duration::from_secs(20), || {
        let fid = crate::needles::assign(&server).fid;
        assert_ne!(volume_of(&fid), volume);
        met.insert(volume_of(&fid).to_owned());
        (met.len() == others_count).then_some(())
    });

    // Written again under its fid it is whole again.
    let answer = send(Method::PUT, &bad.url, &[], data);
    assert_eq!(answer.status, 201, "{}", answer.text());
    one.assert_kept(&server);
    assert_eq!(status_of(&server, volume)["State"], "writable");
}

#[test]
fn a_needle_without_an_intact_replica_is_corrupt_through_every_server() {
    let gateway = Server::builder().flag("--max-volumes=1").start();
    // Another collection takes this server's only slot, so that it forwards every read.
    assert!(try_assign(&gateway, "collection=other").is_ok());
    let holder = gateway.volume_server().start();
    let [file, object] = [1, 2].map(|seed| body(seed, 50_000));
    let fid = Needles::default().put(&gateway, &file).fid;
    let s3 = Caller::of(&gateway);
    s3.put("/bucket", Vec::new());
    s3.put("/bucket/key", object.clone());
    damage(&holder, &file);
    damage(&holder, &object);

    let url = format!("{}/{fid}", gateway.volume_url());
    get(&url).error(500, "corrupt");
    assert_eq!(send(Method::HEAD, &url, &[], Vec::new()).status, 500);
    let response = s3.get("/bucket/key");
    assert_eq!(response.status, 500, "{}", response.text());
    assert!(response.text().contains("corrupt"), "{}", response.text());
}

#[test]
fn what_a_scrub_found_is_known_after_a_restart() {
    let mut server = Server::builder().start();
    let mut needles = Needles::default();
    let data = body(1, 5000);
    let bad = needles.put(&server, &data);
    let volume = volume_of(&bad.fid).to_owned();
    // At rest, so that the start believes the index and looks at no record.
    assert!(server.terminate().success());
    server.restart();
    damage(&server, &data);
    assert_eq!(scrub(&server, &[]).status.code(), Some(1));
    assert!(server.terminate().success());
    server.restart();
    eventually("the needle is looked at again", Duration::from_secs(10), || {
        let status = status_of(&server, &volume);
        let is_known = status["LastScrubAtSecond"] != 0 && status["ScrubFindingCount"] == 1;
        (is_known && status["State"] == "corrupt").then_some(())
    });
    get(&bad.url).error(500, "corrupt");
}

#[test]
#[ignore = "scenario"]
fn scenario_corruption_that_a_read_finds_in_the_only_replica_is_reported_until_the_file_is_replaced()
 {
    for bytes in [5_000, 2 << 20] {
        let mut server = Server::builder().start();
        let data = body(1, bytes);
        let bad = Needles::default().put(&server, &data);
        damage(&server, &data[..1_000]);
        assert!(!attempt(Method::GET, &bad.url, &[], vec![]).is_ok_and(|it| it.status == 200));
        await_finding(&server, "VOLUME_CORRUPT");
        assert!(server.terminate().success());
        server.restart();
        await_finding(&server, "VOLUME_CORRUPT");
        eventually("the upload", LIMIT, || {
            (send(Method::PUT, &bad.url, &[], data.clone()).status == 201).then_some(())
        });
        await_healthy(&server);
    }
}

#[test]
fn a_scrub_or_vacuum_of_one_volume_names_the_replica_that_it_skipped() {
    let (master, mut servers) = cluster(2);
    let needle = Needles::default().put(&master, b"two replicas");
    let volume = volume_of(&needle.fid);
    let absent = servers[1].volume_url().replace("http://", "");
    assert!(scrub(&master, &["--volume", volume]).status.success());
    let assert_named = |job| {
        let output = run(&mut command(&master, &format!("volume {job} --volume {volume}")));
        assert_failure(output, &format!("volume {volume} was skipped on {absent}"));
    };
    lose(&master, &mut servers[1]);
    assert_named("scrub");
    eventually("the failover", LIMIT, || {
        let detail = get(&format!("{}/cluster/volumes/{volume}", master.master_url())).json();
        (detail["servers"].as_array()?.len() == 1).then_some(())
    });
    assert_named("scrub");
    assert_named("vacuum");
}

#[test]
fn a_scrub_of_all_volumes_names_one_whose_file_a_running_server_has_lost() {
    let mut server = Server::builder().start();
    let data = body(1, 5_000);
    Needles::default().put(&server, &data);
    assert!(server.terminate().success());
    std::fs::remove_file(damage(&server, &data)).unwrap();
    server.restart();
    eventually("a finding", LIMIT, || (health(&server)["verdict"] == "unavailable").then_some(()));
    assert_failure(scrub(&server, &[]), "replicas were skipped");
}

#[test]
fn wrong_usage_and_missing_volumes_are_told_apart() {
    let server = Server::builder().start();
    for (args, code, part) in [
        (&["--volume", "x"][..], 2, "--volume"),
        (&["--dir", "y"], 2, "--dir"),
        (&["--volume", "4000000000"], 1, "4000000000"),
    ] {
        let output = scrub(&server, args);
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {words}");
        assert!(words.contains(part), "{args:?}: {words}");
    }
    let both = run(dulse().args(["volume", "--port", "0", "scrub"]));
    assert_eq!(both.status.code(), Some(2), "{both:?}");
    for (flag, part) in
        [("--scrub-rate=0", "--scrub-interval"), ("--scrub-interval=3", "invalid duration")]
    {
        let output = run(dulse().args(["volume", flag]));
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{words}");
        assert!(words.contains(part), "{words}");
    }
}

#[test]
fn a_configuration_file_holds_the_settings_of_the_command_that_is_run() {
    let server = Server::builder().start();
    let scratch = tempfile::tempdir().unwrap();
    let file = scratch.path().join("dulse.toml");
    std::fs::write(&file, format!("master = \"{}\"\n", server.master_address())).unwrap();
    let mut command = dulse();
    let output = run(command.args(["volume", "scrub", "--config"]).arg(&file));
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    std::fs::write(&file, "prot = 1\n").unwrap();
    let output = run(dulse().args(["volume", "scrub", "--config"]).arg(&file));
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{words}");
    assert!(words.contains("dulse volume scrub"), "{words}");
}
