//! The protocol in the real engine: volume servers on simulated disks and the leader's planner,
//! under one seeded scheduler.
//!
//! Messages are delayed or lost, and data is sent ahead of them. Servers are killed, lose power and restart, and volumes are
//! compacted meanwhile. Reads must return acknowledged writes and nothing else, and in the end both
//! replicas must be equal.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::Path,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use dulse_master_core::{
    placement::ReplicaTarget,
    plan::replication::{CopyView, VolumeView, plan_epoch},
};
use dulse_master_raft::cluster_state::{ClusterState, Command};
use dulse_shared::{
    clock::{BootTime, Clock},
    id::{ClusterId, Collection, Cookie, NeedleKey, ServerId, Ttl, VolumeId},
    net::metrics::Metrics,
    wire::{Condition, DiskType, Incarnation, LEASE, LogReport, VolumeConfig, VolumeState},
};
use dulse_volume::{
    config::{DirConfig, DirLimits},
    disk::{
        Disk, VolumeFile, open_data_dirs, read_exact_at, simulated::SimulatedDisk, staged_path,
    },
    engine::{
        clock_trust::ClockTrust,
        lease::Lease,
        log::{Incoming, Job, Outbox, Outcome, Outgoing, Snapshot, Write},
        metrics::EngineMetrics,
        open::Opener,
        retention::Retention,
        volume::{Shared, Volume},
    },
    format::{NeedleMeta, NewNeedle, OffsetWidth},
    io::reader::{Found, ReadError, read_needle},
    replica::Reads,
    store::Store,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::sync::{mpsc::UnboundedReceiver, oneshot};

use crate::ahead::{Fate, SentAhead};

const SEEDS: u64 = 10;
const EXHAUSTIVE_SEEDS: u64 = 200;
const STEPS: usize = 1500;
const SERVERS: usize = 3;
const KEYS: u64 = 5;
const COOKIE: Cookie = Cookie(7);
const CLUSTER: u128 = 9;
const DIR: &str = "/data";

/// A simulated machine, whose disk outlives its server.
struct Machine {
    id: ServerId,
    disk: SimulatedDisk,
    run: u64,
    server: Option<Server>,
    /// Whether the machine is partitioned from other servers. Clients still reach it.
    is_cut_off: bool,
}

struct Server {
    store: Store,
    jobs: UnboundedReceiver<Job>,
    /// The outgoing messages, by receiver.
    lines: BTreeMap<ServerId, (VecDeque<Outgoing>, Vec<UnboundedReceiver<Outgoing>>)>,
}

/// One write of a key, or the key's initial absence.
struct Written {
    /// The written value, or `None` for a delete.
    value: Option<u64>,
    begin: usize,
    /// The step at which the write was acknowledged.
    end: Option<usize>,
    response: Option<oneshot::Receiver<Outcome>>,
}

struct World {
    rng: StdRng,
    clock: Clock,
    machines: Vec<Machine>,
    state: ClusterState,
    reports: BTreeMap<ServerId, LogReport>,
    leases: BTreeMap<ServerId, BootTime>,
    broken_since: Option<BootTime>,
    keys: BTreeMap<u64, Vec<Written>>,
    step: usize,
    acknowledged: usize,
    ahead: SentAhead,
}

fn volume_id() -> VolumeId {
    VolumeId::new(1).unwrap()
}

impl Machine {
    fn start(&mut self, clock: &Clock) {
        self.run += 1;
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let dirs = [DirConfig::at(Path::new(DIR)).with_limits(DirLimits::NONE)];
        let dirs = open_data_dirs(&disk, &dirs).unwrap();
        let (outbox, jobs) = Outbox::new();
        let shared = Shared {
            clock: clock.clone(),
            run: Incarnation(self.run),
            clock_trust: ClockTrust::new(clock.clone()),
            volume_size_limit_bytes: AtomicU64::new(30 << 30),
            max_needle_bytes: 1 << 20,
            metrics: EngineMetrics::register(&Metrics::default()),
            outbox,
            lease: Lease::default(),
            retention: Retention::default(),
            tombstones: Default::default(),
        };
        let opener = Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four };
        let store = Store::open(dirs, opener).unwrap();
        store.join(ClusterId::from(CLUSTER)).unwrap();
        self.id = store.server();
        self.server = Some(Server { store, jobs, lines: BTreeMap::new() });
    }

    fn volume(&self) -> Option<Arc<Volume>> {
        self.server.as_ref()?.store.volume(volume_id())
    }

    /// The server, if it is running and other servers can reach it.
    fn reached(&self) -> Option<&Server> {
        self.server.as_ref().filter(|_| !self.is_cut_off)
    }
}

