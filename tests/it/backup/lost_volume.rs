//! A lost volume is put back from a backup into a running cluster, never over a replica.

use std::fs;

use reqwest::Method;

use crate::{
    backup::commands::{administer, back_up, fails, find, store_cat, succeeds, volume_with},
    copies::{LIMIT, cluster, copies, lose},
    harness::{Role, Server, dulse, eventually, run},
    http::{get, send},
    needles::Needles,
    s3_client::Caller,
};

fn address(server: &Server) -> String {
    server.volume_url().replace("http://", "")
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_whose_files_are_gone_serves_its_objects_again() {
    let mut server = Server::builder().start();
    let root = store_cat(&server, b"the cat's bytes");
    let dir = back_up(&server);
    let restore = format!("volume restore {} --from", volume_with(dir.path(), b"the cat's bytes"));
    fails(&server, &restore, dir.path(), "has a replica");
    fails(&server, "volume restore 99 --from", dir.path(), "has no volume 99");
    let (dat, _) = find(server.dir(), b"the cat's bytes");
    let remove = |server: &mut Server, suffixes: &[&str]| {
        server.kill9();
        suffixes.iter().for_each(|suffix| fs::remove_file(dat.with_extension(suffix)).unwrap());
        server.restart();
    };
    remove(&mut server, &["dat"]);
    fails(&server, &restore, dir.path(), "move them out");
    remove(&mut server, &["idx", "vif", "dulse"]);
    succeeds(&server, &restore, dir.path());
    assert_eq!(root.get("/photos/cat").text(), "the cat's bytes");
    server.kill9();
    server.restart();
    assert_eq!(root.get("/photos/cat").text(), "the cat's bytes");
}

#[test]
fn a_check_fails_for_an_unavailable_volume_that_no_object_references() {
    let mut server = Server::builder().start();
    let root = store_cat(&server, b"the cat's bytes");
    let volume = volume_with(server.dir(), b"the cat's bytes");
    let (dat, _) = find(server.dir(), b"the cat's bytes");
    assert_eq!(root.send(Method::DELETE, "/photos/cat", &[], Vec::new()).status, 204);
    server.kill9();
    for suffix in ["dat", "idx", "vif", "dulse"] {
        fs::remove_file(dat.with_extension(suffix)).unwrap();
    }
    server.restart();
    fails(&server, "s3", "check".as_ref(), &format!("volume {volume} is unavailable"));
}

#[test]
fn a_replica_on_an_unreachable_server_is_given_up_only_on_request() {
    let master = Server::builder().role(Role::Master).start();
    let mut lost = master.volume_server().start();
    let mut files = Needles::default();
    files.put(&master, b"backed up");
    let dir = back_up(&master);
    let _spare = master.volume_server().start();
    let volume = volume_with(dir.path(), b"backed up");
    lose(&master, &mut lost);
    fails(
        &master,
        &format!("volume restore {volume} --from"),
        dir.path(),
        "may hold a newer replica",
    );
    succeeds(&master, &format!("volume restore {volume} --may-lose --from"), dir.path());
    files.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_forgotten_volume_regains_its_replicas_and_a_returning_server_does_not_undo_it() {
    let (master, mut lost) = cluster(2);
    let mut files = Needles::default();
    let stored = files.put(&master, b"backed up");
    let dir = back_up(&master);
    assert_eq!(send(Method::PUT, &stored.url, &[], "lost with its servers".into()).status, 201);
    for server in &mut lost {
        let address = address(server);
        server.kill9();
        eventually("the master notices", LIMIT, || {
            let health = get(&format!("{}/cluster/health", master.master_url())).json();
            health["servers"]
                .as_array()?
                .iter()
                .any(|s| s["url"] == address && s["is_alive"] == false)
                .then_some(())
        });
        administer(&master, &format!("cluster forget {address} --yes"));
    }
    let _spare = master.volume_server().start();
    let volume = volume_with(dir.path(), b"backed up");
    succeeds(&master, &format!("volume restore {volume} --from"), dir.path());
    files.assert_kept(&master);
    lost[0].restart();
    let replicas = eventually("two equal replicas", LIMIT, || {
        let urls = copies(&master, &stored.fid);
        (urls.len() == 2 && urls.iter().all(|url| get(url).body == b"backed up")).then_some(urls)
    });
    eventually("a delete", LIMIT, || {
        (send(Method::DELETE, &replicas[0], &[], Vec::new()).status < 300).then_some(())
    });
    files.note_deleted(&stored.fid);
    files.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_giving_up_an_s3_volume_is_a_finding_until_no_object_lacks_its_data() {
    give_up_an_s3_volume(|server, root| {
        assert_eq!(root.send(Method::DELETE, "/photos/cat", &[], Vec::new()).status, 204);
        administer(server, "s3 check");
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_the_loss_of_an_s3_volume_can_be_accepted() {
    give_up_an_s3_volume(|server, _| fails(server, "s3 check", "--may-lose".as_ref(), "1 errors"));
}

/// Asserts that the loss is a finding until `resolve` has run.
fn give_up_an_s3_volume(resolve: impl Fn(&Server, &Caller)) {
    let mut server = Server::builder().start();
    let root = store_cat(&server, b"the cat's bytes");
    let volume = volume_with(server.dir(), b"the cat's bytes");
    let (dat, _) = find(server.dir(), b"the cat's bytes");
    server.kill9();
    for suffix in ["dat", "idx", "vif", "dulse"] {
        fs::remove_file(dat.with_extension(suffix)).unwrap();
    }
    server.restart();
    let is_reported =
        || get(&format!("{}/cluster/health", server.master_url())).text().contains("S3_DATA_LOST");
    let check = || {
        let words = ["s3", "check", "--master", &server.master_address()];
        run(dulse().args(words)).status.success()
    };
    succeeds(&server, "volume delete --yes", volume.as_ref());
    eventually("the finding", LIMIT, || is_reported().then_some(()));
    assert!(!check());
    assert!(is_reported());
    resolve(&server, &root);
    eventually("its end", LIMIT, || (!is_reported()).then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_s3_volume_is_deleted_only_when_it_is_empty() {
    let server = Server::builder().flag("--s3-gc-grace=1s").start();
    let root = store_cat(&server, b"the cat's bytes");
    let volume = volume_with(server.dir(), b"the cat's bytes");
    fails(&server, "volume delete --yes", volume.as_ref(), "may hold S3 objects");
    assert_eq!(root.get("/photos/cat").text(), "the cat's bytes");
    root.send(Method::DELETE, "/photos/cat", &[], Vec::new());
    crate::s3_garbage::await_deleted(&server, 1);
    eventually("the volume is reported as empty", LIMIT, || {
        let words = ["volume", "delete", &volume, "--yes", "--master", &server.master_address()];
        run(dulse().args(words)).status.success().then_some(())
    });
    let health = get(&format!("{}/cluster/health", server.master_url())).text();
    assert!(!health.contains("S3_DATA_LOST"), "{health}");
}
