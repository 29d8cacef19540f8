//! Fault schedules: which fault hits which server, for how long, and how it is undone.
//!
//! A schedule is parsed and printed as one line, such as
//! `kill leader 2s, cut leader inbound 3s, restart m2`. A fault with a duration is undone after it,
//! and the next follows once the cluster is healthy. A fault without one lasts until `heal`, so
//! several can overlap. This module does no I/O: [`crate::nemesis`] executes the schedule.
//!
//! A target is `leader`, `follower`, or a name such as `m1`, `v1`, `s1` or `g1`. The faults `fail`
//! and `slow` need strace.

use std::{fmt, str::FromStr, time::Duration};

use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};

/// A longer duration is rejected as a mistake in the schedule.
const LONGEST: Duration = Duration::from_secs(600);

/// The time in which a cluster with a slow disk usually recovers from a fault.
const RECOVERY: Duration = Duration::from_secs(4);

/// The server that a fault hits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// The master that leads when the fault is injected.
    Leader,
    /// A master other than the leader.
    Follower,
    /// The server with this name.
    Named(String),
}

/// The directions in which a server is partitioned from all other servers. Clients can always reach
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ways {
    Both,
    /// The server's outgoing packets are dropped.
    Outbound,
    /// The server's incoming packets are dropped.
    Inbound,
}

/// An action in a schedule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// `kill -9`.
    Kill(Target),
    /// `SIGSTOP`: pauses the process, whose connections stay open.
    Stop(Target),
    /// Partitions the server from all other servers.
    Cut(Target, Ways),
    /// Stops the server gracefully and starts it again.
    Restart(Target),
    /// Kills the server, removes its directory and restarts it. Unreplicated data is lost.
    Wipe(Target),
    /// Restarts the server from an older copy of its directory.
    Rewind(Target),
    /// Flips bits in the volume files of the running server.
    Spoil(Target),
    /// Stops a master, flips a bit of a catalog row, and restarts it.
    Flip(Target),
    /// Flips a bit of a catalog row under a running master, then kills and restarts it.
    Rot(Target),
    /// Fills the server's disk.
    Fill(Target),
    /// Makes every sync of the server's disk fail.
    Fail(Target),
    /// Makes every sync of the server take 200 ms.
    Slow(Target),
    /// Pauses the schedule.
    Wait(Duration),
    /// Undoes all active faults.
    Heal,
}

/// The action that undoes a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Undo {
    /// Restarts the process.
    Start,
    /// `SIGCONT`.
    Continue,
    /// Ends the partition in these directions.
    Reconnect(Ways),
    /// Frees the disk's space.
    Free,
    /// Lets syncs succeed again, then kills and restarts the process.
    Mend,
    /// Makes syncs fast again.
    SpeedUp,
}

/// A fault and its duration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub fault: Fault,
    /// The fault's duration. With `None`, a fault that can be undone lasts until `heal`.
    pub lasts: Option<Duration>,
}

/// A sequence of faults.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Schedule(pub Vec<Step>);

impl Fault {
    /// The action that undoes the fault, or `None` if the fault leaves nothing to undo.
    pub fn undo(&self) -> Option<Undo> {
        match self {
            Self::Kill(_) => Some(Undo::Start),
            Self::Stop(_) => Some(Undo::Continue),
            Self::Cut(_, ways) => Some(Undo::Reconnect(*ways)),
            Self::Fill(_) => Some(Undo::Free),
            Self::Fail(_) => Some(Undo::Mend),
            Self::Slow(_) => Some(Undo::SpeedUp),
            Self::Restart(_)
            | Self::Wipe(_)
            | Self::Rewind(_)
            | Self::Spoil(_)
            | Self::Flip(_)
            | Self::Rot(_)
            | Self::Wait(_)
            | Self::Heal => None,
        }
    }