impl Server {
    /// Collects the volume's outgoing messages. Returns the server from which it requests a file
    /// transfer, if any.
    fn collect(&mut self) -> Option<ServerId> {
        let mut copy = None;
        while let Ok(job) = self.jobs.try_recv() {
            match job {
                Job::Carry(line) => self.lines.entry(line.to).or_default().1.push(line.parcels),
                Job::Copy { from, .. } => copy = Some(from),
                Job::Mend { .. } => unreachable!("no disk spoils anything here"),
            }
        }
        for (waiting, receivers) in self.lines.values_mut() {
            for receiver in receivers {
                while let Ok(outgoing) = receiver.try_recv() {
                    waiting.push_back(outgoing);
                }
            }
        }
        copy
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let clock = Clock::manual(1_795_305_600_000_000_000);
        let machine = |n| Machine {
            id: ServerId::from(0),
            disk: SimulatedDisk::new(seed * 10 + n as u64),
            run: 0,
            server: None,
            is_cut_off: false,
        };
        let mut machines: Vec<Machine> = (0..SERVERS).map(machine).collect();
        machines.iter_mut().for_each(|machine| machine.start(&clock));
        let mut state = ClusterState::default();
        let members = machines.iter().take(2).map(|m| (m.id, Incarnation(m.run))).collect();
        state.apply(&Command::CreateVolumes {
            collection: Collection::default(),
            placement: "001".parse().unwrap(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            members: vec![members],
        });
        let config = state.volume(volume_id()).unwrap().clone();
        for machine in &machines[..2] {
            let store = &machine.server.as_ref().unwrap().store;
            store.create(ClusterId::from(CLUSTER), config.clone()).unwrap();
        }
        Self {
            rng: StdRng::seed_from_u64(seed),
            clock,
            machines,
            state,
            reports: BTreeMap::new(),
            leases: BTreeMap::new(),
            broken_since: None,
            keys: BTreeMap::new(),
            step: 0,
            acknowledged: 0,
            ahead: SentAhead::new(seed),
        }
    }

    fn config(&self) -> &VolumeConfig {
        self.state.volume(volume_id()).unwrap()
    }

    fn turn(&mut self) {
        self.step += 1;
        let n = self.rng.random_range(0..SERVERS);
        match self.rng.random_range(0..100) {
            0..25 => self.write(n),
            25..40 => self.read(n),
            40..82 => self.deliver(n),
            82..92 => self.lead(),
            92..96 => self.clock.advance(Duration::from_millis(self.rng.random_range(1..1500))),
            96 => self.compact(n),
            97 => self.start(n),
            _ => match self.rng.random_range(0..8) {
                0 => self.lose_messages(n),
                1 => self.stop(n),
                2 | 3 => self.machines[n].is_cut_off = !self.machines[n].is_cut_off,
                _ => {}
            },
        }
        self.collect_responses();
    }

    fn write(&mut self, n: usize) {
        let Some(volume) = self.machines[n].volume() else { return };
        let key = self.rng.random_range(1..=KEYS);
        let value = self.rng.random_ratio(3, 4).then_some(self.step as u64);
        let needle_key = NeedleKey::new(key).unwrap();
        let write = match value {
            Some(value) => {
                let data = Bytes::from(value.to_string().repeat(1 + key as usize * 40));
                let checksum = crc32c::crc32c(&data);
                let meta = NeedleMeta::default();
                let data = data.into();
                let cookie = COOKIE;
                Write::Put(NewNeedle { key: needle_key, cookie, data, checksum, meta })
            }
            None => Write::Delete { key: needle_key, cookie: COOKIE },
        };
        let response = volume.begin(vec![write]).pop();
        let written = Written { value, begin: self.step, end: None, response };
        self.keys.entry(key).or_default().push(written);
    }

    fn collect_responses(&mut self) {
        for writes in self.keys.values_mut() {
            writes.retain_mut(|written| {
                let Some(response) = &mut written.response else { return true };
                let outcome = match response.try_recv() {
                    Err(oneshot::error::TryRecvError::Empty) => return true,
                    Err(oneshot::error::TryRecvError::Closed) => None,
                    Ok(outcome) => Some(outcome),
                };
                written.response = None;
                match outcome {
                    Some(Ok(_)) => {
                        written.end = Some(self.step);
                        self.acknowledged += 1;
                        true
                    }
                    // The write may or may not have taken effect.
                    None | Some(Err(dulse_volume::engine::log::WriteError::Unknown(_))) => true,
                    Some(Err(_)) => false,
                }
            });
        }
    }

    fn read(&mut self, n: usize) {
        let key = self.rng.random_range(1..=KEYS);
        if let Some(found) = self.read_at(n, key) {
            self.check(key, found, n);
        }
    }

    /// A server's response, if it is immediate.
    fn read_at(&self, n: usize, key: u64) -> Option<Option<u64>> {
        let volume = self.machines[n].volume()?;
        let needle_key = NeedleKey::new(key).unwrap();
        match volume.reads(false) {
            Reads::Refused => return None,
            Reads::UnlessNewer if volume.published().has_newer(needle_key) => return None,
            Reads::UnlessNewer | Reads::Committed => {}
        }
        // A simulated disk never blocks.
        let read = futures_util::FutureExt::now_or_never(read_needle(&volume, needle_key, COOKIE));
        match read.unwrap() {
            Ok(Found::Whole(needle)) => {
                let text = std::str::from_utf8(&needle.data).unwrap();
                let value = &text[..text.len() / (1 + key as usize * 40)];
                Some(Some(value.parse().unwrap()))
            }
            Err(ReadError::NotFound) => Some(None),
            other => panic!("{other:?}"),
        }
    }

    /// Asserts that a read returned the value of a write that was not definitely replaced.
    fn check(&self, key: u64, found: Option<u64>, n: usize) {
        let writes = self.keys.get(&key).map_or(&[][..], Vec::as_slice);
        let is_replaced = |end: usize| {
            writes.iter().any(|other| other.begin > end && other.end.is_some_and(|e| e < self.step))
        };
        let is_first = found.is_none() && !is_replaced(0);
        let is_possible = writes.iter().any(|written| {
            written.value == found && written.end.is_none_or(|end| !is_replaced(end))
        });
        assert!(
            is_first || is_possible,
            "server {n} gave {found:?} for key {key} at {}",
            self.step
        );
    }

    /// Delivers one message if its receiver knows the epoch, or performs a file transfer.
    fn deliver(&mut self, n: usize) {
        let from = self.machines[n].id;
        if self.machines[n].is_cut_off {
            return;
        }
        let Some(server) = &mut self.machines[n].server else { return };
        if let Some(source) = server.collect() {
            self.copy(n, source);
            return;
        }
        let count = server.lines.len();
        let to = (count > 0).then(|| self.rng.random_range(0..count));
        let Some((to, (waiting, _))) = to.and_then(|at| server.lines.iter_mut().nth(at)) else {
            return;
        };
        let (to, Some(outgoing)) = (*to, waiting.front().cloned()) else { return };
        let target = self.machines.iter().find(|machine| machine.id == to).unwrap();
        let Some(volume) = target.reached().and_then(|_| target.volume()) else {
            return self.lose_messages(n);
        };
        if volume.config().epoch < outgoing.message.epoch {
            return;
        }
        let records = outgoing.records.map(|records| {
            let data = read_range(&*records.dat, records.range)?;
            self.ahead.receive(data)
        });
        // The records may have been truncated by now, or their buffer lost.
        if matches!(records, Some(None)) {
            return self.lose_messages(n);
        }
        let records = records.flatten();
        volume.hear(vec![Incoming { from, message: outgoing.message, records }]);
        if let Some(server) = &mut self.machines[n].server {
            server.lines.get_mut(&to).unwrap().0.pop_front();
        }
    }

    fn copy(&mut self, n: usize, from: ServerId) {
        let source = self.machines.iter().find(|machine| machine.id == from).unwrap();
        if source.is_cut_off {
            return;
        }
        let (Some(source), Some(here)) = (source.volume(), self.machines[n].volume()) else {
            return;
        };
        let epoch = here.config().epoch;
        let (snapshot, [dat, idx]) = Snapshot::with_pending_rows(&source).unwrap();
        let dir = Path::new(DIR);
        let name = here.name();
        let disk = &self.machines[n].disk;
        disk.put(
            &staged_path(&name.dat(dir)),
            read_range(&*dat, 0..snapshot.dat_len).unwrap().to_vec(),
        );
        disk.put(
            &staged_path(&name.idx(dir)),
            read_range(&*idx, 0..snapshot.idx_len).unwrap().to_vec(),
        );
        let store = &self.machines[n].server.as_ref().unwrap().store;
        store.replace_copy(&here, epoch, snapshot).unwrap();
    }

    fn lose_messages(&mut self, n: usize) {
        let Some(server) = &mut self.machines[n].server else { return };
        let _ = server.collect();
        for (to, _) in std::mem::take(&mut server.lines) {
            server.store.note_stuck(volume_id(), to);
        }
    }

    fn stop(&mut self, n: usize) {
        self.machines[n].server = None;
        if self.rng.random() {
            self.machines[n].disk.crash();
        }
    }

    fn start(&mut self, n: usize) {
        if self.machines[n].server.is_none() {
            self.machines[n].start(&self.clock);
        }
    }

    fn compact(&self, n: usize) {
        if let Some(volume) = self.machines[n].volume() {
            // The compaction may be refused.
            drop(volume.compact(&mut |_| true));
        }
    }

    /// One round of the leading master: sends configurations, collects reports, grants leases and
    /// begins the next epoch.
    fn lead(&mut self) {
        let now = self.clock.boot();
        let config = self.config().clone();
        for machine in &self.machines {
            let Some(server) = machine.reached() else { continue };
            if !config.names(machine.id) && machine.volume().is_none() {
                continue;
            }
            let reports =
                server.store.configure_all(ClusterId::from(CLUSTER), std::slice::from_ref(&config));
            self.reports.extend(reports.into_iter().map(|report| (machine.id, report.log)));
            if machine.volume().is_some_and(|volume| volume.config().epoch >= config.epoch) {
                server.store.shared().lease.extend(now);
                self.leases.insert(machine.id, now);
            }
        }
        self.compare_digests(&config);
        let is_whole = config.state == VolumeState::Writable
            && config.members.iter().all(|member| {
                let machine = self.machines.iter().find(|m| m.id == member.server).unwrap();
                machine.reached().is_some() && machine.run == member.run.0
            });
        let since = if is_whole { None } else { Some(self.broken_since.unwrap_or(now)) };
        self.broken_since = since;
        let is_late = since.is_some_and(|since| now.since(since) >= Duration::from_secs(5));
        let spare = self.machines.iter().find(|m| m.reached().is_some() && m.volume().is_none());
        let room = match spare {
            _ if !is_late => ReplicaTarget::Later,
            Some(machine) => ReplicaTarget::On(machine.id),
            None => ReplicaTarget::Nowhere,
        };
        let copies = self.machines.iter().map(|machine| (machine.id, self.view(machine, now)));
        let copies = copies.collect();
        let reached = self.machines.iter().filter(|machine| machine.reached().is_some());
        let is_stuck = reached.filter_map(Machine::volume).any(|volume| {
            volume.condition() == Condition::Stuck && volume.config().epoch == config.epoch
        });
        let view = VolumeView { config: &config, copies, room, is_stuck };
        if let Some(change) = plan_epoch(&view, &[]) {
            self.state.apply(&Command::ChangeVolumes { volumes: vec![change] });
        }
    }

    /// Replicas at the same log position have the same needles, or the masters report a divergence.
    fn compare_digests(&self, config: &VolumeConfig) {
        let is_member = |machine: &&Machine| config.has_member(machine.id);
        let reports = self.machines.iter().filter(is_member).filter_map(Machine::volume);
        let reports = reports.map(|volume| volume.report());
        let mut counted = BTreeMap::new();
        for report in reports.filter(|report| report.epoch == config.epoch) {
            let digest = *counted.entry(report.log_end).or_insert(report.digest);
            let is_written = config.state == VolumeState::Writable;
            assert!(!is_written || digest == report.digest, "copies differ at {}", report.log_end);
        }
    }

    fn view(&self, machine: &Machine, now: BootTime) -> CopyView {
        let is_given = self.config().state == VolumeState::Repairing { target: machine.id };
        let has_copy =
            machine.volume().is_some_and(|volume| volume.condition() < Condition::Damaged);
        let lease = self.leases.get(&machine.id);
        CopyView {
            run: Incarnation(machine.run),
            is_present: machine.reached().is_some() && (has_copy || is_given),
            is_leaving: false,
            may_have_lease: lease.is_some_and(|granted| now.since(*granted) < LEASE),
            report: self.reports.get(&machine.id).copied(),
        }
    }

    /// Restarts all servers and delivers all messages, which must end in two equal, writable
    /// replicas.
    fn heal(&mut self) {
        for _ in 0..400 {
            self.step += 1;
            self.clock.advance(Duration::from_millis(500));
            for n in 0..SERVERS {
                self.machines[n].is_cut_off = false;
                self.start(n);
            }
            self.lead();
            for n in (0..SERVERS).cycle().take(SERVERS * 60) {
                self.deliver(n);
            }
            self.collect_responses();
        }
        let config = self.config().clone();
        assert_eq!(config.state, VolumeState::Writable, "{config:?}");
        for key in 1..=KEYS {
            let members = config.members.iter().map(|member| {
                let n = self.machines.iter().position(|m| m.id == member.server).unwrap();
                let found = self.read_at(n, key);
                let found = found.unwrap_or_else(|| panic!("server {n} does not give key {key}"));
                self.check(key, found, n);
                found
            });
            let found: Vec<Option<u64>> = members.collect();
            assert_eq!(found[0], found[1], "the copies differ in key {key}");
        }
    }
}

fn read_range(file: &dyn VolumeFile, range: std::ops::Range<u64>) -> Option<Bytes> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    read_exact_at(file, &mut bytes, range.start).ok()?;
    Some(bytes.into())
}

#[test]
fn replicas_in_the_real_engine_stay_equal_under_random_faults() {
    let first = std::env::var("DULSE_SEED").map_or(0, |seed| seed.parse().unwrap());
    let seeds = std::env::var("DULSE_SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    run_seeds(first, seeds);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_replicas_stay_equal_with_more_seeds() {
    run_seeds(0, EXHAUSTIVE_SEEDS);
}

fn run_seeds(first: u64, seeds: u64) {
    let mut acknowledged = 0;
    let mut fates = BTreeSet::new();
    for seed in first..first + seeds {
        println!("DULSE_SEED={seed} DULSE_SEEDS=1");
        let mut world = World::new(seed);
        for _ in 0..STEPS {
            world.turn();
        }
        fates.append(&mut world.ahead.end_faults());
        world.heal();
        acknowledged += world.acknowledged;
    }
    assert!(seeds < SEEDS || fates.len() == Fate::ALL.len(), "only {fates:?} occurred");
    assert!(acknowledged as u64 > seeds * 20, "{acknowledged} writes were acknowledged");
}
