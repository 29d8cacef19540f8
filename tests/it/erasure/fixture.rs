//! A cluster with a coded volume that an earlier build wrote opens without loss.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::cluster::Cluster;
use crate::{
    harness::{Role, Server, run},
    needles::body,
};

/// Shard, stub and descriptor format 1, with the coding state in sidecars and in the Raft state.
const FIXTURE: &str = "tests/fixtures/shards-1/cluster.tar.gz";
const SIZES: [usize; 5] = [9_000, 0, 300, 5_000, 20];
const SERVERS: usize = 4;

/// The seed and size of each live file's content, by fid.
type Expected = BTreeMap<String, Option<(u64, usize)>>;

fn archive() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE)
}

fn tar(flag: &str, dir: &Path) {
    let members = if flag == "-czf" { &["."][..] } else { &[] };
    let done = run(Command::new("tar").arg(flag).arg(archive()).args(members).current_dir(dir));
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn a_stored_coded_volume_is_read_repaired_and_decoded() {
    let scratch = tempfile::tempdir().unwrap();
    tar("-xzf", scratch.path());
    let expected = fs::read(scratch.path().join("expected.json")).unwrap();
    let expected: Expected = serde_json::from_slice(&expected).unwrap();
    let content =
        |(fid, file): (String, Option<_>)| (fid, file.map(|(seed, size)| body(seed, size)));
    fs::remove_file(super::cluster::files_in(&scratch.path().join("0"), ".shard").remove(0))
        .unwrap();

    let master = Server::builder().role(Role::Master).dir(scratch.path().join("master")).start();
    let start = |n: usize| master.volume_server().dir(scratch.path().join(n.to_string())).start();
    let servers = (0..SERVERS).map(start).collect();
    let cluster = Cluster { master, servers, files: expected.into_iter().map(content).collect() };
    assert_eq!(cluster.files.len(), SIZES.len());
    cluster.assert_files();
    cluster.await_intact();
    cluster.run(&["volume", "decode", "1"], 0);
    cluster.assert_files();
}

#[test]
#[ignore = "writes the fixture of a new format"]
fn write_the_fixture_of_a_coded_volume() {
    assert!(!archive().exists(), "a fixture never changes: name a new one");
    let mut cluster = Cluster::start(SERVERS, &[]);
    let scratch = tempfile::tempdir().unwrap();
    let fids = cluster.put(SIZES);
    cluster.delete(&fids[2]);
    cluster.encode();
    cluster.delete(&fids[4]);
    let file = |(seed, fid): (usize, &String)| {
        (fid.clone(), cluster.files[fid].as_ref().map(|data| (seed as u64, data.len())))
    };
    let expected: Expected = fids.iter().enumerate().map(file).collect();
    fs::write(scratch.path().join("expected.json"), serde_json::to_vec(&expected).unwrap())
        .unwrap();
    let names = ["master".to_owned()].into_iter().chain((0..SERVERS).map(|n| n.to_string()));
    for (server, name) in [&mut cluster.master].into_iter().chain(&mut cluster.servers).zip(names) {
        assert!(server.terminate().success());
        fs::rename(server.dir(), scratch.path().join(name)).unwrap();
    }
    fs::create_dir_all(archive().parent().unwrap()).unwrap();
    tar("-czf", scratch.path());
}