    pub fn target(&self) -> Option<&Target> {
        match self {
            Self::Kill(target)
            | Self::Stop(target)
            | Self::Cut(target, _)
            | Self::Restart(target)
            | Self::Wipe(target)
            | Self::Rewind(target)
            | Self::Spoil(target)
            | Self::Flip(target)
            | Self::Rot(target)
            | Self::Fill(target)
            | Self::Fail(target)
            | Self::Slow(target) => Some(target),
            Self::Wait(_) | Self::Heal => None,
        }
    }
}

impl Schedule {
    /// One fault of each kind, in random order and with random durations. None may lose data,
    /// because every needle has a second replica. `can_fail` says whether sync failures can be
    /// injected.
    pub fn random(seed: u64, volume_servers: &[String], can_fail: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let one_way = *[Ways::Outbound, Ways::Inbound].choose(&mut rng).unwrap();
        let mut volume_server = || Target::Named(volume_servers.choose(&mut rng).unwrap().clone());
        let mut of_volumes = vec![
            Fault::Kill(volume_server()),
            Fault::Stop(volume_server()),
            Fault::Cut(volume_server(), Ways::Both),
            Fault::Cut(volume_server(), one_way),
            Fault::Wipe(volume_server()),
            Fault::Rewind(volume_server()),
            Fault::Spoil(volume_server()),
            Fault::Fill(volume_server()),
        ];
        if can_fail {
            of_volumes.push(Fault::Fail(volume_server()));
        }
        let mut faults = vec![
            Fault::Kill(Target::Leader),
            Fault::Stop(Target::Leader),
            Fault::Cut(Target::Leader, Ways::Both),
            Fault::Cut(Target::Leader, one_way),
            Fault::Restart([Target::Leader, Target::Follower].choose(&mut rng).unwrap().clone()),
            Fault::Wipe(Target::Follower),
        ];
        faults.append(&mut of_volumes);
        faults.shuffle(&mut rng);
        let mut step = |fault: Fault| {
            // From 1 s, which is below the time after which a leader is deposed, to 3 s, far above.
            let lasts = Duration::from_millis(100 * rng.random_range(10..=30));
            Step { lasts: fault.undo().map(|_| lasts), fault }
        };
        Self(faults.into_iter().map(&mut step).collect())
    }

    /// `rounds` of a kill, a pause or a partition of one of `servers`, while the syncs of another are
    /// slow. They stay slow during the recovery.
    pub fn random_beside_slow_syncs(seed: u64, servers: &[String], rounds: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let round = |_| {
            let [slow, other] = servers.sample_array(&mut rng).unwrap().map(Target::Named);
            let ways = *[Ways::Both, Ways::Outbound, Ways::Inbound].choose(&mut rng).unwrap();
            let faults =
                [Fault::Kill(other.clone()), Fault::Stop(other.clone()), Fault::Cut(other, ways)];
            let lasts = Duration::from_millis(100 * rng.random_range(5..=40));
            [
                Step { fault: Fault::Slow(slow), lasts: None },
                Step { fault: faults.choose(&mut rng).unwrap().clone(), lasts: Some(lasts) },
                Step { fault: Fault::Wait(RECOVERY), lasts: None },
                Step { fault: Fault::Heal, lasts: None },
            ]
        };
        Self((0..rounds).flat_map(round).collect())
    }

