//! Encoding, vacuuming and decoding.

use reqwest::Method;

use super::cluster::{Cluster, LIMIT, files_in};
use crate::{
    harness::eventually,
    http,
    needles::{assign, text},
};

#[test]
fn a_coded_volume_serves_ranges_and_deletes_refuses_uploads_and_is_decoded_again() {
    let mut cluster = Cluster::start(4, &["--erasure-after=0"]);
    let fids = cluster.put_of(text, [0, 1, 4_000, 70_000, 3 << 20, 500, 600]);
    cluster.delete(&fids[5]);
    let unwritten = cluster.assign().fid;
    assert!(cluster.run(&["volume", "encode", "1"], 0).contains("erasure-coded as 2+2"));
    assert_eq!(cluster.await_intact()["tolerated_failures"], 2);
    cluster.delete(&fids[6]);
    cluster.assert_files();
    for url in cluster.replica_urls() {
        let range = [("range", "bytes=1047000-2100000")];
        let part = http::send(Method::GET, &format!("{url}/{}", fids[4]), &range, Vec::new());
        assert!(part.status == 206 && part.body == text(4, 3 << 20)[1_047_000..=2_100_000]);
        for fid in [&unwritten, &fids[2]] {
            let upload = http::send(Method::PUT, &format!("{url}/{fid}"), &[], b"late".to_vec());
            upload.error(507, "volume_full");
        }
        let wrong_cookie = format!("{url}/{}00000000", &fids[2][..fids[2].len() - 8]);
        assert_eq!(http::send(Method::DELETE, &wrong_cookie, &[], Vec::new()).status, 400);
    }
    // The next writable volume has only two replicas. The master also creates it unasked.
    assign(&cluster.master);
    let status = cluster.run(&["status"], 0);
    assert!(status.contains("1 volume coded") && status.contains("losing 1 of 4"), "{status}");

    cluster.servers.iter_mut().for_each(|server| server.kill9());
    cluster.all_files(".idx").iter().for_each(|index| std::fs::remove_file(index).unwrap());
    cluster.servers.iter_mut().for_each(|server| server.restart());
    cluster.assert_files();

    cluster.await_intact();
    cluster.run(&["volume", "decode", "1"], 0);
    eventually("the shards are in the trash", LIMIT, || {
        cluster.all_files(".shard").is_empty().then_some(())
    });
    assert_eq!(cluster.all_files("/1.dat").len(), 2);
    cluster.assert_files();
    let url = format!("{}/{unwritten}", cluster.replica_urls()[0]);
    assert_eq!(http::send(Method::PUT, &url, &[], b"late".to_vec()).status, 201);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_full_volume_is_coded_by_itself_and_a_vacuum_retires_its_old_shards() {
    let mut cluster = Cluster::start(5, &["--volume-size-limit=2MB", "--erasure-after=1s"]);
    let fids = cluster.put([400_000, 400_000, 400_000, 1_000_000]);
    assert_eq!(cluster.await_intact()["code"], "3+2");
    let old_shards = cluster.all_files(".shard");
    let before = cluster.stored_bytes();
    cluster.delete(&fids[3]);
    cluster.run(&["volume", "vacuum", "--volume", "1"], 0);
    eventually("the old shards are gone", LIMIT, || {
        old_shards.iter().all(|shard| !shard.exists()).then_some(())
    });
    cluster.await_intact();
    assert!(cluster.stored_bytes() < before * 2 / 3, "{} of {before}", cluster.stored_bytes());
    cluster.assert_files();

    cluster.run(&["volume", "encode", "1", "--code", "2+1"], 0);
    assert_eq!(cluster.await_intact()["tolerated_failures"], 1);
    cluster.assert_files();
    cluster.run(&["volume", "delete", "1", "--yes"], 0);
    eventually("no shard is left", LIMIT, || cluster.all_files(".shard").is_empty().then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_with_one_replica_is_coded_on_request_and_unsuitable_requests_are_refused() {
    let mut cluster = Cluster::start(4, &["--default-replication=000"]);
    cluster.put([10_000; 5]);
    let too_wide = cluster.run(&["volume", "encode", "1", "--code", "4+2"], 1);
    assert!(too_wide.contains("needs 6 failure domains"), "{too_wide}");
    assert!(cluster.run(&["volume", "encode", "1", "--code", "4+9"], 2).contains("K+M"));
    assert!(cluster.run(&["volume", "encode", "99"], 1).contains("does not exist"));
    let expiring = crate::needles::try_assign(&cluster.master, "ttl=1d").unwrap().fid;
    assert!(
        cluster.run(&["volume", "encode", expiring.split(',').next().unwrap()], 1).contains("TTL")
    );
    cluster.encode();
    cluster.assert_files();
}

#[test]
#[ignore = "scenario"]
fn scenario_an_emptied_coded_volume_takes_uploads_again_and_its_backup_revives_nothing() {
    let mut cluster = Cluster::start(4, &[]);
    let fids = cluster.put([100_000; 4]);
    cluster.encode();
    let backup = tempfile::tempdir().unwrap();
    let path = backup.path().to_str().unwrap();
    cluster.run(&["backup", "create", path], 0);

    fids.iter().for_each(|fid| cluster.delete(fid));
    eventually("no shard is left", LIMIT, || cluster.all_files(".shard").is_empty().then_some(()));
    cluster.run(&["backup", "create", path], 0);
    let backed_up: u64 =
        files_in(backup.path(), ".dat").iter().map(|file| file.metadata().unwrap().len()).sum();
    assert!(backed_up < 100_000, "{backed_up} bytes");
    eventually("the volume is writable", LIMIT, || {
        assign(&cluster.master).fid.starts_with("1,").then_some(())
    });
    cluster.put([100]);
    cluster.assert_files();
}
