//! Both directories of a SeaweedFS pair are adopted. The second copy of each volume is set aside,
//! and only an operator discards it.

use std::{fs, path::PathBuf};

use super::{
    Cluster, DOUBLED, assert_served, cluster, cluster_without_b, golden, lasting, volumes_of,
};
use crate::{
    copies::{LIMIT, copies},
    harness::{dulse, eventually, run},
    health::{await_finding, await_healthy},
    http::get,
};

/// The length of a row in an index with 4-byte offsets: key, offset and size.
const ROW_LEN: usize = 16;

fn await_repair(cluster: &Cluster) {
    for id in volumes_of(&golden("offset4").join("a"), DOUBLED) {
        eventually("the volume has two replicas", LIMIT, || {
            (copies(&cluster.master, &id.to_string()).len() == 2).then_some(())
        });
    }
}

/// The directory in which the second server keeps its copy of a volume.
fn set_aside(cluster: &Cluster, id: u64) -> Option<PathBuf> {
    let entries = fs::read_dir(cluster.dir_b().join("set-aside")).unwrap();
    let mut paths = entries.map(|entry| entry.unwrap().path());
    paths.find(|path| path.file_stem().unwrap().to_str() == Some(&id.to_string()))
}

/// Runs `dulse volume repair` with `flag` on the second copy of a volume.
fn decide(cluster: &Cluster, id: u64, flag: &str) {
    let path = set_aside(cluster, id).unwrap();
    let server = cluster.b.as_ref().unwrap().volume_url().replace("http://", "");
    let name = format!("{server}/{}", path.file_name().unwrap().display());
    let mut command = dulse();
    command.args(["volume", "repair", &id.to_string(), flag, &name, "--may-lose"]);
    let output = run(command.env("DULSE_MASTER", cluster.master.master_address()));
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_identical_second_copies_are_kept_and_their_volumes_are_repaired() {
    let cluster = cluster("offset4");
    await_repair(&cluster);
    let doubled = volumes_of(&golden("offset4").join("b"), DOUBLED);
    for id in &doubled {
        let kept = set_aside(&cluster, *id).unwrap();
        assert_eq!(fs::read_to_string(kept.join("differences.txt")).unwrap(), "");
        for name in ["dat", "idx", "vif"].map(|end| format!("{DOUBLED}_{id}.{end}")) {
            let original = fs::read(golden("offset4").join("b").join(&name)).unwrap();
            assert!(fs::read(kept.join(&name)).unwrap() == original, "{name} was changed");
        }
    }
    let health = await_healthy(&cluster.master);
    assert!(health["notices"].to_string().contains("same files as the adopted ones"), "{health}");
    decide(&cluster, doubled[0], "--discard");
    assert_eq!(set_aside(&cluster, doubled[0]), None);
    assert_served(&cluster.master.master_url(), &lasting("offset4"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_second_copy_that_differs_names_its_file_and_can_be_put_in_service() {
    let mut cluster = cluster_without_b("offset4");
    let doubled = volumes_of(&cluster.dir_b(), DOUBLED);
    let is_doubled = |it: &&super::Expected| it.status == 200 && doubled.contains(&it.volume());
    let expected = lasting("offset4");
    let file = expected.iter().find(is_doubled).unwrap();
    give_another_cookie(&cluster, &file.fid);
    let other_fid = format!("{}00000000", &file.fid[..file.fid.len() - 8]);

    cluster.start_b();
    await_repair(&cluster);
    let sentence = await_finding(&cluster.master, "REPLICA_SET_ASIDE");
    assert!(sentence.contains(&format!("1 file ({other_fid} has other contents;")), "{sentence}");

    decide(&cluster, file.volume(), "--from");
    eventually("both replicas have the copy's file", LIMIT, || {
        let urls = copies(&cluster.master, &other_fid);
        (urls.len() == 2 && urls.iter().all(|url| get(url).status == 200)).then_some(())
    });
    let kept = fs::read_dir(cluster.a.dir().join("set-aside")).unwrap();
    assert_eq!(kept.count(), 1, "the replica that was in service is kept");
}

/// Sets the cookie of a needle to 0 in the second server's files. No checksum covers it.
fn give_another_cookie(cluster: &Cluster, fid: &str) {
    let (id, digits) = fid.split_once(',').unwrap();
    let key = u64::from_str_radix(&digits[..digits.len() - 8], 16).unwrap();
    let path = |end| cluster.dir_b().join(format!("{DOUBLED}_{id}.{end}"));
    let index = fs::read(path("idx")).unwrap();
    let row = index.chunks(ROW_LEN).rfind(|row| row[..8] == key.to_be_bytes()).unwrap();
    let offset = u32::from_be_bytes(row[8..12].try_into().unwrap()) as usize * 8;
    let mut data = fs::read(path("dat")).unwrap();
    data[offset..offset + 4].fill(0);
    fs::write(path("dat"), data).unwrap();
}
