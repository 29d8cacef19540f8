//! Damage that meets a second fault: more damage in the same replica, or a lost or absent server.

use dulse_volume::disk::simulated::BAD_SECTOR_BYTES;

use super::{
    cluster::Cluster,
    commands::backup_words,
    damage::{
        Damage,
        Kind::{self, BadSectors, Garbage, Zeros},
    },
    server::Ending,
    volume::{DELETED_KEYS, Volume},
};

const ROW_BYTES: u64 = 16;

/// Two servers, and a volume on both.
fn pair(label: &str) -> (Cluster, Volume) {
    let cluster = Cluster::start(2, 0);
    let volume = Volume::create(&cluster, 1, 2, label.to_owned());
    (cluster, volume)
}

/// Damage to deleted files on the first server, and to the index rows that lead past them.
fn records_and_their_rows(cluster: &Cluster, volume: &Volume, kind: Kind) -> [Damage; 2] {
    let dat = volume.dat(cluster, 0);
    let record = dat.records.iter().find(|record| record.key == DELETED_KEYS.start).unwrap();
    let start = record.range.start.next_multiple_of(BAD_SECTOR_BYTES);
    [("dat", start), ("idx", 0)].map(|(extension, start)| Damage {
        server: 0,
        extension,
        kind,
        range: start..start + BAD_SECTOR_BYTES,
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_the_last_replica_is_copied_although_its_index_cannot_be_rebuilt() {
    let mut cluster = Cluster::start(2, 0);
    let mut volumes = [(1, Garbage), (2, BadSectors)].map(|(id, kind)| {
        let mut volume = Volume::create(&cluster, id, 2, format!("{kind:?}"));
        for damage in records_and_their_rows(&cluster, &volume, kind) {
            volume.damage(&cluster, &[0, 1], &damage);
        }
        volume
    });
    cluster.servers[1].end(Ending::Kill);
    cluster.add_server();
    for volume in &mut volumes {
        volume.write(&cluster, volume.new_key(), Some(b"new".to_vec())).unwrap();
    }
    cluster.restart(0, Ending::Stop);
    for volume in &volumes {
        volume.verify(&cluster).unwrap();
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_damaged_replica_is_replaced_in_place_if_there_is_no_other_server() {
    let (mut cluster, mut volume) = pair("in place");
    let damages = records_and_their_rows(&cluster, &volume, Garbage);
    cluster.servers[0].end(Ending::Stop);
    for damage in damages {
        volume.damage(&cluster, &[0, 1], &damage);
    }
    cluster.servers[0].start();
    volume.write(&cluster, volume.new_key(), Some(b"new".to_vec())).unwrap();
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_former_member_repairs_the_last_record_that_it_got() {
    let (mut cluster, mut volume) = pair("former member");
    let key = volume.new_key();
    let data = volume.new_content(300);
    volume.write(&cluster, key, Some(data)).unwrap();
    let range = volume.dat(&cluster, 1).records.last().unwrap().range.clone();
    volume.damage(&cluster, &[0, 1], &Damage { server: 1, extension: "dat", kind: Zeros, range });
    cluster.servers[0].end(Ending::Stop);
    cluster.add_server();
    volume.write(&cluster, volume.new_key(), Some(b"after its absence".to_vec())).unwrap();
    cluster.servers[0].start();
    assert!(volume.lost.is_empty());
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_records_after_a_gap_repair_the_other_replica() {
    let (mut cluster, mut volume) = pair("gap");
    cluster.restart(0, Ending::Stop);
    let keys = [(); 4].map(|()| {
        let key = volume.new_key();
        let data = volume.new_content(300);
        volume.write(&cluster, key, Some(data)).unwrap();
        key
    });
    // Only the replica with the gap has the third record.
    for (server, key) in [(0, keys[0]), (1, keys[2])] {
        let dat = volume.dat(&cluster, server);
        let range = dat.records.iter().find(|record| record.key == key).unwrap().range.clone();
        let damage = Damage { server, extension: "dat", kind: Garbage, range };
        volume.damage(&cluster, &[0, 1], &damage);
    }
    let files = &cluster.servers[0];
    let idx = files.path(volume.id, "idx");
    let len = files.disk.contents(&idx).unwrap().len() as u64;
    // A power cut may keep or lose the rows after the checkpoint.
    files.disk.fill_with_zeros(&idx, len - keys.len() as u64 * ROW_BYTES..len);
    cluster.restart(0, Ending::PowerCut);
    assert!(volume.lost.is_empty());
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restored_file_whose_cookie_is_erased_reads_as_corrupt() {
    let cluster = Cluster::start(1, 0);
    let mut volume = Volume::create(&cluster, 1, 1, "erased cookie".to_owned());
    let dat = volume.dat(&cluster, 0);
    let start = dat.records.iter().find(|record| volume.is_live(record)).unwrap().range.start;
    let damage = Damage { server: 0, extension: "dat", kind: Zeros, range: start..start + 8 };
    volume.damage(&cluster, &[0], &damage);
    let dir = tempfile::tempdir().unwrap();
    volume.repeat(&cluster, &backup_words(dir.path()), |_| Some(())).unwrap();
    volume.verify_backup(&cluster, dir.path());
}
