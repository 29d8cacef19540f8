//! A replica that lacks acknowledged writes serves nothing, and replaces no other, until an operator says so.

use std::{fs, path::Path};

use dulse_shared::{net::routes, wire::FeatureLevel};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::json;

use super::{
    LIMIT, await_finding,
    machines::{
        Machines, VOLUME_FILES, copy_volume, remove_volume, roll_back, sentence, volume_of,
    },
};
use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{attempt, get, send},
    live_dir::copy_dir,
    masters::try_submit,
    needles::Needles,
    strace::{can_trace, with_slow_renames},
};

type Files = Vec<(String, String)>;

/// The command with this flag that a finding's sentence quotes.
fn quoted<'a>(sentence: &'a str, flag: &str) -> &'a str {
    sentence.split('`').find(|part| part.contains(flag)).unwrap()
}

/// Asserts that the master and place 1 both respond with 503 for the file.
#[track_caller]
fn assert_unavailable(machines: &Machines, (fid, _): &(String, String)) {
    for base in [machines.url(0), format!("http://{}", machines.volume(1))] {
        assert_eq!(get(&format!("{base}/{fid}")).status, 503, "{base}");
    }
}

/// A master and two servers with one replicated volume. Place 3 has a backup of the first server, with these files.
fn backed_up_pair(machines: &Machines, repair_rate: &str) -> ([Server; 3], Files) {
    let master = machines.only_master().flag("--default-replication=001");
    let master = master.flag("--repair-delay=1s").start();
    let start =
        |n| machines.volume_server(n, n).flag(format!("--repair-rate={repair_rate}")).start();
    let [first, second] = [1, 2].map(start);
    let files = machines.upload(0, 2);
    copy_dir(&machines.dir(1), &machines.dir(3));
    ([master, first, second], files)
}

