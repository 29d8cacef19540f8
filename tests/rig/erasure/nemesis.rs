//! Injects a fault while a volume is in the targeted stage.
//!
//! The victim is paused first. The fault is injected and counted only if the volume is then still
//! in the stage. Each fault is undone, and the cluster converges, before the next one, so no fault
//! exceeds what two replicas tolerate.

use std::{collections::BTreeMap, thread::sleep, time::Duration};

use dulse_shared::id::VolumeId;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use rustix::process::Signal;

use super::{
    observe::{self, LIMIT, SHARD, STAGED_SHARD, Sight},
    operator::{Operator, corrupt_pages},
    plan::{Aim, Kind, Stage, Victim},
};
use crate::{
    cluster::Cluster,
    fault::{Target, Ways},
    history::Stopwatch,
    process::eventually,
};

/// The suffixes of a shard, and of a stub or replica, that is still being written.
const UNFINISHED: [&str; 2] = [STAGED_SHARD, ".cpd"];
/// The number of misses after which a stage counts as unreachable.
const ATTEMPTS: usize = 30;
/// If a stage has not begun within this time, it was missed or its command was refused.
const BEGIN_LIMIT: Duration = Duration::from_secs(5);
const WATCH_PAUSE: Duration = Duration::from_millis(2);
/// The leader learns of corruption with its next poll.
const RESCRUB_PAUSE: Duration = Duration::from_secs(1);
/// The initial estimate of a stage's duration.
const FIRST_WINDOW: Duration = Duration::from_millis(250);
/// The range of fault durations. The longest exceed the failure detector's timeout and both repair
/// delays.
const LASTS_MS: std::ops::Range<u64> = 200..3_000;

pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    operator: &'a mut Operator,
    stopwatch: Stopwatch,
    rng: StdRng,
    /// How long after its beginning a stage can be hit. A miss shortens it, and a hit lengthens it.
    windows: BTreeMap<Stage, Duration>,
}

impl<'a> Nemesis<'a> {
    pub fn new(
        cluster: &'a mut Cluster,
        operator: &'a mut Operator,
        stopwatch: Stopwatch,
        rng: StdRng,
    ) -> Self {
        Self { cluster, operator, stopwatch, rng, windows: BTreeMap::new() }
    }

    /// Retries until the fault hits its stage. Returns the findings of reading the volume back.
    pub fn strike(&mut self, aim: Aim) -> Vec<String> {
        for _ in 0..ATTEMPTS {
            let volume = self.operator.prepare(self.cluster, aim.stage);
            let window = *self.windows.entry(aim.stage).or_insert(FIRST_WINDOW);
            // Most of a stage's work is early. The rest of it waits for the leader's next poll.
            let delay = window.mul_f64(self.rng.random::<f64>().powi(3));
            let is_hit = self.attempt(aim, volume, delay);
            if aim.stage == Stage::Vacuum {
                self.operator.finish_vacuum(self.cluster, volume);
            }
            if aim.stage == Stage::Repair || aim.kind == Kind::Spoil {
                self.scrub(volume);
            }
            if is_hit {
                self.windows.insert(aim.stage, window.mul_f64(1.2));
                observe::await_convergence(self.cluster);
                let mut needles = self.operator.needles();
                needles.retain(|fid| fid.volume == volume);
                return self.operator.read_back(self.cluster, &needles, LIMIT);
            }
            self.windows.insert(aim.stage, delay.max(window / 3));
        }
        panic!("{aim:?} has missed {ATTEMPTS} times");
    }

    /// Makes one attempt, and returns whether the fault hit its stage.
    fn attempt(&mut self, aim: Aim, volume: VolumeId, delay: Duration) -> bool {
        self.cluster.assert_no_panic();
        let leader = self.cluster.resolve(&Target::Leader);
        let _command = self.operator.begin(self.cluster, volume, aim.stage);
        let Some(sight) = self.await_stage(aim, volume) else { return self.miss(aim, "no stage") };
        let Some(victims) = self.victims(aim, &sight, leader) else {
            return self.miss(aim, "no victim");
        };
        sleep(delay);
        self.signal(&victims, Signal::STOP);
        let is_in_stage = |cluster: &Cluster| Sight::of(cluster, volume).stage() == Some(aim.stage);
        let ways = *[Ways::Both, Ways::Inbound, Ways::Outbound].choose(&mut self.rng).unwrap();
        let moment = self.stopwatch.now();
        let is_writing = self.has_file(volume, &UNFINISHED);
        if !is_in_stage(self.cluster) || !self.inject(aim.kind, &victims, volume, ways) {
            self.signal(&victims, Signal::CONT);
            return self.miss(aim, "no fault");
        }
        let is_hit = !aim.kind.lets_run() || is_in_stage(self.cluster);
        if aim.kind.lets_run() {
            self.signal(&victims, Signal::CONT);
        }
        let Aim { stage, kind, victim } = aim;
        let verdict = if is_hit { "hit" } else { "late" };
        let files = if is_writing { "writing" } else { "waiting" };
        println!(
            "{verdict}: {stage:?} {kind:?} {victim:?} {files} at {moment}, volume {volume}, {victims:?}"
        );
        let lasts = Duration::from_millis(self.rng.random_range(LASTS_MS));
        if !matches!(kind, Kind::Spoil | Kind::Blackout) {
            sleep(lasts);
        }
        self.undo(kind, &victims, ways);
        self.cluster.wait_until_whole();
        is_hit
    }