    /// `count` short faults of masters and of `others`, in shuffled rounds of one of each kind.
    pub fn random_for_s3(seed: u64, others: &[String], count: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut faults = Vec::new();
        while faults.len() < count {
            let one_way = *[Ways::Outbound, Ways::Inbound].choose(&mut rng).unwrap();
            let master = [Target::Leader, Target::Follower].choose(&mut rng).unwrap().clone();
            let mut other = || Target::Named(others.choose(&mut rng).unwrap().clone());
            let mut round = [
                // These come first, so that the shortest run has them.
                Fault::Wipe(Target::Leader),
                Fault::Flip(Target::Leader),
                Fault::Kill(Target::Leader),
                Fault::Cut(Target::Leader, one_way),
                Fault::Stop(other()),
                Fault::Rot(master),
                Fault::Wipe(Target::Follower),
                Fault::Flip(Target::Follower),
                Fault::Stop(Target::Leader),
                Fault::Cut(Target::Leader, Ways::Both),
                Fault::Restart(Target::Leader),
                Fault::Kill(Target::Follower),
                Fault::Kill(other()),
                Fault::Cut(other(), Ways::Inbound),
                Fault::Cut(other(), Ways::Outbound),
                Fault::Slow(Target::Leader),
                Fault::Slow(other()),
            ]
            .to_vec();
            round.truncate(count - faults.len());
            round.shuffle(&mut rng);
            faults.append(&mut round);
        }
        let step = |fault: Fault| {
            // The longest outlast a client's timeout and the grace period of garbage.
            let lasts = Duration::from_millis(100 * rng.random_range(4..=25));
            Step { lasts: fault.undo().map(|_| lasts), fault }
        };
        Self(faults.into_iter().map(step).collect())
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("leader"),
            Self::Follower => f.write_str("follower"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

impl fmt::Display for Ways {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Both => "both",
            Self::Outbound => "outbound",
            Self::Inbound => "inbound",
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(target) => write!(f, "kill {target}"),
            Self::Stop(target) => write!(f, "stop {target}"),
            Self::Cut(target, ways) => write!(f, "cut {target} {ways}"),
            Self::Restart(target) => write!(f, "restart {target}"),
            Self::Wipe(target) => write!(f, "wipe {target}"),
            Self::Rewind(target) => write!(f, "rewind {target}"),
            Self::Spoil(target) => write!(f, "spoil {target}"),
            Self::Flip(target) => write!(f, "flip {target}"),
            Self::Rot(target) => write!(f, "rot {target}"),
            Self::Fill(target) => write!(f, "fill {target}"),
            Self::Fail(target) => write!(f, "fail {target}"),
            Self::Slow(target) => write!(f, "slow {target}"),
            Self::Wait(time) => write!(f, "wait {}", time_text(*time)),
            Self::Heal => f.write_str("heal"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.fault)?;
        self.lasts.map_or(Ok(()), |lasts| write!(f, " {}", time_text(lasts)))
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps: Vec<String> = self.0.iter().map(Step::to_string).collect();
        f.write_str(&steps.join(", "))
    }
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let steps = text.split(',').map(str::parse).collect::<Result<Vec<Step>, String>>()?;
        Ok(Self(steps))
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words: Vec<&str> = text.split_whitespace().collect();
        if let ["wait", time] = words[..] {
            return Ok(Self { fault: Fault::Wait(read_time(time)?), lasts: None });
        }
        let lasts = words.last().and_then(|word| read_time(word).ok());
        if lasts.is_some() {
            words.pop();
        }
        let fault = match words[..] {
            ["kill", target] => Fault::Kill(read_target(target)),
            ["stop", target] => Fault::Stop(read_target(target)),
            ["cut", target, ways] => Fault::Cut(read_target(target), ways.parse()?),
            ["restart", target] => Fault::Restart(read_target(target)),
            ["wipe", target] => Fault::Wipe(read_target(target)),
            ["rewind", target] => Fault::Rewind(read_target(target)),
            ["spoil", target] => Fault::Spoil(read_target(target)),
            ["flip", target] => Fault::Flip(read_target(target)),
            ["rot", target] => Fault::Rot(read_target(target)),
            ["fill", target] => Fault::Fill(read_target(target)),
            ["fail", target] => Fault::Fail(read_target(target)),
            ["slow", target] => Fault::Slow(read_target(target)),
            ["heal"] => Fault::Heal,
            _ => return Err(format!("{text:?} is no fault")),
        };
        if lasts.is_some() && fault.undo().is_none() {
            return Err(format!("{text:?}: {fault} is over when it is done, and takes no time"));
        }
        Ok(Self { fault, lasts })
    }
}

impl FromStr for Ways {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = [Self::Both, Self::Outbound, Self::Inbound];
        let found = all.into_iter().find(|ways| ways.to_string() == text);
        found.ok_or_else(|| format!("{text:?} is not `both`, `outbound` or `inbound`"))
    }
}

