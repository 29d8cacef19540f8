//! Repairs between the replicas of a volume, and an operator's decisions about them.

mod displaced;

use std::{
    path::{Path, PathBuf},
    process::Output,
    time::Duration,
};

use reqwest::Method;

use crate::{
    copies::{LIMIT, cluster, copies, lose, wait_until_whole},
    harness::{Role, Server, dulse, eventually, run},
    http::{attempt, get, send},
    needles::{Needles, body, try_assign},
    scrubs::damage,
};

fn ask(master: &Server, args: &[&str]) -> Output {
    run(dulse().args(args).env("DULSE_MASTER", master.master_address()))
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn health(master: &Server) -> String {
    get(&format!("{}/cluster/health", master.master_url())).text()
}

fn volume_file(server: &Server, volume: &str) -> PathBuf {
    server.dir().join(format!("{volume}.dat"))
}

/// The offset of `data` in a file.
fn place_of(file: &Path, data: &[u8]) -> usize {
    let bytes = std::fs::read(file).unwrap();
    bytes.windows(data.len()).position(|window| window == data).unwrap()
}

fn address(server: &Server) -> String {
    server.volume_url().trim_start_matches("http://").to_owned()
}

#[test]
fn a_corrupt_needle_is_repaired_from_the_other_replica() {
    let (master, servers) = cluster(2);
    let mut needles = Needles::default();
    for (n, len) in [5_000, 3 << 20].into_iter().enumerate() {
        let data = body(n as u64, len);
        needles.put(&master, &data);
        damage(&servers[n], &data);
    }
    assert_eq!(ask(&master, &["volume", "scrub"]).status.code(), Some(1), "both are found");
    eventually("both are mended", LIMIT, || {
        (ask(&master, &["volume", "scrub"]).status.code() == Some(0)).then_some(())
    });
    wait_until_whole(&master);
    let data = body(2, 3 << 20);
    let url = format!("{}/{}", servers[0].volume_url(), needles.put(&master, &data).fid);
    let dat = damage(&servers[0], &data);
    assert!(attempt(Method::GET, &url, &[], Vec::new()).unwrap().body == data);
    eventually("that read has it repaired", LIMIT, || {
        std::fs::read(&dat).unwrap().windows(data.len()).any(|bytes| bytes == data).then_some(())
    });
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_that_lost_its_sidecar_repairs_the_one_that_replaces_it() {
    for is_rebuilt_elsewhere in [false, true] {
        let (master, mut servers) = cluster(2);
        let data = body(1, 5_000);
        let fid = Needles::default().put(&master, &data).fid;
        let file = volume_file(&servers[1], fid.split(',').next().unwrap());
        if is_rebuilt_elsewhere {
            servers.push(Server::builder().role(Role::Volume).master_of(&master).start());
        }
        let away = address(&servers[1]);
        assert!(ask(&master, &["cluster", "maintenance", &away, "--for", "1m"]).status.success());
        lose(&master, &mut servers[1]);
        damage(&servers[0], &data);
        std::fs::remove_file(file.with_extension("dulse")).unwrap();
        servers[1].restart();
        let rebuilt = servers.last().unwrap();
        let file = rebuilt.dir().join(file.file_name().unwrap());
        eventually("the new replica has the needle", LIMIT, || {
            // The old file has no sidecar.
            let bytes =
                std::fs::read(file.with_extension("dulse")).and(std::fs::read(&file)).ok()?;
            bytes.windows(data.len()).any(|window| window == data).then_some(())
        });
        wait_until_whole(&master);
        assert_eq!(get(&format!("{}/{fid}", rebuilt.volume_url())).body, data);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_diverged_replicas_are_reported_and_repaired_from_the_chosen_one() {
    let (master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    let mut lost = None;
    let mut other = None;
    // Two needles of one length in one volume.
    while other.is_none() {
        let data = body(100 + needles.len() as u64, 5_000);
        let fid = needles.put(&master, &data).fid;
        let (first, _) = lost.get_or_insert((fid.clone(), data.clone()));
        let is_same_volume = first.split(',').next() == fid.split(',').next();
        other = (is_same_volume && *first != fid).then_some(data);
    }
    let (fid, lost) = lost.unwrap();
    let other = other.unwrap();
    let volume = fid.split(',').next().unwrap();
    assert!(servers[1].terminate().success());
    // One copy has the second needle in the place of the first, as if that had never been written.
    let file = volume_file(&servers[1], volume);
    let mut bytes = std::fs::read(&file).unwrap();
    let to = place_of(&file, &lost);
    let from = place_of(&file, &other);
    // Before the data: cookie, key, length of the body and of the data. Behind the body: sum and time.
    let body = u32::from_be_bytes(bytes[from - 8..from - 4].try_into().unwrap());
    let record = from - 20..from - 4 + (body as usize + 12) / 8 * 8 + 4;
    bytes.copy_within(record, to - 20);
    std::fs::write(&file, bytes).unwrap();
    std::fs::remove_file(file.with_extension("idx")).unwrap();
    servers[1].restart();

    eventually("it is told", LIMIT, || health(&master).contains("VOLUME_DIVERGED").then_some(()));
    let shown = ask(&master, &["volume", "repair", volume]);
    let words = stdout(&shown);
    assert_eq!(shown.status.code(), Some(1), "{words}");
    assert!(words.contains(&format!("missing on {}", address(&servers[1]))), "{words}");
    assert!(words.contains("1 needle differs"), "{words}");
    let good = address(&servers[0]);
    let chosen = ask(&master, &["volume", "repair", volume, "--from", &good]);
    assert_eq!(chosen.status.code(), Some(0), "{chosen:?}");
    eventually("both copies are equal", LIMIT, || {
        let shown = ask(&master, &["volume", "repair", volume]);
        (shown.status.code() == Some(0) && copies(&master, &fid).len() == 2).then_some(())
    });
    wait_until_whole(&master);
    needles.assert_kept(&master);
    let again = ask(&master, &["volume", "repair", volume, "--from", &good]);
    assert_eq!(again.status.code(), Some(1), "there is nothing to repair: {again:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_stale_last_replica_is_used_only_when_the_loss_is_accepted() {
    let (master, mut servers) = cluster(3);
    let mut needles = Needles::default();
    let fid = needles.put(&master, b"the only one").fid;
    let volume = fid.split(',').next().unwrap().to_owned();
    let urls = copies(&master, &fid);
    let holds = |server: &Server| urls.iter().any(|url| url.contains(&address(server)));
    let holders: Vec<usize> = (0..3).filter(|n| holds(&servers[*n])).collect();
    lose(&master, &mut servers[holders[0]]);
    wait_until_whole(&master);
    let now = copies(&master, &fid);
    for server in &mut servers {
        if server.is_started() && now.iter().any(|url| url.contains(&address(server))) {
            server.kill9();
        }
    }
    servers[holders[0]].restart();
    let old = address(&servers[holders[0]]);
    let command = ["volume", "repair", &volume, "--from", &old, "--may-lose"];
    eventually("the older copy is told from the others", LIMIT, || {
        let refused = ask(&master, &command[..5]);
        String::from_utf8(refused.stderr).unwrap().contains("--may-lose").then_some(())
    });
    assert_eq!(ask(&master, &command).status.code(), Some(0));
    eventually("it is read", LIMIT, || {
        let urls = copies(&master, &fid);
        (get(urls.first()?).body == b"the only one").then_some(())
    });
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_of_two_operators_who_name_different_copies_at_once_one_wins() {
    let (master, mut servers) = cluster(3);
    let assigned = try_assign(&master, "replication=002").unwrap();
    let body = b"the only one".to_vec();
    assert_eq!(send(Method::PUT, &assigned.url, &[], body.clone()).status, 201);
    let volume = assigned.fid.split(',').next().unwrap();
    lose(&master, &mut servers[0]);
    for _ in 0..4 {
        eventually("two copies are left", LIMIT, || {
            let urls = copies(&master, &assigned.fid);
            (urls.len() == 2 && urls.iter().all(|url| get(url).body == body)).then_some(())
        });
        std::thread::scope(|operators| {
            for server in &servers[1..] {
                let master = &master;
                let good = address(server);
                operators.spawn(move || {
                    ask(master, &["volume", "repair", volume, "--from", &good, "--may-lose"])
                });
            }
        });
        eventually("one of them is read", LIMIT, || {
            let urls = copies(&master, &assigned.fid);
            (get(urls.first()?).body == body).then_some(())
        });
    }
}

#[test]
fn a_collection_that_had_one_copy_gets_a_second_one() {
    let master = Server::builder().role(Role::Master).flag("--repair-delay=1s").start();
    let volume = || Server::builder().role(Role::Volume).master_of(&master).start();
    let mut servers = vec![volume()];
    let mut needles = Needles::default();
    (0..20).for_each(|n| drop(needles.put(&master, format!("needle {n}").as_bytes())));
    let command = ["collection", "replication", "", "001"];
    let refused = ask(&master, &command);
    assert_eq!(refused.status.code(), Some(1));
    let words = String::from_utf8(refused.stderr).unwrap();
    assert!(words.contains("2 volume servers"), "{words}");
    servers.push(volume());
    let done = ask(&master, &command);
    assert_eq!(done.status.code(), Some(0), "{done:?}");
    wait_until_whole(&master);
    let fid = needles.put(&master, b"a new one").fid;
    assert_eq!(copies(&master, &fid).len(), 2, "without being asked for");
    lose(&master, &mut servers[0]);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_the_replicas_of_a_server_in_maintenance_are_not_replaced() {
    let (master, mut servers) = cluster(3);
    let mut needles = Needles::default();
    (0..40).for_each(|n| drop(needles.put(&master, format!("needle {n}").as_bytes())));
    let away = address(&servers[0]);
    let told = ask(&master, &["cluster", "maintenance", &away, "--for", "1m"]);
    assert_eq!(told.status.code(), Some(0), "{told:?}");
    let shown = stdout(&ask(&master, &["status"]));
    assert!(shown.contains("alive, in maintenance"), "{shown}");
    lose(&master, &mut servers[0]);
    // Without that word they are made after a second.
    std::thread::sleep(Duration::from_secs(4));
    assert!(health(&master).contains("VOLUME_UNDER_REPLICATED"), "{}", health(&master));
    needles.assert_kept(&master);
    assert!(ask(&master, &["cluster", "maintenance", &away, "--for", "0s"]).status.success());
    wait_until_whole(&master);
    needles.assert_kept(&master);
}
