//! The S3 workload: random requests on a few shared keys.
//!
//! The keys change in generations. That bounds the checker's search, and leaves many objects that
//! are never overwritten and must survive all remaining faults.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{JoinHandle, sleep, spawn},
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{
    client::{Client, Failure, PART_BYTES},
    model::{Condition, Event, Operation, PLAIN, VERSIONED, Version},
};
use crate::catalog_file::CANARY_KEY;

const CLIENTS: u64 = 4;
const KEYS_PER_BUCKET: usize = 2;
const OPERATIONS_PER_GENERATION: usize = 80;
/// The checker tries every order of a key's writes with unknown outcome.
const UNKNOWN_PER_GENERATION: usize = 3;
/// Clients start their requests on the same tick, so that they race although the load is light.
const TICK_MS: u64 = 40;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// Running clients. They stop when this is dropped.
pub struct Workload {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    is_stopping: AtomicBool,
    generation: Mutex<Generation>,
    history: Mutex<Vec<Operation>>,
}

#[derive(Default)]
struct Generation {
    number: u32,
    operations: usize,
    unknown: usize,
    /// The acknowledged writes of each path.
    written: BTreeMap<String, Vec<Version>>,
}

impl Workload {
    /// Starts one client for each gateway, so that a hanging one does not stall them all. The rest
    /// pick a gateway for each request.
    pub fn start(gateways: &[Client], seed: u64) -> Self {
        let shared = Arc::new(Shared::default());
        let start = |number: u64| {
            let own = gateways.get(number as usize).map_or(gateways, std::slice::from_ref);
            let shared = Arc::clone(&shared);
            let gateways = own.to_vec();
            spawn(move || shared.run(gateways, StdRng::seed_from_u64(seed * CLIENTS + number)))
        };
        Self { threads: (0..CLIENTS).map(start).collect(), shared }
    }

    /// How many requests of each S3 operation have had a definite response so far.
    pub fn counts(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for operation in self.shared.history.lock().iter().filter(|found| found.end.is_some()) {
            *counts.entry(operation.name).or_default() += 1;
        }
        counts
    }

    /// Stops the clients and returns their history.
    pub fn stop(mut self) -> Vec<Operation> {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
        std::mem::take(&mut self.shared.history.lock())
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn run(&self, mut gateways: Vec<Client>, mut rng: StdRng) {
        while !self.is_stopping.load(Ordering::Relaxed) {
            let chosen = rng.random_range(0..gateways.len());
            let client = &mut gateways[chosen];
            let now_ms = client.stopwatch.now().0.as_millis() as u64;
            sleep(Duration::from_millis(TICK_MS - now_ms % TICK_MS));
            let outcome = self.request(client, &mut rng);
            self.generation.lock().note(&client.history);
            self.history.lock().append(&mut client.history);
            if outcome.is_err() {
                sleep(PAUSE_AFTER_FAILURE);
            }
        }
    }

    fn request(&self, client: &mut Client, rng: &mut StdRng) -> Result<(), Failure> {
        let bucket = [PLAIN, VERSIONED].choose(rng).unwrap();
        let generation = self.generation.lock().number;
        let prefix = format!("{bucket}/{generation}-");
        let paths: Vec<String> = (0..KEYS_PER_BUCKET).map(|n| format!("{prefix}{n}")).collect();
        let path = paths.choose(rng).unwrap();
        let written = self.generation.lock().written.get(path).cloned().unwrap_or_default();
        let latest = written.last().and_then(|version| version.etag.clone());
        let condition = if rng.random_bool(0.4) {
            latest.map_or(Condition::IfAbsent, Condition::IfMatch)
        } else {
            Condition::Always
        };
        let ids: Vec<String> =
            written.into_iter().rev().filter_map(|found| found.id).take(3).collect();
        match rng.random_range(0..100) {
            0..35 => client.put(path, &body(rng, 100_000), "text/plain", condition),
            35..42 => client.put_parts(path, &body(rng, PART_BYTES + 100), condition),
            42..54 => client.delete(path),
            54..66 if !ids.is_empty() => {
                client.delete_versions(path, &ids.sample(rng, 2).cloned().collect::<Vec<_>>())
            }
            66..76 if !ids.is_empty() => client.get_version(path, ids.choose(rng).unwrap()),
            76..83 => client.list(&prefix, &paths),
            83..87 => client.get(&format!("{PLAIN}/{CANARY_KEY}")),
            87..90 => client.get(&format!("{bucket}/{}-0", rng.random_range(0..=generation))),
            90..95 if *bucket == VERSIONED => hide_and_reveal(client, path),
            _ => client.get(path),
        }
    }
}

impl Generation {
    fn note(&mut self, operations: &[Operation]) {
        for operation in operations {
            self.operations += 1;
            if operation.end.is_none() {
                self.unknown += 1;
            } else if let Event::Write(_, version) = &operation.event {
                self.written.entry(operation.path.clone()).or_default().push(version.clone());
            }
        }
        if self.operations >= OPERATIONS_PER_GENERATION || self.unknown >= UNKNOWN_PER_GENERATION {
            *self = Self { number: self.number + 1, ..Self::default() };
        }
    }
}

/// Stacks two delete markers and removes both at once, which random requests seldom do.
fn hide_and_reveal(client: &mut Client, path: &str) -> Result<(), Failure> {
    client.delete(path)?;
    client.delete(path)?;
    let marker = |operation: &Operation| match &operation.event {
        Event::Write(_, version) => version.id.clone(),
        _ => None,
    };
    let markers: Vec<String> = client.history.iter().rev().filter_map(marker).collect();
    if !markers.is_empty() {
        client.delete_versions(path, &markers)?;
    }
    client.get(path)
}

/// A unique body: short, or now and then about `large_bytes` long.
fn body(rng: &mut StdRng, large_bytes: usize) -> Vec<u8> {
    let line = format!("{:032x}\n", rng.random::<u128>());
    let bytes = if rng.random_ratio(1, 40) { large_bytes } else { rng.random_range(1..2_000) };
    line.repeat(bytes.div_ceil(line.len())).into_bytes()
}