fn read_target(word: &str) -> Target {
    match word {
        "leader" => Target::Leader,
        "follower" => Target::Follower,
        name => Target::Named(name.to_owned()),
    }
}

/// Parses a duration such as `2s`, `1.5s` or `300ms`.
fn read_time(word: &str) -> Result<Duration, String> {
    let wrong = || format!("{word:?} is no time such as 2s or 300ms");
    let (number, unit_secs) = match word.strip_suffix("ms") {
        Some(number) => (number, 0.001),
        None => (word.strip_suffix('s').ok_or_else(wrong)?, 1.0),
    };
    let secs = unit_secs * number.parse::<f64>().map_err(|_| wrong())?;
    let time = Duration::try_from_secs_f64(secs).map_err(|_| wrong())?;
    // Round to milliseconds, so that a parsed schedule prints unchanged.
    let time = Duration::from_millis(
        u64::try_from((time.as_secs_f64() * 1000.0).round() as u128).map_err(|_| wrong())?,
    );
    if time > LONGEST { Err(wrong()) } else { Ok(time) }
}

fn time_text(time: Duration) -> String {
    match time.as_millis() {
        millis if millis % 1000 == 0 => format!("{}s", millis / 1000),
        millis => format!("{millis}ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Vec<String> {
        ["v1", "v2", "v3"].map(str::to_owned).to_vec()
    }

    #[test]
    fn every_fault_is_printed_as_it_is_read() {
        for text in [
            "kill leader, stop follower, cut leader both, heal",
            "stop leader 5s, cut m1 outbound 300ms, cut v2 inbound, wait 1s",
            "restart m2, wipe m1, kill v3 1500ms",
            "flip leader, rot m2",
            "rewind v1, spoil v2, fill v3 2s, fail v1 300ms, slow leader",
        ] {
            let schedule: Schedule = text.parse().unwrap();
            assert_eq!(schedule.to_string(), text);
        }
        let spaced: Schedule = " kill  leader 1.5s ,heal".parse().unwrap();
        assert_eq!(spaced.to_string(), "kill leader 1500ms, heal");
    }

    #[test]
    fn an_invalid_schedule_is_refused_with_the_reason() {
        for (text, part) in [
            ("", "is no fault"),
            ("kill", "is no fault"),
            ("kill leader,", "is no fault"),
            ("cut leader", "is no fault"),
            ("cut leader sideways", "sideways"),
            ("kill leader soon", "is no fault"),
            ("restart m1 5s", "takes no time"),
            ("heal 5s", "takes no time"),
            ("wait long", "\"long\" is no time"),
            ("wait -1s", "is no time"),
            ("wait 1e9s", "is no time"),
        ] {
            let said = text.parse::<Schedule>().unwrap_err();
            assert!(said.contains(part), "{text}: {said}");
        }
    }

    #[test]
    fn only_lasting_faults_have_an_undo_step() {
        let undone = |text: &str| text.parse::<Step>().unwrap().fault.undo();
        assert_eq!(undone("kill m1"), Some(Undo::Start));
        assert_eq!(undone("stop m1"), Some(Undo::Continue));
        assert_eq!(undone("cut m1 inbound"), Some(Undo::Reconnect(Ways::Inbound)));
        for over in ["restart m1", "wipe m1", "wait 1s", "heal"] {
            assert_eq!(undone(over), None, "{over}");
        }
    }

    #[test]
    fn a_seed_gives_one_schedule_and_others_give_others() {
        let text = |seed| Schedule::random(seed, &names(), true).to_string();
        assert_eq!(text(7), text(7));
        let different: std::collections::HashSet<String> = (0..20).map(text).collect();
        assert!(different.len() > 15, "{different:?}");
        for seed in 0..20 {
            let schedule = Schedule::random(seed, &names(), true);
            assert_eq!(schedule.to_string().parse(), Ok(schedule));
        }
    }
}
