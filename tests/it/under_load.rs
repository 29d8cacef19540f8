//! Three machines, each a master and a volume server, under continuous load from the client
//! library. No request fails, whichever server restarts or crashes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{JoinHandle, sleep},
    time::Duration,
};

use dulse_client::{Client, ClientError, Source, UploadOptions};
use dulse_shared::{clock::Clock, id::Fid};

use crate::{
    copies::cluster,
    harness::{Server, dulse, eventually, run},
    masters::{Addresses, ready},
    needles::body,
};

const CLIENTS: u64 = 4;
/// One in this many files is deleted.
const DELETED: u64 = 8;
/// The pause between a client's rounds. It bounds the number of files, all of which are verified at
/// the end.
const PAUSE: Duration = Duration::from_millis(5);
const WHOLE_LIMIT: Duration = Duration::from_secs(60);

/// The files that one client has stored and deleted, and its failures.
#[derive(Default)]
pub struct Files {
    kept: Vec<(Fid, Vec<u8>)>,
    deleted: Vec<Fid>,
    failed: Vec<String>,
}

/// Clients that upload, read and delete until they are told to stop.
pub struct Load {
    is_done: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Files>>,
}

pub(crate) fn in_runtime<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

impl Load {
    pub fn start(masters: &str) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let start = |number: u64| {
            let is_done = is_done.clone();
            let masters = masters.to_owned();
            std::thread::spawn(move || in_runtime(work(number, &masters, &is_done)))
        };
        let clients = (0..CLIENTS).map(start).collect();
        Self { is_done, clients }
    }

    pub fn stop(self) -> Vec<Files> {
        self.is_done.store(true, Ordering::Relaxed);
        self.clients.into_iter().map(|client| client.join().unwrap()).collect()
    }
}

async fn work(number: u64, masters: &str, is_done: &AtomicBool) -> Files {
    let client = Client::new(&masters.split(',').collect::<Vec<_>>()).unwrap();
    let mut files = Files::default();
    let mut round = 0;
    while !is_done.load(Ordering::Relaxed) {
        round += 1;
        let data = body(round * CLIENTS + number, 1_000);
        match client.upload(&Source::from(data.clone()), &UploadOptions::default()).await {
            Ok(stored) => files.kept.push((stored.fid, data)),
            Err(error) => files.failed.push(format!("upload: {error}")),
        }
        if round % DELETED == 0 {
            let (fid, _) = files.kept.swap_remove(files.kept.len() / 2);
            match client.delete(fid).await {
                Ok(_) => files.deleted.push(fid),
                Err(error) => files.failed.push(format!("delete {fid}: {error}")),
            }
        }
        let (fid, data) = &files.kept[files.kept.len() / 3];
        if let Err(error) = read(&client, *fid, data).await {
            files.failed.push(error);
        }
        tokio::time::sleep(PAUSE).await;
    }
    files
}

async fn read(client: &Client, fid: Fid, expected: &[u8]) -> Result<(), String> {
    let found = async { client.read(fid).await?.into_bytes(1 << 20).await };
    match found.await {
        Ok(found) if found == expected => Ok(()),
        Ok(_) => Err(format!("{fid} has other bytes than were stored")),
        Err(error) => Err(format!("read {fid}: {error}")),
    }
}

/// Asserts that no request failed, and that all acknowledged writes and deletes are in effect.
pub fn check(masters: &str, all: Vec<Files>) {
    let mut kept = 0;
    let mut deleted = 0;
    in_runtime(async {
        let client = Client::new(&masters.split(',').collect::<Vec<_>>()).unwrap();
        for files in all {
            assert!(files.failed.is_empty(), "{} failed: {:#?}", files.failed.len(), files.failed);
            for (fid, data) in &files.kept {
                read(&client, *fid, data).await.unwrap();
            }
            for fid in &files.deleted {
                let found = client.read(*fid).await;
                assert!(matches!(found, Err(ClientError::NotFound(_))), "{fid} is back");
            }
            (kept, deleted) = (kept + files.kept.len(), deleted + files.deleted.len());
        }
    });
    println!("{kept} files are there, {deleted} that were deleted are not; no request failed");
    assert!(kept > 100, "{kept} files: nothing was looked at");
}

fn machines(addresses: &Addresses) -> Vec<Server> {
    let flags = ["--default-replication=001", "--repair-delay=2s", "--max-volumes=50"];
    let machines = ready((0..3).map(|n| addresses.both(n, &flags)).collect());
    wait_until_whole(addresses);
    machines
}

fn wait_until_whole(addresses: &Addresses) {
    let wanted = ["cluster", "wait", "--healthy", "--servers=3", "--timeout=1s"];
    eventually("everything is whole", WHOLE_LIMIT, || {
        let waited = run(dulse().args(wanted).env("DULSE_MASTER", &addresses.peers));
        waited.status.success().then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_no_request_fails_while_three_machines_are_restarted_one_by_one() {
    let addresses = Addresses::choose();
    let mut machines = machines(&addresses);
    let load = Load::start(&addresses.peers);
    for machine in &mut machines {
        sleep(Duration::from_secs(1));
        assert!(machine.terminate().success());
        let log = machine.stderr();
        assert!(!log.contains("aborting requests"), "writes waited for each other: {log}");
        machine.restart();
        wait_until_whole(&addresses);
    }
    check(&addresses.peers, load.stop());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_no_request_fails_while_each_of_three_machines_dies_once() {
    let addresses = Addresses::choose();
    let mut machines = machines(&addresses);
    let load = Load::start(&addresses.peers);
    for (n, machine) in machines.iter_mut().enumerate() {
        sleep(Duration::from_secs(1));
        machine.kill9();
        // Long enough that the two others have copies of everything.
        sleep(Duration::from_secs(5));
        machine.restart();
        let begin = Clock::System.boot();
        wait_until_whole(&addresses);
        let took = Clock::System.since(begin);
        println!("machine {n} was away for 5 s; {took:?} after its return everything is whole");
    }
    check(&addresses.peers, load.stop());
}

#[test]
fn without_masters_the_library_reads_and_deletes_what_it_knows() {
    let (mut master, _servers) = cluster(2);
    in_runtime(async {
        let client = Client::new(&[master.master_address()]).unwrap();
        let mut files = Vec::new();
        for n in 0..20 {
            let data = body(n, 1_000);
            let stored = client
                .upload(&Source::from(data.clone()), &UploadOptions::default())
                .await
                .unwrap();
            read(&client, stored.fid, &data).await.unwrap();
            files.push((stored.fid, data));
        }
        master.kill9();
        let away = std::env::var("DULSE_AWAY_SECS").map_or(5, |secs| secs.parse().unwrap());
        let clock = Clock::System;
        let mut reads = 0;
        let begin = clock.boot();
        while clock.since(begin) < Duration::from_secs(away) {
            let (fid, data) = &files[reads % files.len()];
            read(&client, *fid, data).await.unwrap();
            reads += 1;
            tokio::time::sleep(PAUSE).await;
        }
        println!("{reads} reads in {away} s without a master, none failed");
        client.delete(files[0].0).await.unwrap();
    });
}
