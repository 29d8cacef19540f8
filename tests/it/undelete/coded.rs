//! Undeletes in clusters whose volumes are erasure-coded, moved and rewritten.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};

use super::{VACUUM, files_with, now};
use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::get,
    needles::body,
    scrubs::damage,
    site::{LIMIT, Site},
};

struct Cluster {
    master: Server,
    servers: Vec<Server>,
}

impl Cluster {
    fn start(servers: usize) -> Self {
        let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
        let mut servers: Vec<_> = (0..servers).map(|_| master.volume_server().spawn()).collect();
        servers.iter_mut().for_each(|server| server.await_ready());
        Self { master, servers }
    }

    fn site(&self) -> Site {
        Site::of(&self.master, &self.servers[0])
    }

    fn await_health(&self) {
        self.site().expect(
            0,
            &format!("cluster wait --healthy --servers={} --timeout=100s", self.servers.len()),
        );
    }

    fn restart(&mut self, server: usize) {
        self.servers[server].kill9();
        self.servers[server].restart();
    }

    fn holders_of(&self, content: &[u8]) -> Vec<String> {
        self.servers.iter().flat_map(|server| files_with(server.dir(), content)).collect()
    }

    fn coded_volumes(&self) -> usize {
        let status = get(&format!("{}/cluster/erasure-coding", self.master.master_url())).json();
        status["volumes"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|volume| volume["stage"] == "coded")
            .count()
    }
}

fn volumes_of<'a>(fids: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    let volumes: BTreeSet<_> = fids.into_iter().map(|fid| fid.split_once(',').unwrap().0).collect();
    volumes.into_iter().collect()
}

