//! Seeded schedules in which a cluster grows from `--peers` while masters are isolated, killed, wiped and
//! removed. No schedule may give a term two leaders, found a second cluster, hand out a key twice, leave an
//! even number of voters or undo a removal. Once the faults end, the cluster must be complete again.
//!
//! `DULSE_PARTITION_SEEDS=100..200` runs other seeds. A seed fixes the faults and their pauses, but the
//! masters run in real time, so a failure may need several runs to recur.

mod survivor;
mod world;

use std::{collections::BTreeSet, fs, ops::Range, time::Duration};

use futures_util::{StreamExt, stream};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::time::{Instant, sleep, timeout};

use self::world::{Running, World};
use crate::raft::{persistence::database::DATABASE_FILE, type_config::NodeId};

const DEFAULT_SEEDS: Range<u64> = 0..4;
const CONCURRENT_SEEDS: usize = 4;
const FAULTS: usize = 10;
/// Long enough for an election, or for a step of joining.
const LONGEST_PAUSE_MS: u64 = 900;
/// For a busy machine.
const CONVERGENCE_LIMIT: Duration = Duration::from_secs(60);
/// A removal fails for good if too few masters have their state.
const REMOVAL_LIMIT: Duration = Duration::from_secs(8);
/// In this time a master that wrongly may lead has assigned keys.
const WRONG_LEADER_WAIT: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Isolate(usize),
    /// Cuts off these two together.
    Split(usize, usize),
    Heal,
    Kill(usize),
    Restart(usize),
    StartAll,
    Wipe(usize),
    /// Wipes all but this one, which is isolated.
    WipeOthers(usize),
    /// An operator removes it, and it comes back empty.
    Remove(usize),
    KillLeaderInMidChange,
    IsolateLeaderInMidChange,
}

struct Schedule {
    seed: u64,
    random: SmallRng,
    world: World,
    size: usize,
    /// The first master's database from when it was alone.
    old_copy: Vec<u8>,
    is_removal_requested: bool,
    /// Machines whose removal was confirmed.
    removed: BTreeSet<usize>,
    faults: Vec<Fault>,
}

impl Schedule {
    /// Even seeds grow from one master to three, and odd seeds from three to five.
    async fn begin(seed: u64) -> Self {
        let size = if seed.is_multiple_of(2) { 3 } else { 5 };
        let mut schedule = Self {
            seed,
            random: SmallRng::seed_from_u64(seed),
            world: World::new(size),
            size,
            old_copy: Vec::new(),
            is_removal_requested: false,
            removed: BTreeSet::new(),
            faults: Vec::new(),
        };
        schedule.world.start(0, 0).await;
        schedule.await_keys().await;
        schedule.kill(0).await;
        schedule.old_copy = fs::read(schedule.world.dir(0).join(DATABASE_FILE)).unwrap();
        if size == 5 {
            for machine in 0..3 {
                schedule.world.start(machine, 3).await;
            }
            schedule.until("three voters", |world| has_voters(world, 0..3)).await;
            for machine in 0..3 {
                schedule.kill(machine).await;
            }
        }
        schedule.start_all().await;
        schedule
    }

    fn draw(&mut self) -> Fault {
        let [one, other] = [(); 2].map(|()| self.random.random_range(0..self.size));
        // The first faults meet the growth, and the last may end the cluster.
        let choices = match self.faults.len() {
            0 => 0..6,
            done if done + 1 < FAULTS => 0..15,
            _ => 10..17,
        };
        match self.random.random_range(choices) {
            0 | 1 => Fault::KillLeaderInMidChange,
            2 | 3 => Fault::IsolateLeaderInMidChange,
            4 => Fault::Isolate(one),
            5 => Fault::Kill(one),
            6 => Fault::Split(one, other),
            7 | 8 => Fault::Heal,
            9 | 10 => Fault::StartAll,
            11 => Fault::Restart(one),
            12 | 13 => Fault::Wipe(one),
            14 => Fault::Remove(one),
            _ => Fault::WipeOthers(one),
        }
    }