    fn miss(&self, aim: Aim, why: &str) -> bool {
        println!("miss: {aim:?} at {}: {why}", self.stopwatch.now());
        false
    }

    /// A stage begins with a change of epoch, so most faults also wait for its first file. A shard can be
    /// corrupted only once it has pages.
    fn await_stage(&mut self, aim: Aim, volume: VolumeId) -> Option<Sight> {
        let awaits_shard = aim.kind == Kind::Spoil && aim.stage == Stage::Encoding;
        let awaits_file = self.rng.random_ratio(3, 4);
        let awaited: &[&str] = if awaits_shard {
            &[SHARD]
        } else if awaits_file {
            &UNFINISHED
        } else {
            &[""]
        };
        let stopwatch = Stopwatch::start();
        let mut has_begun = false;
        while has_begun || stopwatch.now().0 < BEGIN_LIMIT {
            let sight = Sight::of(self.cluster, volume);
            if sight.stage() == Some(aim.stage) {
                if self.has_file(volume, awaited) {
                    return Some(sight);
                }
                has_begun = true;
            } else if has_begun {
                break;
            }
            assert!(stopwatch.now().0 < LIMIT, "volume {volume} is stuck in {:?}", aim.stage);
            sleep(WATCH_PAUSE);
        }
        None
    }

    /// Whether any server has a file of the volume with one of the suffixes.
    fn has_file(&self, volume: VolumeId, suffixes: &[&str]) -> bool {
        self.cluster.volume_servers().iter().any(|name| {
            let files = observe::files(self.cluster, name, volume, "");
            files
                .iter()
                .any(|file| suffixes.iter().any(|end| file.to_string_lossy().ends_with(end)))
        })
    }

    fn victims(&mut self, aim: Aim, sight: &Sight, leader: String) -> Option<Vec<String>> {
        let generation = sight.generation()?;
        let name = |id| observe::name_of(self.cluster, id);
        let members = sight.config.members.iter().filter_map(|member| name(member.server));
        let members: Vec<String> = members.collect();
        let worker = match aim.stage {
            Stage::Encoding | Stage::Vacuum => name(generation.encoder.server)?,
            Stage::Repair => sight.shard_writer.clone()?,
            Stage::Switching | Stage::Decoding => members.first()?.clone(),
        };
        let mut candidates: Vec<String> = match aim.victim {
            Victim::All => return Some(self.cluster.names()),
            Victim::Leader => return Some(vec![leader]),
            Victim::Worker => return Some(vec![worker]),
            Victim::Member => members.clone(),
            Victim::Holder => generation.holders.iter().filter_map(|id| name(*id)).collect(),
        };
        candidates.retain(|name| *name != worker);
        if aim.kind != Kind::Spoil && candidates.iter().any(|name| !members.contains(name)) {
            candidates.retain(|name| !members.contains(name));
        }
        Some(vec![candidates.choose(&mut self.rng)?.clone()])
    }

    /// Injects the fault into the paused victims. Returns false if there was nothing to damage.
    fn inject(&mut self, kind: Kind, victims: &[String], volume: VolumeId, ways: Ways) -> bool {
        let victim = &victims[0];
        match kind {
            Kind::Stop => {}
            Kind::Kill => self.cluster.kill(victim),
            Kind::Cut => self.cluster.cut(victim, ways),
            Kind::Wipe => {
                self.cluster.kill(victim);
                self.cluster.disk(victim).clear();
            }
            Kind::Spoil => {
                let suffixes = [STAGED_SHARD, SHARD].into_iter();
                let shards =
                    suffixes.flat_map(|end| observe::files(self.cluster, victim, volume, end));
                return shards.filter(|shard| corrupt_pages(shard, &mut self.rng)).count() > 0;
            }
            Kind::Fill => self.cluster.disk(victim).fill(),
            Kind::Fail => self.cluster.fail_disk(victim),
            Kind::Power | Kind::Blackout => self.cluster.cut_power(victims),
        }
        true
    }

    fn undo(&mut self, kind: Kind, victims: &[String], ways: Ways) {
        self.cluster.assert_no_panic();
        for victim in victims {
            match kind {
                Kind::Spoil => {}
                Kind::Stop => self.cluster.signal(victim, Signal::CONT),
                Kind::Cut => self.cluster.reconnect(victim, ways),
                Kind::Fill => self.cluster.disk(victim).free(),
                Kind::Fail => self.cluster.mend_disk(victim),
                Kind::Kill | Kind::Wipe | Kind::Power | Kind::Blackout => {
                    self.cluster.spawn(victim)
                }
            }
        }
    }

    /// Scrubs until the volume is clean. A restart forgets detected corruption, which would
    /// otherwise add to the next fault.
    fn scrub(&self, volume: VolumeId) {
        let words = ["volume", "scrub", "--volume", &volume.to_string()];
        eventually("a scrub finds no errors", LIMIT, || {
            observe::await_convergence(self.cluster);
            let is_clean = self.cluster.command(&words).1.contains("no errors");
            if !is_clean {
                sleep(RESCRUB_PAUSE);
            }
            is_clean.then_some(())
        });
    }

    fn signal(&self, names: &[String], signal: Signal) {
        names.iter().for_each(|name| self.cluster.signal(name, signal));
    }
}