/// Maps `items` on several threads.
fn in_parallel<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    thread::scope(|scope| {
        let parts = items.chunks(items.len().div_ceil(8));
        let threads: Vec<_> =
            parts.map(|part| scope.spawn(|| part.iter().map(&work).collect::<Vec<_>>())).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_two_thousand_files_return_to_coded_volumes_after_a_vacuum_and_a_restart() {
    let mut cluster = Cluster::start(5);
    let site = &cluster.site();
    let files = in_parallel(&(0..2_600).collect::<Vec<u64>>(), |seed| {
        let content = body(*seed, 250 + *seed as usize);
        match seed % 100 {
            0 => {
                (site.store("photos", "cm=true", &site.store_chunks("photos", &content).0), content)
            }
            _ => (site.store("photos", "", &content), content),
        }
    });
    let volumes = volumes_of(files.iter().map(|(fid, _)| fid));
    site.expect(0, &format!("volume encode {} --code=3+2", volumes.join(" ")));
    cluster.await_health();
    let (doomed, others) = files.split_at(2_000);
    site.delete(&others[0].0);

    let is_done = AtomicBool::new(false);
    let uploaded = thread::scope(|scope| {
        let _stop = SetOnDrop(&is_done);
        let uploader = scope.spawn(|| {
            let contents = (10_000..)
                .take_while(|_| !is_done.load(Ordering::Relaxed))
                .map(|seed| body(seed, 500));
            contents
                .map(|content| (site.store("uploads", "", &content), content))
                .collect::<Vec<_>>()
        });
        let since = now();
        in_parallel(doomed, |(fid, _)| site.delete(fid));
        site.expect(0, VACUUM);
        cluster.await_health();
        (0..5).for_each(|server| cluster.restart(server));
        cluster.await_health();
        let holders = cluster.holders_of(&doomed[1].1);
        assert!(holders.iter().filter(|path| path.ends_with(".saved")).count() > 1, "{holders:?}");
        let printed = site.expect(0, &format!("undelete --since={since}"));
        assert!(printed.contains("2000 restored, 0 replaced, 0 unchanged"), "{printed}");
        is_done.store(true, Ordering::Relaxed);
        uploader.join().unwrap()
    });

    assert_eq!(cluster.coded_volumes(), volumes.len());
    assert_eq!(site.read(&others[0].0), None);
    let kept: Vec<_> = doomed.iter().chain(&others[1..]).chain(&uploaded).collect();
    in_parallel(&kept, |(fid, content)| assert!(site.read(fid).as_ref() == Some(content), "{fid}"));
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restored_record_of_a_stub_is_scrubbed_repaired_and_exported() {
    let mut cluster = Cluster::start(3);
    let site = cluster.site();
    let content = body(1, 64);
    let fid = site.store("", "", &content);
    let volume = volumes_of([&fid])[0];
    site.try_put(&format!("{fid}_1"), &body(2, 100_000)).unwrap();
    site.delete(&fid);
    site.expect(0, &format!("volume encode {volume} --code=2+1"));
    cluster.await_health();
    site.expect(0, &format!("undelete {fid}"));

    let stubs =
        || cluster.holders_of(&content).into_iter().filter(|path| path.ends_with(".dat")).count();
    assert_eq!(stubs(), 2);
    let has_it = |server: &Server| {
        files_with(server.dir(), &content).iter().any(|path| path.ends_with(".dat"))
    };
    let member = cluster.servers.iter().position(has_it).unwrap();
    damage(&cluster.servers[member], &content);
    assert_eq!(stubs(), 1);
    site.command(&["volume", "scrub"]);
    eventually("the repair", LIMIT, || (stubs() == 2).then_some(()));
    site.expect(0, "volume scrub");

    cluster.servers.iter_mut().for_each(|server| server.kill9());
    let out = tempfile::tempdir().unwrap();
    let mut export = dulse();
    export.arg("export").arg(cluster.servers[member].dir()).arg("--to").arg(out.path());
    for server in &cluster.servers {
        export.arg("--shards").arg(server.dir());
    }
    let output = run(&mut export);
    assert_eq!(files_with(out.path(), &content).len(), 1, "{output:?}");
}

/// Runs one of an operator's commands on `volume`. It may be refused.
fn rewrite(site: &Site, volume: &str, to: &str, rng: &mut StdRng) {
    let shown = get(&format!("{}/dir/lookup?volumeId={volume}", site.master_url)).json();
    let from = shown["locations"][0]["url"].as_str().unwrap_or(to);
    site.command(&match rng.random_range(0..6) {
        0 | 1 => vec!["volume", "encode", volume, "--code=2+1"],
        2 => vec!["volume", "decode", volume],
        3 => vec!["volume", "move", volume, "--from", from, "--to", to],
        _ => VACUUM.split(' ').collect(),
    });
}

fn run_history(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(4);
    let site = &cluster.site();
    let first = site.store("", "", &body(0, 50_000));
    let volume = volumes_of([&first])[0];
    let mut files = BTreeMap::new();
    for number in 1..=60 {
        // These keys lie far above those that the master assigns.
        let fid = format!("{first}_{}", 1_000 + number);
        let content = body(seed * 1_000 + number, rng.random_range(64..5_000));
        site.try_put(&fid, &content).unwrap();
        files.insert(fid, content);
    }
    let mut deleted = BTreeSet::new();
    for _ in 0..7 {
        let doomed = files.keys().sample(rng, 8);
        let returning: Vec<String> = deleted.iter().cloned().sample(rng, 5);
        let doomed: Vec<_> = doomed.into_iter().filter(|fid| !returning.contains(fid)).collect();
        let to = cluster.servers[rng.random_range(0..4)].volume_address();
        thread::scope(|scope| {
            scope.spawn(|| doomed.iter().for_each(|fid| site.delete(fid)));
            // A volume that is changing its epoch can leave the search incomplete.
            let undelete =
                [&["undelete"][..], &returning.iter().map(String::as_str).collect::<Vec<_>>()]
                    .concat();
            if !returning.is_empty() {
                scope.spawn(move || {
                    eventually("an undelete", LIMIT, || {
                        site.command(&undelete).status.success().then_some(())
                    })
                });
            }
            rewrite(site, volume, &to, rng);
        });
        deleted.retain(|fid| !returning.contains(fid));
        deleted.extend(doomed.into_iter().cloned());
        if rng.random_bool(0.3) {
            cluster.restart(rng.random_range(1..4));
        }
        cluster.await_health();
        for (fid, content) in &files {
            let expected = if deleted.contains(fid) { None } else { Some(content) };
            assert!(site.read(fid).as_ref() == expected, "seed {seed}: {fid}");
        }
    }
    site.expect(0, "undelete --since=1h");
    assert!(
        files.iter().all(|(fid, content)| site.read(fid).as_ref() == Some(content)),
        "seed {seed}"
    );

    site.expect(0, &format!("volume encode {volume} --code=2+1"));
    files.keys().for_each(|fid| site.delete(fid));
    cluster.await_health();
    site.expect(0, "volume vacuum --erase --yes");
    // A shard's pages cut a file, but not both halves of this prefix.
    for marker in files.values().flat_map(|content| content[..64].chunks(32)) {
        assert_eq!(cluster.holders_of(marker), [""; 0], "seed {seed}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_deleted_files_outlast_every_rewrite_until_they_are_erased() {
    (0..3).for_each(run_history);
}