    async fn inject(&mut self, fault: Fault) {
        self.faults.push(fault);
        match fault {
            Fault::Isolate(one) => self.world.cut_off([one]),
            Fault::Split(one, other) => self.world.cut_off([one, other]),
            Fault::Heal => self.world.cut_off([]),
            Fault::Kill(one) => self.kill(one).await,
            Fault::Restart(one) => {
                self.kill(one).await;
                self.world.start(one, self.size).await;
            }
            Fault::StartAll => self.start_all().await,
            Fault::Wipe(one) => self.wipe(&[one]).await,
            Fault::WipeOthers(one) => {
                self.world.start(one, self.size).await;
                self.world.cut_off([one]);
                self.wipe(&(0..self.size).filter(|other| *other != one).collect::<Vec<_>>()).await;
                // A new cluster is named only after a while.
                sleep(WRONG_LEADER_WAIT * 2).await;
            }
            Fault::Remove(one) => self.remove(one).await,
            Fault::KillLeaderInMidChange => {
                if let Some(leader) = self.leader_in_mid_change().await {
                    self.kill(leader).await;
                }
            }
            Fault::IsolateLeaderInMidChange => {
                // A new master goes with it, and keeps entries that are never committed.
                let leader = self.leader_in_mid_change().await;
                self.world.cut_off(leader.into_iter().chain([self.size - 1]));
            }
        }
        sleep(Duration::from_millis(self.random.random_range(0..LONGEST_PAUSE_MS))).await;
    }

    async fn start_all(&mut self) {
        for machine in 0..self.size {
            self.world.start(machine, self.size).await;
        }
    }

    async fn kill(&mut self, machine: usize) {
        let failure = self.world.kill(machine).await;
        assert_eq!(failure, None, "master {machine} stopped by itself in {self}");
    }

    /// Only volume servers can tell that all masters lost their state, so one other keeps it.
    async fn wipe(&mut self, machines: &[usize]) {
        let keeps_state = |(machine, one): (&usize, &Running)| {
            !machines.contains(machine) && one.raft.applied.has_cluster_id()
        };
        if !self.world.running.iter().any(keeps_state) {
            return;
        }
        for machine in machines {
            self.kill(*machine).await;
            self.world.wipe(*machine);
        }
        for machine in machines {
            self.world.start(*machine, self.size).await;
        }
    }

    /// Like an operator, it first ends the other faults, and asks again if the leader changes.
    async fn remove(&mut self, machine: usize) {
        self.world.cut_off([]);
        self.start_all().await;
        self.check_history();
        self.is_removal_requested = true;
        let world = &self.world;
        let removal = async {
            loop {
                if let Some((_, leader)) = world.leader()
                    && leader.members.remove(&world.addresses[machine]).await.is_ok()
                {
                    return;
                }
                sleep(Duration::from_millis(50)).await;
            }
        };
        if timeout(REMOVAL_LIMIT, removal).await.is_ok() {
            self.removed.insert(machine);
            self.wipe(&[machine]).await;
        }
    }

    /// The leader once it has learners, or a joint membership. Otherwise the leader of a moment later.
    async fn leader_in_mid_change(&mut self) -> Option<usize> {
        self.start_all().await;
        let wants_joint = self.random.random();
        let deadline = Instant::now() + WRONG_LEADER_WAIT * 2;
        loop {
            let leader = self.world.leader();
            let is_changing = leader.as_ref().is_some_and(|(_, raft)| {
                let membership = raft.status.membership();
                if wants_joint {
                    membership.get_joint_config().len() > 1
                } else {
                    membership.non_write_voter_ids().next().is_some()
                }
            });
            if is_changing || Instant::now() >= deadline {
                return leader.map(|(machine, _)| machine);
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Ends the faults. Returns whether the cluster then has all masters.
    async fn converge(&mut self) -> bool {
        self.world.cut_off([]);
        self.start_all().await;
        let taken = self.world.history.lock().keys.len();
        let assigns = |world: &World| world.history.lock().keys.len() > taken;
        self.until("new keys", |world| assigns(world) || has_lost_quorum(world)).await;
        if !self.is_removal_requested {
            let is_complete = |world: &World| has_voters(world, 0..self.size);
            self.until("all voters", |world| is_complete(world) || has_lost_quorum(world)).await;
            return is_complete(&self.world);
        }
        sleep(WRONG_LEADER_WAIT * 4).await;
        if let Some((_, leader)) = self.world.leader() {
            for (_, peer) in leader.status.membership().nodes() {
                let is_here = |machine: &usize| self.world.addresses[*machine] == peer.address;
                assert!(!self.removed.iter().any(is_here), "a removal was undone in {self}");
            }
        }
        false
    }

    /// The first master returns on its old copy, isolated at first.
    async fn restore_old_copy(&mut self) {
        self.kill(0).await;
        self.world.wipe(0);
        fs::create_dir(self.world.dir(0)).unwrap();
        fs::write(self.world.dir(0).join(DATABASE_FILE), &self.old_copy).unwrap();
        self.world.cut_off([0]);
        self.world.start(0, self.size).await;
        sleep(WRONG_LEADER_WAIT).await;
        self.check_history();
        self.world.cut_off([]);
        self.until("the old copy's end", |world| world.running[&0].tasks.failure().is_some()).await;
        assert!(self.world.kill(0).await.unwrap().contains("is an outdated copy"));
    }

    async fn end(&mut self) {
        for machine in 0..self.size {
            self.kill(machine).await;
        }
        self.check_history();
    }

    fn check_history(&self) {
        let mut history = self.world.history.lock();
        history.keys.sort_by_key(|keys| keys.start);
        for pair in history.keys.windows(2) {
            assert!(pair[0].end <= pair[1].start, "keys were assigned twice, {pair:?}, in {self}");
        }
        for (term, leaders) in &history.leaders {
            assert_eq!(leaders.len(), 1, "term {term} had several leaders in {self}");
        }
        assert_eq!(history.clusters.len(), 1, "a second cluster was founded in {self}");
        let is_odd = history.voter_counts.iter().all(|count| count % 2 == 1);
        assert!(is_odd || self.is_removal_requested, "an even number of voters in {self}");
    }

    async fn await_keys(&self) {
        self.until("keys", |world| !world.history.lock().keys.is_empty()).await;
    }

    async fn until(&self, what: &str, is_so: impl Fn(&World) -> bool) {
        let deadline = Instant::now() + CONVERGENCE_LIMIT;
        while !is_so(&self.world) {
            if Instant::now() >= deadline {
                self.check_history();
                for (machine, Running { raft, .. }) in &self.world.running {
                    let membership = raft.status.membership();
                    let findings = raft.findings();
                    println!("{machine}: {raft:?} {membership} {:?} {findings:?}", raft.obstacle());
                }
                panic!("timed out waiting for {what} in {self}");
            }
            sleep(Duration::from_millis(10)).await;
        }
    }
}

impl std::fmt::Display for Schedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "seed {}: {:?}", self.seed, self.faults)
    }
}

