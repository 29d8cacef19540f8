//! Full clusters, replicated and coded: an added server or a delete makes space without a command.

use std::{collections::BTreeSet, fs, path::PathBuf};

use reqwest::Method;
use serde_json::Value;

use super::{FILE_BYTES, LIMIT, MB, SmallDisks, administer, fill, try_put};
use crate::{
    harness::eventually,
    health::{await_finding, await_healthy},
    http,
    needles::{body, grow, try_assign},
};

const RESERVE_BYTES: usize = 8 * MB;

impl SmallDisks {
    /// Starts a cluster with volumes of 4 MB, which are coded as soon as they are full.
    fn coding_at_once(sizes_mb: &[usize]) -> Option<Self> {
        Self::start_with(
            sizes_mb,
            &["--volume-size-limit=4MB", "--erasure-after=0"],
            &["--min-free-space=8MB"],
        )
    }

    fn store(&mut self, bytes: usize) -> Vec<String> {
        let put = |_| {
            eventually("an upload", LIMIT, || try_put(&self.master, &mut self.needles, FILE_BYTES))
                .0
        };
        (0..bytes / FILE_BYTES).map(put).collect()
    }

    /// Fills the disks as far as uploads can, with fids that are assigned beforehand in the first `volumes`.
    fn exhaust(&mut self, volumes: usize) {
        let assign_in = |volume| {
            eventually("fids", LIMIT, || {
                let assigned = try_assign(&self.master, "count=1000").ok();
                assigned.filter(|first| first.fid.starts_with(&format!("{volume},")))
            })
        };
        let ranges: Vec<_> = (1..=volumes).map(assign_in).collect();
        let mut fids = (1..1000).zip(ranges.iter().cycle());
        for bytes in [FILE_BYTES, FILE_BYTES / 16] {
            for (number, first) in &mut fids {
                let url = format!("{}_{number}", first.url);
                let data = body(number, bytes);
                match http::attempt(Method::PUT, &url, &[], data.clone()) {
                    Ok(response) if response.status == 201 => {
                        self.needles.note(&format!("{}_{number}", first.fid), &data);
                    }
                    _ => break,
                }
            }
        }
    }

    /// Deletes a file on one of its current members, as soon as its volume accepts deletes.
    fn delete(&mut self, fid: &str) {
        eventually("a delete", LIMIT, || {
            let url =
                http::get(&format!("{}/{fid}", self.master.master_url())).header("location")?;
            let response = http::attempt(Method::DELETE, &url, &[], Vec::new()).ok()?;
            matches!(response.status, 202 | 404).then_some(())
        });
        self.needles.note_deleted(fid);
    }

    /// Fills a disk with an unrelated file until `left_bytes` are free.
    fn occupy(&self, server: usize, left_bytes: usize) -> PathBuf {
        let path = self.dir(server).join("ballast");
        fs::write(&path, vec![0; self.free_bytes(server) - left_bytes]).unwrap();
        path
    }

    fn coded_volumes(&self) -> Vec<Value> {
        let mut volumes = self.coding()["volumes"].as_array().unwrap().clone();
        volumes.retain(|volume| volume["stage"] == "coded");
        volumes
    }

