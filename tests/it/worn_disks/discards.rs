//! Commands and loops that give up a replica, while another has damage that no read has found.

use dulse_volume::disk::simulated::BAD_SECTOR_BYTES;

use super::{
    cluster::Cluster,
    commands::drain_words,
    damage::{Damage, Kind},
    server::Ending,
    volume::{SMALL_KEYS, Volume},
};

/// Volume 1 on the first `replicas` servers, and an empty server.
fn volume_on(replicas: usize, label: &str) -> (Cluster, Volume) {
    let mut cluster = Cluster::start(replicas, 0);
    let volume = Volume::create(&cluster, 1, replicas, label.to_owned());
    cluster.add_server();
    (cluster, volume)
}

/// Damages the small files on a server, which stay required if one of `others` has them.
fn damage(cluster: &Cluster, volume: &mut Volume, server: usize, others: &[usize], kind: Kind) {
    let dat = volume.dat(cluster, server);
    let record = dat.records.iter().find(|record| record.key == SMALL_KEYS.start).unwrap();
    let start = record.range.start.next_multiple_of(BAD_SECTOR_BYTES);
    let range = start..start + 2 * BAD_SECTOR_BYTES;
    let holders = [others, &[server]].concat();
    volume.damage(cluster, &holders, &Damage { server, extension: "dat", kind, range });
}

fn await_discard(cluster: &Cluster, volume: &Volume, server: usize) {
    volume.expect(cluster, "the replica is discarded", || {
        let is_gone = volume.dat(cluster, server).bytes.is_empty();
        is_gone.then_some(()).ok_or_else(|| volume.detail(cluster).to_string())
    });
}

fn keep_words(cluster: &Cluster, server: usize) -> String {
    format!("cluster set-replication 000 --keep {} --yes", cluster.address(server))
}

#[test]
fn a_lowered_replication_repairs_the_replica_that_stays_before_it_discards_the_other() {
    for kept in [0, 1] {
        let (cluster, mut volume) = volume_on(2, &format!("keep {kept}"));
        damage(&cluster, &mut volume, kept, &[1 - kept], Kind::Garbage);
        volume.complete(&cluster, &keep_words(&cluster, kept)).unwrap();
        await_discard(&cluster, &volume, 1 - kept);
        volume.assert_intact_on(&cluster, &[kept]);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_after_a_lowering_releases_its_server_only_once_the_other_has_every_file() {
    for kind in Kind::ALL {
        let (cluster, mut volume) = volume_on(2, &format!("{kind:?}"));
        damage(&cluster, &mut volume, 0, &[1], kind);
        volume.complete(&cluster, "cluster set-replication 000 --yes").unwrap();
        let text = volume.drain(&cluster, 1).unwrap();
        assert!(text.contains("can be shut down"), "{text}");
        volume.assert_intact_on(&cluster, &[0]);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_waits_while_its_trash_has_the_only_intact_copy() {
    let (mut cluster, mut volume) = volume_on(2, "trash");
    volume.complete(&cluster, &keep_words(&cluster, 0)).unwrap();
    await_discard(&cluster, &volume, 1);
    cluster.servers[0].end(Ending::Stop);
    damage(&cluster, &mut volume, 0, &[], Kind::Garbage);
    volume.lost.clear();
    cluster.servers[0].start();
    let text = volume.drain(&cluster, 1).unwrap();
    assert!(text.contains("can be shut down"), "{text}");
    volume.assert_intact_on(&cluster, &[0]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_returns_keeps_its_replica_until_the_members_are_repaired_from_it() {
    let (mut cluster, mut volume) = volume_on(2, "return");
    cluster.servers[0].end(Ending::Stop);
    volume.write(&cluster, volume.new_key(), Some(b"in its absence".to_vec())).unwrap();
    assert_eq!(volume.await_members(&cluster).unwrap(), [1, 2]);
    damage(&cluster, &mut volume, 1, &[0], Kind::Zeros);
    damage(&cluster, &mut volume, 2, &[0], Kind::Zeros);
    cluster.servers[0].start();
    await_discard(&cluster, &volume, 0);
    volume.assert_intact_on(&cluster, &[1]);
    // Only the first member was read, so the other needs a scrub, and no longer the old replica.
    cluster.servers[0].end(Ending::Stop);
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_verification_outlasts_power_cuts_of_both_servers() {
    let (mut cluster, mut volume) = volume_on(2, "power cuts");
    // A clean stop leaves a checkpoint, so that no later start reads the records.
    for server in [0, 1] {
        cluster.restart(server, Ending::Stop);
        volume.await_members(&cluster).unwrap();
    }
    damage(&cluster, &mut volume, 0, &[1], Kind::Garbage);
    volume.set_replicas(&cluster, &keep_words(&cluster, 0), 1).unwrap();
    // Until the new epoch has opened, the volume would fail over to the other server.
    assert_eq!(volume.await_members(&cluster).unwrap(), [0]);
    cluster.restart(0, Ending::PowerCut);
    cluster.restart(1, Ending::PowerCut);
    await_discard(&cluster, &volume, 1);
    volume.assert_intact_on(&cluster, &[0]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_during_read_errors_fails_and_its_files_follow_once_the_disk_reads_again() {
    let (cluster, mut volume) = volume_on(1, "passing errors");
    damage(&cluster, &mut volume, 0, &[], Kind::BadSectors);
    let text = volume.fail(&cluster, &drain_words(&cluster, 0));
    let first_lost = volume.fid(*volume.lost.first().unwrap());
    assert!(text.contains(&format!("{}????????", &first_lost[..first_lost.len() - 8])), "{text}");
    assert!(!text.contains("can be shut down"), "{text}");

    let worn = &cluster.servers[0];
    worn.disk.revive_bad_sectors(&worn.path(volume.id, "dat"));
    volume.lost.clear();
    let text = volume.complete(&cluster, &drain_words(&cluster, 0)).unwrap();
    assert!(text.contains("can be shut down"), "{text}");
    volume.assert_intact_on(&cluster, &[1]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_verification_goes_before_a_requested_scrub() {
    let (mut cluster, volume) = volume_on(2, "verified");
    let mut large = Volume::create(&cluster, 2, 1, "scrubbed".to_owned());
    // Its scrub takes over five minutes.
    for _ in 0..40 {
        let key = large.new_key();
        large.write(&cluster, key, Some(crate::needles::body(key, 500_000))).unwrap();
    }
    cluster.servers[0].slow_down_scrubs();
    cluster.restart(0, Ending::Stop);
    large.await_members(&cluster).unwrap();
    let mut scrub = cluster.spawn(&large.scrub_words());
    large.expect(&cluster, "the scrub has begun", || {
        let status = crate::http::get(&format!("http://{}/metrics", cluster.address(0))).text();
        let has_read =
            |line: &str| line.starts_with("dulse_scrub_bytes_total") && !line.ends_with(" 0");
        status.lines().any(has_read).then_some(()).ok_or_else(|| scrub.progress().text())
    });
    volume.drain(&cluster, 1).unwrap();
    assert_eq!(scrub.progress().is_success, None, "the drain has waited for the scrub");
}