fn nodes(world: &World, machines: impl Iterator<Item = usize>) -> BTreeSet<NodeId> {
    machines.map(|machine| world.running[&machine].raft.status.id).collect()
}

/// Whether these machines have all applied that they are the voters.
fn has_voters(world: &World, mut machines: Range<usize>) -> bool {
    let voters = [nodes(world, machines.clone())];
    machines.all(|machine| {
        *world.running[&machine].raft.applied.membership().get_joint_config() == voters
    })
}

/// Whether a master has a set of voters of which most were wiped, and the cluster rightly has no leader.
fn has_lost_quorum(world: &World) -> bool {
    let present = nodes(world, world.running.keys().copied());
    let is_lost = |voters: &BTreeSet<NodeId>| (voters & &present).len() <= voters.len() / 2;
    let knows_loss =
        |one: &Running| one.raft.status.membership().get_joint_config().iter().any(is_lost);
    world.leader().is_none() && world.running.values().any(knows_loss)
}

/// Returns whether the cluster ended with all masters.
async fn run(seed: u64) -> bool {
    let mut schedule = Schedule::begin(seed).await;
    for _ in 0..FAULTS {
        let fault = schedule.draw();
        schedule.inject(fault).await;
    }
    let is_complete = schedule.converge().await;
    if is_complete {
        schedule.restore_old_copy().await;
    }
    schedule.end().await;
    let history = schedule.world.history.lock();
    let terms = history.leaders.len();
    let ranges = history.keys.len();
    println!("{terms} leaders, {ranges} key ranges, complete: {is_complete}, {schedule}");
    is_complete
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("DULSE_PARTITION_SEEDS") else { return DEFAULT_SEEDS };
    let (from, to) = text.split_once("..").expect("DULSE_PARTITION_SEEDS is FROM..TO");
    from.parse().unwrap()..to.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "scenario"]
async fn scenario_no_schedule_gives_two_leaders_or_a_key_twice() {
    let runs = stream::iter(seeds()).map(run).buffer_unordered(CONCURRENT_SEEDS);
    let outcomes: Vec<bool> = runs.collect().await;
    let complete = outcomes.iter().filter(|is_complete| **is_complete).count();
    println!("{} schedules, of which {complete} ended with all masters", outcomes.len());
}

/// A cluster that has grown from one master to three.
async fn grown() -> Schedule {
    let mut schedule = Schedule::begin(0).await;
    assert!(schedule.converge().await);
    schedule
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_old_copy_of_the_first_master_assigns_nothing() {
    let mut schedule = grown().await;
    schedule.restore_old_copy().await;
    schedule.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_wiped_masters_found_nothing_while_the_third_is_isolated() {
    let mut schedule = grown().await;
    schedule.inject(Fault::WipeOthers(2)).await;
    schedule.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "exhaustive"]
async fn exhaustive_a_removed_master_that_returns_empty_is_not_added() {
    let mut schedule = grown().await;
    schedule.inject(Fault::Remove(0)).await;
    assert_eq!(schedule.removed, BTreeSet::from([0]));
    schedule.converge().await;
    schedule.end().await;
}