    /// Waits until volume 1 has this code.
    fn await_code(&self, code: &str) -> Value {
        eventually(code, LIMIT, || {
            self.coded_volumes()
                .into_iter()
                .find(|volume| volume["id"] == 1 && volume["code"] == code)
        })
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_one_added_server_lets_a_full_replicated_cluster_take_uploads_again() {
    let Some(mut cluster) = SmallDisks::start(&[18; 3], "4MB", "8MB") else { return };
    fill(&cluster.master, &mut cluster.needles);
    assert!(await_finding(&cluster.master, "FULL").contains("add a volume server"));

    cluster.add_server(64).await_ready();
    // More than one move frees.
    cluster.store(12 * MB);
    await_healthy(&cluster.master);
    cluster.needles.assert_kept(&cluster.master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_full_coded_cluster_gets_the_space_of_deleted_files_back() {
    let Some(mut cluster) = SmallDisks::start(&[28; 5], "8MB", "12MB") else { return };
    let mut fids = cluster.store(24 * MB);
    let volumes: BTreeSet<&str> = fids.iter().filter_map(|fid| fid.split(',').next()).collect();
    for volume in volumes {
        administer(&cluster.master, &["volume", "encode", volume]);
    }
    fill(&cluster.master, &mut cluster.needles);
    await_finding(&cluster.master, "FULL");

    fids.sort();
    fids.iter().step_by(2).for_each(|fid| cluster.delete(fid));
    cluster.store(MB);
    cluster.needles.assert_kept(&cluster.master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_one_full_disk_stops_neither_coding_nor_vacuums_and_the_code_widens_after_it() {
    let Some(mut cluster) = SmallDisks::coding_at_once(&[32; 6]) else { return };
    let ballast = cluster.occupy(0, RESERVE_BYTES / 2);
    eventually("the disk is reported", LIMIT, || {
        crate::health::health(&cluster.master).to_string().contains("\"is_low\":true").then_some(())
    });
    grow(&cluster.master, 1);
    let mut fids = Vec::new();
    while fids.len() * FILE_BYTES < 4 * MB {
        fids.extend(cluster.store(FILE_BYTES).into_iter().filter(|fid| fid.starts_with("1,")));
    }
    cluster.await_code("3+2");

    fs::remove_file(&ballast).unwrap();
    let before = cluster.await_code("4+2")["stored_bytes"].as_u64().unwrap();
    cluster.occupy(0, RESERVE_BYTES / 2);
    fids.iter().step_by(2).for_each(|fid| cluster.delete(fid));
    administer(&cluster.master, &["volume", "vacuum", "--volume", "1"]);
    eventually("the space is back", LIMIT, || {
        (cluster.await_code("4+2")["stored_bytes"].as_u64()? < before * 2 / 3).then_some(())
    });
    cluster.needles.assert_kept(&cluster.master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_that_is_coded_on_nearly_full_disks_takes_deletes() {
    let Some(mut cluster) = SmallDisks::start(&[20; 4], "5MB", "8MB") else { return };
    grow(&cluster.master, 1);
    cluster.spread(1, 4 * MB / FILE_BYTES);
    let (fid, _) =
        eventually("an upload", LIMIT, || try_put(&cluster.master, &mut cluster.needles, 100));
    // A shard of 2 MB fits, and leaves too little for a further volume.
    (0..4).for_each(|server| drop(cluster.occupy(server, RESERVE_BYTES + 5 * MB / 2)));
    administer(&cluster.master, &["volume", "encode", "1"]);
    eventually("three stubs", LIMIT, || {
        (cluster.await_code("2+2")["log_replicas"] == 3).then_some(())
    });
    cluster.delete(&fid);
    cluster.needles.assert_kept(&cluster.master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_emptied_coded_volumes_hold_no_slots() {
    let master_flags = ["--volume-size-limit=1MB", "--erasure-after=0"];
    let Some(mut cluster) = SmallDisks::start_with(&[32; 4], &master_flags, &["--max-volumes=1"])
    else {
        return;
    };
    for _ in 0..3 {
        let fids = cluster.store(2 * MB);
        eventually("a coded volume", LIMIT, || cluster.coded_volumes().pop());
        fids.iter().for_each(|fid| cluster.delete(fid));
    }
    cluster.store(FILE_BYTES);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_disk_of_the_same_size_replaces_a_full_one() {
    let Some(mut cluster) = SmallDisks::start(&[20; 2], "4MB", "8MB") else { return };
    // The last volume is empty, so it is repaired when the new disk is as full as the old one was.
    grow(&cluster.master, 5);
    cluster.exhaust(4);
    assert!(cluster.free_bytes(0) < RESERVE_BYTES);
    let lost = cluster.servers[0].volume_url().replace("http://", "");
    cluster.servers[0].kill9();
    administer(&cluster.master, &["cluster", "forget", &lost]);
    await_finding(&cluster.master, "VOLUME_UNDER_REPLICATED");

    cluster.add_server(20).await_ready();
    // File systems differ in their overhead.
    cluster.occupy(2, cluster.free_bytes(2) - FILE_BYTES / 2);
    eventually("every volume has two replicas", LIMIT, || {
        (crate::health::health(&cluster.master)["tolerance"]["servers"] == 1).then_some(())
    });
    cluster.needles.assert_kept(&cluster.master);
}