/// Uploads until the volume of `known` has one more file.
pub(super) fn upload_beside(machines: &Machines, known: &(String, String)) -> (String, String) {
    eventually("an upload to that volume", LIMIT, || {
        machines.upload(0, 1).pop().filter(|file| volume_of(file) == volume_of(known))
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_the_first_batch_of_an_interrupted_repair_is_offered_once_both_replicas_are_lost() {
    let machines = Machines::new();
    let ([_master, mut source, mut partner], mut files) = backed_up_pair(&machines, "1kB");
    // A batch ends with its epoch. After one of this size, the next waits for minutes.
    files[0].1 = "large ".repeat(70_000);
    let url = format!("http://{}/{}", machines.volume(1), files[0].0);
    assert_eq!(send(Method::PUT, &url, &[], files[0].1.clone().into_bytes()).status, 201);
    assert!(source.terminate().success());
    source.restart();
    machines.await_healthy(2);
    upload_beside(&machines, &files[0]);
    partner.kill9();
    let _target = machines.volume_server(4, 4).start();
    eventually("the first batch arrives", LIMIT, || {
        machines.places_of(&files[0]).contains(&4).then_some(())
    });
    source.kill9();
    remove_volume(volume_of(&files[0]), &machines.dir(1));
    source.spawn();

    machines.accept_copy("REPLICA_UNASSIGNED", 4);
    machines.await_readable(&files[..1]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_waits_for_its_current_replica_if_that_stops_during_the_repair_of_a_restored_one()
 {
    let machines = Machines::new();
    let ([_master, mut restored, mut current], mut files) = backed_up_pair(&machines, "1MB");
    for letter in ["a", "b", "c", "d", "e", "f"] {
        let body = letter.repeat(700_000);
        files.push((try_submit(&machines.url(0), &body).unwrap(), body));
    }
    files.push(upload_beside(&machines, &files[0]));
    // The open epoch after a restart records the mark.
    assert!(restored.terminate().success());
    restored.restart();
    machines.await_healthy(2);
    restored.kill9();
    roll_back(&machines.dir(1), &machines.dir(3));
    restored.restart();
    current.kill9();

    machines.await_finding(0, "VOLUME_STALE", &format!("bring back {}", machines.volume(2)));
    assert_unavailable(&machines, files.last().unwrap());
    current.restart();
    machines.await_healthy(2);
    machines.await_readable(&files);
    assert_eq!(machines.places_of(files.last().unwrap()), [1, 2].into());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_stale_replica_forwards_reads_to_a_member_that_it_does_not_know() {
    let machines = Machines::new();
    let master = machines.only_master().flag("--default-replication=001");
    let _master = master.flag("--repair-delay=1s").start();
    let [mut stale, mut partner] = [1, 2].map(|n| machines.volume_server(n, n).start());
    let files = machines.upload(0, 1);
    stale.kill9();
    let _successor = machines.volume_server(3, 3).start();
    let later = upload_beside(&machines, &files[0]);
    partner.kill9();
    let _next_successor = machines.volume_server(4, 4).start();
    upload_beside(&machines, &files[0]);

    stale.spawn();
    let url = format!("http://{}/{}", machines.volume(1), later.0);
    eventually("the stale replica is removed", LIMIT, || {
        let read = attempt(Method::GET, &url, &[], Vec::new()).ok()?;
        assert!(!read.text().contains("lacks acknowledged writes"), "{}", read.text());
        (read.text() == later.1 && !machines.places_of(&files[0]).contains(&1)).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_that_returns_after_a_reset_is_set_aside_and_either_history_can_be_chosen() {
    let machines = Machines::new();
    let ([_master, mut restored, mut current], kept) = backed_up_pair(&machines, "100MB");
    let later = upload_beside(&machines, &kept[0]);
    // Histories must survive the compaction of their records.
    let (garbage, _) = upload_beside(&machines, &kept[0]);
    let url = format!("http://{}/{garbage}", machines.volume(1));
    assert_eq!(send(Method::DELETE, &url, &[], Vec::new()).status, 202);
    assert!(restored.terminate().success());
    restored.restart();
    machines.await_healthy(2);
    machines.succeed(&["volume", "vacuum", "--garbage-threshold=0"]);
    [&mut restored, &mut current].into_iter().for_each(|server| server.kill9());
    roll_back(&machines.dir(1), &machines.dir(3));
    restored.restart();
    machines.accept_copy("VOLUME_STALE", 1);
    machines.await_readable(&kept);

    current.restart();
    let subject = format!("volume {} ", volume_of(&later));
    let finding = machines.await_finding(0, "REPLICA_SET_ASIDE", &subject);
    let diverged = upload_beside(&machines, &kept[0]);
    let entry =
        sentence(&finding).split("set aside in ").nth(1).unwrap().split(',').next().unwrap();
    assert!(run(dulse().args(["check", entry])).status.success());
    current.kill9();
    fs::write(
        Path::new(entry).join("contents.json"),
        include_str!("../../fixtures/set-aside-1.json"),
    )
    .unwrap();
    current.restart();
    let finding =
        machines.await_finding(0, "REPLICA_SET_ASIDE", "(41 files, last written Wed, 30 Dec 2026");
    machines.confirm(quoted(sentence(&finding), "--from"), "--may-lose");
    machines.await_readable(&[later]);
    assert!(!Path::new(entry).exists());

    for n in [1, 2] {
        let replica = format!("{} --discard {}/", volume_of(&diverged), machines.volume(n));
        let finding = machines.await_finding(0, "REPLICA_SET_ASIDE", &replica);
        machines.confirm(quoted(sentence(&finding), "--discard"), "--may-lose");
        assert!(fs::read_dir(machines.dir(n).join("trash")).unwrap().count() >= VOLUME_FILES.len());
    }
    machines.await_readable(&kept);
}

#[test]
fn a_server_that_is_reverted_with_its_memory_denies_no_file() {
    let master = Server::builder().role(Role::Master).start();
    let server = master.volume_server().start();
    let stored = Needles::default().put(&master, b"before the snapshot");
    let me = crate::http::get_as_peer(&format!(
        "http://{}/admin/identity",
        server.volume_cluster_address()
    ))
    .json();

    // The stopped process is the snapshot, and this is what its run went on to report.
    server.signal(Signal::STOP);
    let url = server.volume_url().replace("http://", "");
    let future = json!({
        "report": {
            "server": me["server"], "incarnation": me["incarnation"], "cluster": null, "version": "",
            "url": url, "public_url": url, "cluster_url": server.volume_cluster_address(),
            "data_center": "", "rack": "", "seq": 1_000_000, "since": 0, "dirs": [], "volumes": [],
            "gone": [], "foreign": [], "max_key": 0, "stopping": false,
        },
        "facts": {"commits": [{"volume": 1, "epoch": 1, "position": [1, 5, me["incarnation"]]}]},
    });
    let route = format!("http://{}{}", master.master_cluster_address(), routes::HEARTBEAT);
    let level = FeatureLevel::HIGHEST.to_string();
    let headers = [("content-type", "application/json"), ("dulse-feature-level", &level)];
    assert!(
        send(Method::POST, &route, &headers, future.to_string().into()).json()["Ok"].is_object()
    );
    server.signal(Signal::CONT);

    await_finding(&master, "VOLUME_STALE");
    get(&stored.url).error(503, "volume_unavailable");
    send(Method::PUT, &stored.url, &[], "again".into()).error(503, "volume_unavailable");
}

#[test]
#[ignore = "scenario"]
fn scenario_older_files_of_a_single_replica_serve_only_once_their_loss_is_accepted() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let kept = machines.upload(0, 1);
    let volume = volume_of(&kept[0]);
    let [dir, older, newer] = [1, 2, 3].map(|n| machines.dir(n));
    copy_volume(volume, &VOLUME_FILES, &dir, &older);
    let later = [(); 4].map(|()| upload_beside(&machines, &kept[0]));
    assert!(server.terminate().success());
    copy_volume(volume, &VOLUME_FILES, &dir, &newer);

    // A start on a damaged volume does not make its older files pass.
    let dat = fs::File::options().write(true).open(dir.join(format!("{volume}.dat"))).unwrap();
    dat.set_len(dat.metadata().unwrap().len() / 2).unwrap();
    server.restart();
    machines.await_finding(0, "VOLUME_DAMAGED", volume);

    let mut start_on = |files: &Path, suffixes: &[&str]| {
        assert!(server.terminate().success());
        copy_volume(volume, suffixes, files, &dir);
        server.restart();
    };
    start_on(&older, &VOLUME_FILES);
    machines.await_finding(0, "VOLUME_STALE", "older than");
    assert_unavailable(&machines, &later[0]);
    start_on(&older, &VOLUME_FILES[..3]);
    machines.await_finding(0, "VOLUME_STALE", "no .dulse file");
    assert_unavailable(&machines, &later[0]);
    start_on(&newer, &VOLUME_FILES);
    machines.await_readable(&later);

    start_on(&older, &VOLUME_FILES);
    machines.accept_copy("VOLUME_STALE", 1);
    machines.await_readable(&kept);
    // The files that were given up are longer, but lack what was written since.
    upload_beside(&machines, &kept[0]);
    start_on(&newer, &VOLUME_FILES);
    machines.await_finding(0, "VOLUME_STALE", "older than");
}

#[test]
fn an_older_volume_file_of_the_same_length_is_a_finding_before_any_read() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let kept = machines.upload(0, 1);
    let dat = machines.dir(1).join(format!("{}.dat", volume_of(&kept[0])));
    let mut older = fs::read(&dat).unwrap();
    upload_beside(&machines, &kept[0]);
    assert!(server.terminate().success());
    older.resize(fs::read(&dat).unwrap().len(), 0);
    fs::write(&dat, older).unwrap();
    server.restart();
    machines.await_finding(0, "VOLUME_CORRUPT", volume_of(&kept[0]));
    machines.await_readable(&kept);
}

#[test]
fn a_rollback_to_shortly_before_a_crash_is_found() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let kept = machines.upload(0, 1);
    copy_dir(&machines.dir(1), &machines.dir(2));
    let later = upload_beside(&machines, &kept[0]);
    eventually("a heartbeat", LIMIT, || {
        get(&format!("{}/vol/status", machines.url(0)))
            .text()
            .contains("\"FileCount\":2")
            .then_some(())
    });
    server.kill9();
    roll_back(&machines.dir(1), &machines.dir(2));
    server.restart();
    machines.await_finding(0, "VOLUME_STALE", "older than");
    assert_unavailable(&machines, &later);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_backup_replaces_a_stale_replica_only_after_that_is_discarded() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 1);
    copy_dir(&machines.dir(1), &machines.dir(2));
    files.push(upload_beside(&machines, &files[0]));
    let volume = volume_of(&files[0]);
    let backup = machines.dir(4).display().to_string();
    machines.succeed(&["backup", "create", &backup]);
    upload_beside(&machines, &files[0]);
    assert!(server.terminate().success());
    copy_volume(volume, &VOLUME_FILES, &machines.dir(1), &machines.dir(3));
    roll_back(&machines.dir(1), &machines.dir(2));
    server.restart();
    machines.await_finding(0, "VOLUME_STALE", volume);

    let restore = ["volume", "restore", volume, "--from", &backup];
    let (has_restored, refusal) = machines.command(&restore);
    assert!(!has_restored, "{refusal}");
    machines.succeed(&[&restore[..], &["--may-lose"]].concat());
    machines.await_readable(&files);
    let finding = machines.await_finding(0, "REPLICA_SET_ASIDE", volume);
    machines.confirm(quoted(sentence(&finding), "--discard"), "--may-lose");
    machines.await_healthy(1);

    // The files that the backup replaced have one more.
    let _found = machines.volume_server(3, 3).start();
    machines.await_finding(0, "REPLICA_SET_ASIDE", "(3 files");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restore_waits_while_a_slow_disk_sets_the_stale_replica_aside() {
    if !can_trace() {
        return;
    }
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 1);
    copy_dir(&machines.dir(1), &machines.dir(2));
    files.push(upload_beside(&machines, &files[0]));
    let volume = volume_of(&files[0]);
    let backup = machines.dir(4).display().to_string();
    machines.succeed(&["backup", "create", &backup]);
    assert!(server.terminate().success());
    roll_back(&machines.dir(1), &machines.dir(2));
    let data_file = machines.dir(1).join(format!("{volume}.dat"));
    let _slow = with_slow_renames(machines.volume_server(1, 1), &data_file).start();
    machines.await_finding(0, "VOLUME_STALE", volume);

    machines.succeed(&["volume", "restore", volume, "--from", &backup, "--may-lose"]);
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_recovery_from_an_older_replica_keeps_the_newer_one() {
    let machines = Machines::new();
    let (mut servers, files) = backed_up_pair(&machines, "100MB");
    upload_beside(&machines, &files[0]);
    servers.iter_mut().for_each(|server| server.kill9());
    let [master, older, newer] = &mut servers;
    fs::remove_dir_all(master.dir()).unwrap();
    roll_back(&machines.dir(1), &machines.dir(3));
    master.restart();
    older.spawn();
    machines.await_finding(0, "MASTERS_LOST", "recover");
    machines.command(&["cluster", "recover", "--from", &machines.volume_with_cluster_port(1)]);
    machines.await_readable(&files);
    newer.restart();
    machines.await_finding(0, "REPLICA_SET_ASIDE", &machines.volume(2));
}
