//! Drives a few volumes through the stages with an operator's commands, and keeps needles in them that no
//! user touches.

use std::{
    collections::BTreeMap,
    fs::{self, OpenOptions},
    os::unix::fs::FileExt,
    path::Path,
    thread::{self, sleep},
    time::Duration,
};

use dulse_shared::id::{Fid, VolumeId};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use super::{
    observe::{self, LIMIT, SHARD, Sight},
    plan::Stage,
};
use crate::{
    client::Client,
    cluster::{Cluster, POLL},
    history::{Operation, Stopwatch},
    process::{Process, eventually},
};

/// With five servers, the first code leaves a spare server for repairs and the second does not.
const CODES: [&str; 2] = ["2+2", "3+2"];
const VOLUMES: u32 = 3;
/// Needle sizes that together exceed one stripe of either code.
const LARGE_NEEDLES: [usize; 2] = [1_200_000, 1_500_000];
const SMALL_NEEDLES: usize = 30;
const SMALL_BYTES: usize = 40_000;
/// The number of needles per volume that are never deleted.
const KEPT: usize = 12;
const PAGE_BYTES: u64 = 4096;
const FLIPS_PER_SHARD: usize = 4;
/// The minimum number of members of a volume.
const REPLICAS: usize = 2;
const READERS: usize = 4;

pub struct Operator {
    client: Client,
    readers: [Client; READERS],
    rng: StdRng,
    /// The needles of each volume, and how many of them, from the first on, were not deleted.
    needles: BTreeMap<VolumeId, (Vec<Fid>, usize)>,
}

impl Operator {
    /// Creates and fills the volumes.
    pub fn new(cluster: &Cluster, stopwatch: &Stopwatch, mut rng: StdRng) -> Self {
        let mut client = Client::new("operator".to_owned(), cluster, stopwatch);
        let grow = format!("{}/vol/grow?count={VOLUMES}", cluster.masters()[0].1);
        eventually("the volumes are created", LIMIT, || cluster.http().json(&grow));
        let mut needles = BTreeMap::new();
        for volume in (1..=VOLUMES).map(|id| id.to_string().parse().unwrap()) {
            let small = (0..SMALL_NEEDLES).map(|_| rng.random_range(0..SMALL_BYTES));
            let upload = |len| eventually("an upload", LIMIT, || client.upload_to(volume, len));
            let fids: Vec<Fid> = LARGE_NEEDLES.into_iter().chain(small).map(upload).collect();
            needles.insert(volume, (fids, LARGE_NEEDLES.len() + SMALL_NEEDLES));
        }
        let readers =
            std::array::from_fn(|n| Client::new(format!("reader {n}"), cluster, stopwatch));
        Self { client, readers, rng, needles }
    }

    /// Returns a volume that can enter the stage. If none can, encodes or decodes one first.
    pub fn prepare(&mut self, cluster: &Cluster, stage: Stage) -> VolumeId {
        let volumes: Vec<VolumeId> = self.needles.keys().copied().collect();
        eventually(&format!("a volume can enter {stage:?}"), LIMIT, || {
            observe::await_convergence(cluster);
            let is_ready = |volume: &&VolumeId| {
                let is_coded = Sight::of(cluster, **volume).config.coding.is_some();
                stage == Stage::Switching || is_coded == (stage != Stage::Encoding)
            };
            let ready: Vec<&VolumeId> = volumes.iter().filter(is_ready).collect();
            if ready.is_empty() {
                let volume = *volumes.choose(&mut self.rng).unwrap();
                let mut command = match stage {
                    Stage::Encoding => self.begin(cluster, volume, Stage::Decoding),
                    _ => self.encode(cluster, volume),
                };
                // If the command is refused, the next poll repeats it.
                command.wait_for_exit();
            }
            ready.choose(&mut self.rng).map(|volume| **volume)
        })
    }

    /// Starts the command that takes a prepared volume into the stage.
    pub fn begin(&mut self, cluster: &Cluster, volume: VolumeId, stage: Stage) -> Process {
        let id = volume.to_string();
        match stage {
            Stage::Decoding => cluster.start_command(&["volume", "decode", &id]),
            Stage::Repair => {
                self.damage_shard(cluster, volume);
                cluster.start_command(&["volume", "scrub", "--volume", &id])
            }
            Stage::Vacuum if self.rng.random_ratio(2, 3) && self.give_garbage(cluster, volume) => {
                let words = ["volume", "vacuum", "--volume", &id, "--garbage-threshold", "0"];
                cluster.start_command(&words)
            }
            Stage::Encoding | Stage::Vacuum | Stage::Switching => self.encode(cluster, volume),
        }
    }

