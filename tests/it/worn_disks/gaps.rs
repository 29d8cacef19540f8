//! Acknowledged records that are destroyed after a power cut has lost their index rows.

use std::ops::Range;

use dulse_volume::disk::simulated::BAD_SECTOR_BYTES;

use super::{
    cluster::Cluster,
    damage::{Damage, Kind},
    server::Ending,
    volume::Volume,
};

/// Writes 30 files and deletes two, cuts the first server's power before a checkpoint or a mark has
/// them, and destroys a sector under the fourth.
fn cut_power_and_damage(cluster: &mut Cluster, volume: &mut Volume, kind: Kind) {
    cut_power_and_damage_at(cluster, volume, kind, |record| {
        let start = record - record % BAD_SECTOR_BYTES;
        start..start + BAD_SECTOR_BYTES
    });
}

/// Like [`cut_power_and_damage`], for the `range` that belongs to the fourth file's offset.
fn cut_power_and_damage_at(
    cluster: &mut Cluster,
    volume: &mut Volume,
    kind: Kind,
    range: fn(u64) -> Range<u64>,
) {
    let members = volume.await_members(cluster).unwrap();
    let first = volume.new_key();
    let idx = cluster.servers[0].path(volume.id, "idx");
    let sidecar = cluster.servers[0].path(volume.id, "dulse");
    let disk = &cluster.servers[0].disk;
    let durable = [idx, sidecar].map(|path| (disk.contents(&path).unwrap(), path));
    for key in first..first + 30 {
        let data = volume.new_content(9000);
        volume.write(cluster, key, Some(data)).unwrap();
    }
    for key in [1, first + 20] {
        volume.write(cluster, key, None).unwrap();
    }
    cluster.servers[0].end(Ending::PowerCut);
    for (bytes, path) in durable {
        cluster.servers[0].disk.put(&path, bytes);
    }
    let dat = volume.dat(cluster, 0);
    let start = dat.records.iter().find(|record| record.key == first + 3).unwrap().range.start;
    let damage = Damage { server: 0, extension: "dat", kind, range: range(start) };
    volume.damage(cluster, &members, &damage);
}

/// Waits until a finding names the command that accepts the gap, and none advises giving the volume
/// up. Returns the command's words.
fn await_command(cluster: &Cluster, volume: &Volume) -> String {
    let words = format!("volume repair {} --from {} --may-lose", volume.id, cluster.address(0));
    volume.expect(cluster, "a finding names the command", || {
        let findings = cluster.findings().concat();
        let is_named = findings.contains(&format!("`dulse {words}`"));
        if is_named && !findings.contains("dulse volume delete") { Ok(()) } else { Err(findings) }
    });
    words
}

/// Runs the command. Every intact file must then read, and the destroyed ones are gone.
fn accept_gap(cluster: &Cluster, volume: &mut Volume) {
    let words = await_command(cluster, volume);
    volume
        .repeat(cluster, words.trim_end_matches(" --may-lose"), |end| {
            (end.is_success == Some(false) && end.stderr.contains("pass --may-lose")).then_some(())
        })
        .unwrap();
    volume.complete(cluster, &words).unwrap();
    assert!((1..=3).contains(&volume.lost.len()), "{:?}", volume.lost);
    for key in std::mem::take(&mut volume.lost) {
        volume.files.insert(key, None);
    }
    volume.write(cluster, volume.new_key(), Some(b"new".to_vec())).unwrap();
    volume.verify(cluster).unwrap();
}

fn await_health(cluster: &Cluster, volume: &Volume) {
    volume.expect(cluster, "no finding is about a volume", || {
        let findings = cluster.findings().concat();
        let is_raised = ["\"VOLUME_", "\"REPLICA_"].iter().any(|code| findings.contains(code));
        if is_raised { Err(findings) } else { Ok(()) }
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_one_command_serves_the_files_after_a_gap_in_an_only_replica() {
    let mut cluster = Cluster::start(1, 0);
    for (kind, id) in Kind::ALL.into_iter().zip(1..) {
        let mut volume = Volume::create(&cluster, id, 1, format!("{kind:?}"));
        cut_power_and_damage(&mut cluster, &mut volume, kind);
        cluster.servers[0].start();
        await_command(&cluster, &volume);
        cluster.restart(0, Ending::Stop);
        accept_gap(&cluster, &mut volume);
        cluster.restart(0, Ending::PowerCut);
        volume.verify(&cluster).unwrap();
        await_health(&cluster, &volume);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_gap_needs_no_operator_if_another_replica_has_the_records() {
    let mut cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "two replicas".to_owned());
    cut_power_and_damage(&mut cluster, &mut volume, Kind::Zeros);
    cluster.servers[0].start();
    volume.verify(&cluster).unwrap();
    await_health(&cluster, &volume);
}

/// A volume with a gap of one record on the first server, whose second server is down. Its two logs
/// are equally long once the gap is accepted.
fn with_gap_in_the_last_of_two(cluster: &mut Cluster) -> Volume {
    let mut volume = Volume::create(cluster, 1, 2, "last of two".to_owned());
    cut_power_and_damage_at(cluster, &mut volume, Kind::Zeros, |record| record..record + 64);
    cluster.servers[1].end(Ending::Kill);
    let left = volume.intact_keys_on(cluster, &[0]);
    volume.lost = volume.live_keys().into_iter().filter(|key| !left.contains(key)).collect();
    cluster.servers[0].start();
    volume
}

#[test]
#[ignore = "scenario"]
fn scenario_the_finding_about_a_gap_first_asks_for_the_server_that_is_down() {
    let mut cluster = Cluster::start(2, 0);
    let mut volume = with_gap_in_the_last_of_two(&mut cluster);
    let advice = format!("bring back {} instead", cluster.address(1));
    volume.expect(&cluster, "the finding names the other server", || {
        let findings = cluster.findings().concat();
        if findings.contains(&advice) { Ok(()) } else { Err(findings) }
    });
    cluster.servers[1].start();
    volume.lost.clear();
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_that_returns_after_a_gap_was_accepted_is_set_aside() {
    let mut cluster = Cluster::start(2, 0);
    let mut volume = with_gap_in_the_last_of_two(&mut cluster);
    cluster.add_server();
    accept_gap(&cluster, &mut volume);
    cluster.servers[1].start();
    let returned = &cluster.servers[1];
    let moved = volume.expect(&cluster, "the replica is taken out", || {
        let mut dats = returned.disk.paths();
        dats.retain(|path| path.extension().is_some_and(|it| it == "dat"));
        let moved = dats.iter().find(|path| **path != returned.path(volume.id, "dat"));
        moved.cloned().ok_or_else(|| format!("{dats:?}"))
    });
    assert!(moved.starts_with(returned.dir().join("set-aside")), "{}", moved.display());
    volume.verify(&cluster).unwrap();
}
