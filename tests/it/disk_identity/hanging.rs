//! A disk that stops responding without an error.

use super::mount::{Frozen, Mount};
use crate::{
    harness::{Server, eventually},
    http::get,
    needles::body,
    several_disks::{Disks, LIMIT, Stored, admin, await_finding, await_whole, health},
};

fn leader(server: &Server) -> Option<String> {
    let health = health(server);
    let leader = health["masters"].as_array()?.iter().find(|master| master["role"] == "leader")?;
    Some(leader["address"].as_str()?.to_owned())
}

/// Whether the volume of a new fid has a replica on this server. `None` if the masters cannot say.
fn assigns_to(server: &Server, address: &str) -> Option<bool> {
    let ask = |path: &str| Some(get(&(server.master_url() + path))).filter(|a| a.status == 200);
    let fid = ask("/dir/assign")?.json()["fid"].as_str()?.to_owned();
    Some(ask(&format!("/dir/lookup?volumeId={fid}"))?.text().contains(address))
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_uploads_avoid_the_hanging_disk_of_the_leader() {
    let disks = Disks::choose();
    let Some(_mount) = Mount::ext4(&disks.dir(1)) else { return };
    let server = disks.server(&[1, 2, 3]).start();
    let mut stored = Stored::on(&server);
    let first = disks.own_master_address(1);
    eventually("the first disk's master leads", LIMIT, || {
        let transfer = ["cluster", "masters", "transfer", "--to", &first];
        admin(&server, &transfer).status.success().then_some(())
    });
    let hanging = disks.address(1);
    assert_eq!(get(&format!("{}/vol/grow?count=6", server.master_url())).status, 200);
    eventually("it gets uploads", LIMIT, || assigns_to(&server, &hanging)?.then_some(()));

    let frozen = Frozen::at(&disks.dir(1));
    eventually("another master leads", LIMIT, || leader(&server).filter(|at| *at != first));
    assert!(await_finding(&server, "DISK_STALLED").contains("disk1"));
    eventually("no fid is on the disk", LIMIT, || {
        (0..10).all(|_| assigns_to(&server, &hanging) == Some(false)).then_some(())
    });
    // The S3 gateway still holds fids on the disk, in different batches for small and large objects.
    for number in 0..4 {
        stored.s3.put(&format!("/bucket/large-{number}"), body(1, 2 << 20));
    }
    stored.add(&server);
    assert!(!server.stderr().contains("not every replica confirmed"), "an upload timed out");

    drop(frozen);
    await_whole(&server, 3);
    stored.assert_kept(&server);
}