    /// Completes a vacuum that has failed. Otherwise the members wait for the leader's next attempt, and their
    /// scrubs wait for them.
    pub fn finish_vacuum(&mut self, cluster: &Cluster, volume: VolumeId) {
        observe::await_convergence(cluster);
        if !is_vacuum_allowed(cluster, volume) {
            self.encode(cluster, volume).wait_for_exit();
        }
    }

    /// Starts encoding the volume with a code other than its current one.
    fn encode(&mut self, cluster: &Cluster, volume: VolumeId) -> Process {
        let present = Sight::of(cluster, volume).generation().map(|old| old.code.to_string());
        let others: Vec<&str> =
            CODES.into_iter().filter(|code| Some(*code) != present.as_deref()).collect();
        let code = others.choose(&mut self.rng).unwrap();
        cluster.start_command(&["volume", "encode", &volume.to_string(), "--code", code])
    }

    /// Removes or corrupts one shard.
    fn damage_shard(&mut self, cluster: &Cluster, volume: VolumeId) {
        let servers = cluster.volume_servers();
        let shards = servers.iter().flat_map(|name| observe::files(cluster, name, volume, SHARD));
        let shards: Vec<_> = shards.collect();
        let shard = shards.choose(&mut self.rng).expect("a coded volume has shards");
        if self.rng.random() {
            // The server may have just discarded the shard.
            drop(fs::remove_file(shard));
        } else {
            corrupt_pages(shard, &mut self.rng);
        }
    }

    /// Tries to delete a needle, if the volume can be vacuumed and has one to spare.
    fn give_garbage(&mut self, cluster: &Cluster, volume: VolumeId) -> bool {
        let (fids, live) = self.needles.get_mut(&volume).unwrap();
        let has_spare = *live > KEPT && is_vacuum_allowed(cluster, volume);
        if has_spare {
            *live -= 1;
            self.client.delete_anywhere(fids[*live]);
        }
        has_spare
    }

    /// The needles that the operator has uploaded, including deleted ones.
    pub fn needles(&self) -> Vec<Fid> {
        self.needles.values().flat_map(|(fids, _)| fids).copied().collect()
    }

    /// Reads the needles from every member. Returns a finding for each needle that a member does
    /// not serve within `limit`.
    pub fn read_back(&mut self, cluster: &Cluster, fids: &[Fid], limit: Duration) -> Vec<String> {
        let master = cluster.masters().choose(&mut self.rng).unwrap().clone();
        let shares = fids.chunks(fids.len().div_ceil(READERS));
        let unread: Vec<Fid> = thread::scope(|scope| {
            let master = &master;
            let work = self.readers.iter_mut().zip(shares);
            let threads: Vec<_> = work
                .map(|(reader, share)| scope.spawn(move || read_all(reader, master, share, limit)))
                .collect();
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        unread.iter().map(|fid| format!("{fid} is unreadable on a member")).collect()
    }

    pub fn into_operations(self) -> Vec<Operation> {
        self.readers.into_iter().chain([self.client]).flat_map(Client::into_operations).collect()
    }
}

/// Returns the needles that a member still does not serve `limit` after the first pass.
fn read_all(
    reader: &mut Client,
    master: &(String, String),
    fids: &[Fid],
    limit: Duration,
) -> Vec<Fid> {
    let mut unread = fids.to_vec();
    let mut retrying = None;
    loop {
        unread.retain(|fid| !reader.get_each_copy(master, *fid, REPLICAS));
        if unread.is_empty() || retrying.get_or_insert_with(Stopwatch::start).now().0 >= limit {
            return unread;
        }
        sleep(POLL);
    }
}

/// After a failed attempt, the leader does not vacuum a volume for a minute.
fn is_vacuum_allowed(cluster: &Cluster, volume: VolumeId) -> bool {
    let status = observe::status(cluster);
    status.is_some_and(|status| status.failures.iter().all(|failure| failure.volume != volume))
}

/// Inverts bytes in a few pages of a shard. Returns false if the shard has no pages.
pub fn corrupt_pages(shard: &Path, rng: &mut StdRng) -> bool {
    let Ok(file) = OpenOptions::new().read(true).write(true).open(shard) else { return false };
    let paged_bytes = file.metadata().unwrap().len() / PAGE_BYTES * PAGE_BYTES;
    if paged_bytes == 0 {
        return false;
    }
    for _ in 0..FLIPS_PER_SHARD {
        let mut byte = [0];
        let offset = rng.random_range(0..paged_bytes);
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[!byte[0]], offset).unwrap();
    }
    file.sync_data().unwrap();
    true
}
