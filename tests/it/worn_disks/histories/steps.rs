//! The steps of a history.

use std::{ops::Range, path::PathBuf, thread, time::Duration};

use dulse_volume::disk::simulated::{
    BAD_SECTOR_BYTES, Fault, Health, LINK_ERRORS, MEDIUM_ERRORS, Operation,
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tempfile::TempDir;

use super::wear::{Part, Wear};
use crate::worn_disks::{
    cluster::Cluster,
    commands::{Outcome, backup_words, drain_words},
    damage::{Damage, Kind, ROT_BYTES},
    server::Ending,
    volume::{Stopped, Volume},
};

/// Enough servers to drain one while the volume has three shards.
const SERVERS: usize = 4;
/// The number of times that a history adds damage, and then runs operations.
const ROUNDS: usize = 3;
/// The unit in which blocks rot.
const BLOCK_BYTES: u64 = 512;

/// What the exhaustive seeds must reach.
pub(super) const EVENTS: [&str; 38] = [
    "bad sectors",
    "garbage",
    "zeros",
    "damaged records",
    "damaged superblock",
    "damaged index",
    "damaged metadata",
    "damaged stub",
    "damaged shard",
    "both replicas damaged",
    "lost files",
    "passing errors",
    "dead disk",
    "read-only replica",
    "read-only only replica",
    "stop",
    "kill",
    "power cut",
    "interrupted operation",
    "scrub",
    "vacuum",
    "refusal",
    "move",
    "drain",
    "lower",
    "raise",
    "balance",
    "balanced replica",
    "late return",
    "discard",
    "encode",
    "decode",
    "backup",
    "upload",
    "overwrite",
    "delete",
    "verified with one replica",
    "verified with two replicas",
];

pub(super) struct History {
    pub(super) seed: u64,
    random: StdRng,
    pub(super) cluster: Cluster,
    pub(super) volume: Volume,
    wear: Wear,
    /// The number of the shard that was damaged since the volume was last verified. The code has one
    /// parity shard, so no other may be damaged.
    worn_shard: Option<usize>,
    backup: TempDir,
    events: Vec<&'static str>,
    /// The steps so far, for the message of a failure.
    log: Vec<String>,
}

impl History {
    pub(super) fn new(seed: u64) -> Self {
        let cluster = Cluster::start(SERVERS, seed);
        let replicas = if seed % 3 == 2 { 1 } else { 2 };
        let volume = Volume::create(&cluster, 1, replicas, format!("seed {seed}"));
        Self {
            seed,
            random: StdRng::seed_from_u64(seed),
            cluster,
            volume,
            wear: Wear::default(),
            worn_shard: None,
            backup: tempfile::tempdir().unwrap(),
            events: Vec::new(),
            log: Vec::new(),
        }
    }

    /// Runs the history, and returns its events.
    pub(super) fn run(mut self) -> Vec<&'static str> {
        if self.run_rounds().is_err() {
            self.note("stopped", self.cluster.findings().concat());
            self.assert_kept();
        }
        std::mem::take(&mut self.events)
    }

    /// Asserts that the disks still have the volume's data.
    fn assert_kept(&self) {
        let holders = self.volume.holders(&self.cluster);
        if holders.is_empty() {
            self.volume.assert_kept(&self.cluster);
        }
        for (number, holder) in holders.into_iter().enumerate() {
            let paths = self.shard_paths(holder, number);
            assert!(!paths.is_empty(), "seed {}: shard {number} is gone", self.seed);
        }
    }

    /// The files of a shard on its server. There are two while a vacuum ends.
    fn shard_paths(&self, holder: usize, number: usize) -> Vec<PathBuf> {
        let server = &self.cluster.servers[holder];
        let suffix = format!(".{number}.shard");
        let mut paths = server.disk.paths();
        paths.retain(|path| {
            path.parent() == Some(server.dir()) && path.to_str().unwrap().ends_with(&suffix)
        });
        paths
    }

    fn run_rounds(&mut self) -> Result<(), Stopped> {
        if self.seed % 4 == 3 {
            self.operate(Command::Encode)?;
        }
        for round in 1..=ROUNDS {
            for _ in 0..self.random.random_range(1..=2) {
                self.damage()?;
            }
            for _ in 0..self.random.random_range(1..=3) {
                self.step()?;
            }
            if round == ROUNDS || self.random.random_bool(0.4) {
                self.verify()?;
            }
        }
        Ok(())
    }

    pub(super) fn note(&mut self, event: &'static str, detail: String) {
        tracing::info!("seed {}: {event} {detail}", self.seed);
        self.events.push(event);
        self.log.push(format!("{event} {detail}"));
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        // One draw, whatever the number of choices, keeps the later steps of a seed the same.
        choices[self.random.random::<u32>() as usize % choices.len()]
    }

    fn step(&mut self) -> Result<(), Stopped> {
        if self.random.random_bool(0.5) {
            self.write()?;
        }
        if self.random.random_bool(0.2) {
            self.plan_passing_errors()?;
        }
        if self.random.random_bool(0.25) {
            return self.restart();
        }
        if self.random.random_bool(0.12) && !self.volume.is_coded(&self.cluster) {
            return self.fail_disk();
        }
        let is_coded = self.volume.is_coded(&self.cluster);
        let mut commands =
            vec![Command::Scrub, Command::Vacuum, Command::Move, Command::Drain, Command::Backup];
        commands.extend(match (is_coded, self.volume.await_members(&self.cluster)?.len()) {
            (true, _) => &[Command::Decode][..],
            (false, 1) => &[Command::Encode, Command::Balance, Command::Raise, Command::Raise],
            (false, _) => &[
                Command::Encode,
                Command::Balance,
                Command::Return,
                Command::Lower,
                Command::Lower,
            ],
        });
        let command = *commands.choose(&mut self.random).unwrap();
        self.operate(command)
    }

    fn damage(&mut self) -> Result<(), Stopped> {
        let members = self.volume.await_members(&self.cluster)?;
        let is_coded = self.volume.is_coded(&self.cluster);
        let kind = self.pick(&[Kind::BadSectors, Kind::BadSectors, Kind::Garbage, Kind::Zeros]);
        let event = match kind {
            Kind::BadSectors => "bad sectors",
            Kind::Garbage => "garbage",
            Kind::Zeros => "zeros",
        };
        self.events.push(event);
        let medium_error = self.pick(&MEDIUM_ERRORS);
        for server in &self.cluster.servers {
            server.disk.set_medium_error(medium_error);
        }
        if is_coded && self.random.random_bool(0.4) {
            self.damage_shard(kind);
            return Ok(());
        }
        let server = self.pick(&members);
        let extension =
            self.pick(&["dat", "dat", "dat", "dat", "dat", "dat", "idx", "vif", "dulse"]);
        let files = &self.cluster.servers[server];
        let mut len =
            files.disk.contents(&files.path(1, extension)).map_or(0, |it| it.len() as u64);
        if extension == "dat" && !is_coded {
            len = self.volume.size_bytes(&self.cluster, server).map_or(0, |size| size.min(len));
        }
        if len == 0 {
            return Ok(());
        }
        let damage = Damage { server, extension, kind, range: self.range_in(len, kind) };
        let part = Part::hit_by(&damage, is_coded);
        let others = || members.iter().filter(|other| **other != server);
        // Only records are damaged in the same place of both replicas.
        if part.is_some_and(|part| others().any(|other| self.wear.has(*other, part))) {
            return Ok(());
        }
        let live = self.volume.live_keys().len();
        if !is_coded
            && others().any(|it| self.volume.intact_keys_on(&self.cluster, &[*it]).len() < live)
        {
            self.events.push("both replicas damaged");
        }
        self.volume.damage(&self.cluster, &members, &damage);
        if let Some(part) = part {
            self.wear.add(server, part);
        }
        let event = match part {
            Some(Part::Superblock) => "damaged superblock",
            Some(Part::Stub) => "damaged stub",
            Some(Part::Index) => "damaged index",
            Some(Part::Metadata) => "damaged metadata",
            _ => "damaged records",
        };
        self.note(event, format!("{damage:?} of {len} bytes; members {members:?}"));
        Ok(())
    }

    fn damage_shard(&mut self, kind: Kind) {
        let holders = self.volume.holders(&self.cluster);
        let drawn = self.random.random_range(0..holders.len());
        let number = *self.worn_shard.get_or_insert(drawn);
        let disk = self.cluster.servers[holders[number]].disk.clone();
        for path in self.shard_paths(holders[number], number) {
            let Some(bytes) = disk.contents(&path) else { continue };
            let range = self.range_in(bytes.len() as u64, kind);
            kind.apply(&disk, &path, range.clone());
            let detail =
                format!("{number} on {}: {kind:?} {range:?} of {}", holders[number], bytes.len());
            self.note("damaged shard", detail);
        }
    }

    /// A range that begins in a file of `len` bytes. The first and the last sector are preferred.
    fn range_in(&mut self, len: u64, kind: Kind) -> Range<u64> {
        let anywhere = self.random.random::<u64>() % len;
        let offset = self.pick(&[0, len - 1, anywhere, anywhere, anywhere, anywhere]);
        let (unit_bytes, max_bytes) = if kind == Kind::BadSectors {
            (BAD_SECTOR_BYTES, 2 * BAD_SECTOR_BYTES)
        } else {
            (BLOCK_BYTES, ROT_BYTES)
        };
        let start = offset - offset % unit_bytes;
        start..start + unit_bytes * self.random.random_range(1..=max_bytes / unit_bytes)
    }

    /// Makes a few consecutive reads of a member's disk fail, as a loose cable would.
    fn plan_passing_errors(&mut self) -> Result<(), Stopped> {
        let members = self.volume.await_members(&self.cluster)?;
        let server = self.pick(&members);
        let first = self.random.random_range(0..6);
        let count = self.random.random_range(1..=3);
        let number = self.pick(&[LINK_ERRORS, MEDIUM_ERRORS].concat());
        for nth in [first, 0, 0].into_iter().take(count) {
            self.cluster.servers[server].disk.plan(
                Operation::Read,
                None,
                nth,
                Fault::Fails(number),
            );
        }
        self.note(
            "passing errors",
            format!("on {server}: {count} of number {number} after {first} reads"),
        );
        Ok(())
    }

    fn fail_disk(&mut self) -> Result<(), Stopped> {
        self.rewrite_lost_index()?;
        let members = self.volume.await_members(&self.cluster)?;
        let server = self.pick(&members);
        let health = self.pick(&[Health::Dead, Health::ReadOnly]);
        let detail = format!("on {server}; members {members:?}");
        if members.len() == 1 {
            self.note("read-only only replica", detail);
            return self.back_up_read_only_replica(server);
        }
        self.note(if health == Health::Dead { "dead disk" } else { "read-only replica" }, detail);
        self.fail_replica(server, health)
    }

    fn write(&mut self) -> Result<(), Stopped> {
        for _ in 0..self.random.random_range(1..=4) {
            let is_coded = self.volume.is_coded(&self.cluster);
            let live = self.volume.live_keys();
            // Lost files are preferred, because an operator deletes or replaces those.
            let mut keys: Vec<u64> = self.volume.lost.iter().copied().collect();
            keys.extend([(); 4].map(|()| self.pick(&live)));
            let key = self.pick(&keys);
            let len = self.pick(&[20, 300, 300, 2000, 2000, 5000, 40_000]);
            let data = self.volume.new_content(len);
            let (event, key, data) = match self.random.random_range(0..3) {
                0 if !is_coded => ("upload", self.volume.new_key(), Some(data)),
                1 if !is_coded => ("overwrite", key, Some(data)),
                _ => ("delete", key, None),
            };
            self.note(event, format!("{key:x}"));
            self.volume.write(&self.cluster, key, data)?;
        }
        Ok(())
    }

    fn restart(&mut self) -> Result<(), Stopped> {
        let members = self.volume.await_members(&self.cluster)?;
        let server = self.pick(&[members.clone(), self.volume.holders(&self.cluster)].concat());
        let ending = self.pick(&[Ending::Stop, Ending::Kill, Ending::PowerCut]);
        self.end_and_start(server, ending, &members);
        Ok(())
    }

    pub(super) fn end_and_start(&mut self, server: usize, ending: Ending, members: &[usize]) {
        let event = match ending {
            Ending::Stop => "stop",
            Ending::Kill => "kill",
            Ending::PowerCut => "power cut",
        };
        self.note(event, format!("of {server}; members {members:?}"));
        self.volume.may_stop = members.contains(&server)
            && self.wear.may_stop(&self.cluster, &self.volume, server, ending);
        // A volume that cannot be read at the start stays closed until the next one.
        self.cluster.servers[server].disk.forgive();
        self.cluster.restart(server, ending);
    }

    /// A replica with damage in both `.dat` and `.idx` may be served, but not copied. It is then
    /// vacuumed or replaced by itself, once its lost files are deleted. A scrub advises that, and this
    /// follows the advice.
    fn rewrite_lost_index(&mut self) -> Result<(), Stopped> {
        let Self { cluster, volume, wear, .. } = self;
        let members = volume.await_members(cluster)?;
        if !members.iter().any(|member| wear.has_lost_index(cluster, volume, *member)) {
            return Ok(());
        }
        let is_lost = |report: String| report.contains("the volume file are both damaged");
        if !volume.has_losses() || !is_lost(volume.scrub(cluster)?) {
            return Ok(());
        }
        for key in volume.lost.clone() {
            volume.write(cluster, key, None)?;
        }
        volume.repeat(cluster, &volume.scrub_words(), |end| {
            (volume.scrubs_in(cluster, &end.stdout).is_some() && !is_lost(end.text())).then_some(())
        })?;
        self.note("vacuum for a lost index", String::new());
        Ok(())
    }

    fn operate(&mut self, command: Command) -> Result<(), Stopped> {
        if !matches!(command, Command::Scrub | Command::Vacuum) {
            self.rewrite_lost_index()?;
        }
        let members = self.volume.await_members(&self.cluster)?;
        let source = self.pick(&members);
        let target = self.pick_empty_server();
        let (event, words) = match command {
            Command::Scrub => ("scrub", self.volume.scrub_words()),
            Command::Vacuum => ("vacuum", self.volume.vacuum_words()),
            Command::Move => ("move", self.volume.move_words(&self.cluster, source, target)),
            Command::Drain => ("drain", drain_words(&self.cluster, source)),
            Command::Lower => ("lower", self.replication_words(1, source)),
            Command::Raise => ("raise", self.replication_words(2, source)),
            Command::Balance => ("balance", "cluster balance".to_owned()),
            Command::Return => ("late return", "status".to_owned()),
            Command::Encode => ("encode", self.volume.encode_words()),
            Command::Decode => ("decode", "volume decode 1".to_owned()),
            Command::Backup => ("backup", backup_words(self.backup.path())),
        };
        self.note(event, format!("members {members:?}, source {source}, target {target}: {words}"));
        let mut interrupted = None;
        if self.random.random_bool(0.2) && command != Command::Return {
            let server = self.pick(&[&members[..], &[target]].concat());
            self.interrupt(&words, server, &members);
            interrupted = Some(server);
        }
        let Self { cluster, volume, .. } = self;
        match command {
            Command::Scrub => drop(volume.scrub(cluster)?),
            Command::Vacuum | Command::Encode => {
                if volume.complete_or_refuse(cluster, &words)? == Outcome::Refused {
                    self.note("refusal", String::new());
                }
            }
            Command::Move => drop(volume.move_or_refuse(cluster, source, target)?),
            Command::Decode => drop(volume.complete(cluster, &words)?),
            Command::Drain => self.drain(source)?,
            Command::Backup => self.back_up(&words)?,
            Command::Lower => self.set_replicas(&words, 1)?,
            Command::Raise => self.set_replicas(&words, 2)?,
            Command::Balance => self.balance(source)?,
            // A replica that might not open again would be no surplus one.
            Command::Return if self.wear.has_any(source) || self.volume.may_stop => {}
            Command::Return => self.return_late(source)?,
        }
        // A member that was replaced during a restart may have files that do not open.
        let former: Vec<usize> =
            members.into_iter().filter(|it| Some(*it) != interrupted).collect();
        self.await_discards(&former)
    }

    /// A server without a replica. A former member may keep one, and cannot receive a move then.
    fn pick_empty_server(&mut self) -> usize {
        let mut servers = self.cluster.running_servers();
        servers.retain(|server| self.volume.dat(&self.cluster, *server).bytes.is_empty());
        if servers.is_empty() {
            servers.push(self.cluster.add_server());
        }
        self.pick(&servers)
    }

    /// Drains a server, and replaces it by an empty one.
    fn drain(&mut self, server: usize) -> Result<(), Stopped> {
        self.volume.drain(&self.cluster, server)?;
        self.cluster.servers[server].end(Ending::Stop);
        self.cluster.add_server();
        Ok(())
    }

    /// Cuts the power of a server while a command runs.
    fn interrupt(&mut self, words: &str, server: usize, members: &[usize]) {
        let _command = self.cluster.spawn(words);
        let delay = Duration::from_millis(self.random.random_range(0..400));
        thread::sleep(delay);
        self.note("interrupted operation", format!("after {delay:?}"));
        self.end_and_start(server, Ending::PowerCut, members);
    }

    fn back_up(&mut self, words: &str) -> Result<(), Stopped> {
        let Self { cluster, volume, backup, .. } = self;
        volume.await_members(cluster)?;
        // A backup that lacks files fails, but keeps all others.
        volume.complete_or_refuse(cluster, words)?;
        volume.verify_backup(cluster, backup.path());
        Ok(())
    }

    fn verify(&mut self) -> Result<(), Stopped> {
        for server in &self.cluster.servers {
            server.disk.forgive();
        }
        self.log.push("verifying".to_owned());
        self.rewrite_lost_index()?;
        let Self { cluster, volume, .. } = self;
        volume.verify(cluster)?;
        let members = volume.await_members(cluster)?;
        volume.may_stop = false;
        if !volume.lost.is_empty() {
            self.events.push("lost files");
        }
        self.wear = Wear::default();
        self.worn_shard = None;
        let event = if members.len() == 1 {
            "verified with one replica"
        } else {
            "verified with two replicas"
        };
        self.note(event, format!("lost {:x?}", self.volume.lost));
        Ok(())
    }
}

impl Drop for History {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("==== the steps of seed {}\n{}", self.seed, self.log.join("\n"));
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Command {
    Scrub,
    Vacuum,
    Move,
    Drain,
    Lower,
    Raise,
    Balance,
    /// No command: a member returns after it was replaced.
    Return,
    Encode,
    Decode,
    Backup,
}
