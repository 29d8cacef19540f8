//! A disk that is slow, but makes progress, stays in service.

use std::{
    fs,
    path::Path,
    process::{Child, Command},
    thread,
    time::Duration,
};

use reqwest::Method;

use crate::{
    deaths::uploads::{grow, submit_and_read},
    harness::{Role, Server, eventually},
    health::{await_finding, await_healthy, health},
    http::{get, send},
    masters::{Addresses, ready, submit},
    needles::{Needles, body},
    several_disks::{LIMIT, admin},
    strace::can_trace,
};

/// Delays every sync of a server until it is dropped.
struct SlowSyncs(Child);

impl SlowSyncs {
    fn of(server: &Server, delay_secs: u32, trace: &Path) -> Self {
        let mut strace = Command::new("strace");
        strace.args(["-fqq", "-e", "trace=fsync,fdatasync"]);
        strace.args(["-e", &format!("inject=fsync,fdatasync:delay_exit={delay_secs}s")]);
        strace.args(["-p", &server.pid().to_string(), "-o"]).arg(trace);
        let slow = Self(strace.spawn().unwrap());
        eventually("a sync is delayed", LIMIT, || {
            fs::read_to_string(trace).ok()?.contains("DELAYED").then_some(())
        });
        slow
    }
}

impl Drop for SlowSyncs {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn file_count(server: &Server) -> u64 {
    let status = get(&format!("{}/status", server.volume_url())).json();
    let volumes = status["Volumes"].as_array().unwrap();
    volumes.iter().map(|volume| volume["FileCount"].as_u64().unwrap()).sum()
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_leader_whose_syncs_take_two_seconds_fails_no_upload_and_is_not_called_stalled() {
    if !can_trace() {
        return;
    }
    let addresses = Addresses::choose();
    let servers = ready((0..3).map(|n| addresses.both(n, &[])).collect());
    await_healthy(&servers[0]);
    let leader = addresses.leader(&[0, 1, 2]);
    let slow = &servers[leader];
    let witness = &servers[(leader + 1) % 3];
    grow(witness, "", slow);

    let scratch = tempfile::tempdir().unwrap();
    let slow_syncs = SlowSyncs::of(slow, 2, &scratch.path().join("trace"));
    // Together these rounds outlast the limit for a stall. A busy machine may cause a real one in between.
    for _ in 0..4 {
        eventually("the slow disk is not called stalled", LIMIT, || {
            submit_and_read(&witness.master_url(), 1);
            let is_stalled = health(witness)["findings"].to_string().contains("DISK_STALLED");
            (!is_stalled).then_some(())
        });
    }
    drop(slow_syncs);
    submit_and_read(&slow.master_url(), 1);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_disk_whose_syncs_take_two_seconds_is_named_and_avoided_until_it_recovers() {
    if !can_trace() {
        return;
    }
    let master = Server::builder().role(Role::Master).start();
    let [slow, fast] = [(); 2].map(|()| master.volume_server().start());
    grow(&master, "", &slow);
    grow(&master, "", &fast);
    let scratch = tempfile::tempdir().unwrap();
    let slow_syncs = SlowSyncs::of(&slow, 2, &scratch.path().join("trace"));
    let disk = format!("disk {} on ", slow.dir().display());
    let is_named = || health(&master)["notices"].to_string().contains(&disk);
    eventually("a healthy cluster with a notice", LIMIT, || {
        (is_named() && health(&master)["verdict"] == "healthy").then_some(())
    });
    (0..20).for_each(|_| drop(submit(&master.master_url(), "on the fast disk")));
    assert_eq!(file_count(&slow), 0);

    drop(slow_syncs);
    eventually("the disk gets files again", LIMIT, || {
        submit(&master.master_url(), "on either disk");
        (!is_named() && file_count(&slow) > 0).then_some(())
    });
}

/// The follower hears of the first upload's commit only after it has synced the second.
#[test]
#[ignore = "scenario"]
fn scenario_a_slow_follower_serves_an_acknowledged_needle_while_it_syncs_the_next() {
    if !can_trace() {
        return;
    }
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let members = [(); 2].map(|()| master.volume_server().start());
    grow(&master, "", &members[0]);
    Needles::default().put(&master, b"begins the epoch");
    let scratch = tempfile::tempdir().unwrap();
    let _slow_syncs = SlowSyncs::of(&members[1], 2, &scratch.path().join("trace"));
    let upload_and_read = || {
        let fid = submit(&master.master_url(), "acknowledged");
        assert_eq!(get(&format!("{}/{fid}", members[1].volume_url())).text(), "acknowledged");
    };
    thread::scope(|scope| {
        scope.spawn(upload_and_read);
        thread::sleep(Duration::from_secs(1));
        upload_and_read();
    });
}

/// After the first commit of an epoch, the primary tells its follower and then syncs its sidecar.
#[test]
#[ignore = "scenario"]
fn scenario_a_slow_primary_serves_a_needle_once_its_follower_has() {
    if !can_trace() {
        return;
    }
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let members = [(); 2].map(|()| master.volume_server().start());
    grow(&master, "", &members[0]);
    let assigned = get(&format!("{}/dir/assign", master.master_url())).json();
    let is_primary =
        |member: &&Server| member.volume_url().ends_with(assigned["url"].as_str().unwrap());
    let primary = members.iter().find(is_primary).unwrap();
    let follower = members.iter().find(|member| !is_primary(member)).unwrap();
    let url =
        |member: &Server| format!("{}/{}", member.volume_url(), assigned["fid"].as_str().unwrap());
    let [at_primary, at_follower] = [primary, follower].map(url);
    let scratch = tempfile::tempdir().unwrap();
    let _slow_syncs = SlowSyncs::of(primary, 1, &scratch.path().join("trace"));
    thread::scope(|scope| {
        scope.spawn(|| {
            eventually("the upload is acknowledged", LIMIT, || {
                let status = send(Method::PUT, &at_primary, &[], "new".into()).status;
                matches!(status, 201 | 204).then_some(())
            })
        });
        eventually("the follower serves it", LIMIT, || {
            (get(&at_follower).status == 200).then_some(())
        });
        assert_ne!(get(&at_primary).status, 404);
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_wait_for_a_stalled_member_that_no_other_can_replace() {
    if !can_trace() {
        return;
    }
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let members = [(); 2].map(|()| master.volume_server().start());
    grow(&master, "", &members[0]);
    submit_and_read(&master.master_url(), 1);
    let scratch = tempfile::tempdir().unwrap();
    let slow_syncs = SlowSyncs::of(&members[1], 4, &scratch.path().join("trace"));
    assert!(await_finding(&master, "DISK_STALLED").contains("no data is at risk"));
    submit_and_read(&master.master_url(), 1);
    let findings = health(&master)["findings"].clone();
    assert!(
        findings.as_array().unwrap().iter().all(|it| it["code"] == "DISK_STALLED"),
        "{findings}"
    );
    drop(slow_syncs);
    await_healthy(&master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_server_whose_syncs_take_four_seconds_is_drained() {
    if !can_trace() {
        return;
    }
    let master = Server::builder().role(Role::Master).start();
    let slow = master.volume_server().start();
    grow(&master, "", &slow);
    let mut needles = Needles::default();
    needles.put(&master, &body(1, 2_000));
    let other = master.volume_server().start();
    let scratch = tempfile::tempdir().unwrap();
    let _slow_syncs = SlowSyncs::of(&slow, 4, &scratch.path().join("trace"));
    await_finding(&master, "DISK_STALLED");
    let drained = admin(&master, &["cluster", "drain", &slow.volume_url().replace("http://", "")]);
    assert!(drained.status.success(), "{drained:?}");
    assert_eq!(file_count(&other), 1);
    needles.assert_kept(&master);
}
