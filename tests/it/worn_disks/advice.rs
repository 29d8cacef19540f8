//! The advice of `VOLUME_CORRUPT` on a single server: upload each lost file again, or delete it.

use dulse_volume::disk::simulated::BAD_SECTOR_BYTES;

use super::{
    cluster::Cluster,
    damage::{Damage, Kind},
    server::Ending,
    volume::Volume,
};

/// Appends small files, and makes the last sector of one server's `.dat` bad, which several share.
fn damage_last_sector(cluster: &Cluster, volume: &mut Volume, server: usize) {
    let mut count = 0;
    while count < 4 || volume.size_bytes(cluster, server).unwrap() % BAD_SECTOR_BYTES < 1500 {
        let data = volume.new_content(200);
        volume.write(cluster, volume.new_key(), Some(data)).unwrap();
        count += 1;
    }
    let end = volume.dat(cluster, server).records.last().unwrap().range.end;
    let damage = Damage { server, extension: "dat", kind: Kind::BadSectors, range: end - 1..end };
    volume.damage(cluster, &volume.members(cluster), &damage);
}

fn await_finding(cluster: &Cluster, volume: &Volume, is_expected: bool) {
    volume.expect(cluster, &format!("VOLUME_CORRUPT is reported: {is_expected}"), || {
        let findings = cluster.findings().concat();
        if findings.contains("VOLUME_CORRUPT") == is_expected { Ok(()) } else { Err(findings) }
    });
}

/// Uploads and deletes the lost files in turn. The bad sector must stay until the last is gone.
fn follow_advice(cluster: &Cluster, volume: &mut Volume, server: usize) {
    volume.verify(cluster).unwrap();
    await_finding(cluster, volume, true);
    for (number, key) in volume.lost.clone().into_iter().enumerate() {
        assert_eq!(volume.dat(cluster, server).bad_sectors.len(), 1);
        let data = (number % 2 == 0).then(|| volume.new_content(300));
        volume.write(cluster, key, data).unwrap();
    }
    await_finding(cluster, volume, false);
    volume.verify(cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_lost_files_on_the_last_sector_can_be_uploaded_again_and_deleted() {
    let mut cluster = Cluster::start(1, 0);
    let mut volume = Volume::create(&cluster, 1, 1, "last sector".to_owned());
    damage_last_sector(&cluster, &mut volume, 0);
    assert!(volume.lost.len() > 2);
    follow_advice(&cluster, &mut volume, 0);
    cluster.restart(0, Ending::PowerCut);
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_kept_last_sector_on_either_replica_does_not_stop_writes() {
    let mut cluster = Cluster::start(2, 0);
    let volumes = [0, 1].map(|server| {
        let mut volume = Volume::create(&cluster, server as u32 + 1, 2, format!("on {server}"));
        damage_last_sector(&cluster, &mut volume, server);
        let range = volume.dat(&cluster, 1 - server).records.last().unwrap().range.clone();
        let damage = Damage { server: 1 - server, extension: "dat", kind: Kind::Garbage, range };
        volume.damage(&cluster, &[0, 1], &damage);
        // A follower that first meets its bad sector in a write is copied again instead.
        volume.verify(&cluster).unwrap();
        volume.write(&cluster, volume.new_key(), Some(b"new".to_vec())).unwrap();
        follow_advice(&cluster, &mut volume, server);
        volume
    });
    cluster.restart(1, Ending::PowerCut);
    for volume in &volumes {
        volume.verify(&cluster).unwrap();
    }
}
