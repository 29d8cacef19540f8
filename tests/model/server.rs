//! One server of the model: the product's replica over a disk of a few records.

use dulse_shared::{
    id::{LogIndex, ServerId},
    wire::{Incarnation, Member, VolumeConfig, VolumeState},
};
use dulse_volume::replica::{
    Action, Event, LogExtent, Message, MessageBody, Reads, Replica, StoredStanding,
};

use crate::scenario::{NEEDLES, Weakening, Write};

/// The state of a server that survives a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Disk {
    config: VolumeConfig,
    /// The log's history and start. Its end follows from `records`.
    log: LogExtent,
    /// The last put of each needle among the compacted records.
    values: [Option<u8>; NEEDLES],
    /// The writes, by number.
    pub(crate) records: Vec<u8>,
    /// The number of records that are certain to survive a crash.
    synced: usize,
    /// `None` below feature level 5.
    pub(crate) standing: Option<StoredStanding>,
}

impl Disk {
    pub(crate) fn empty(config: &VolumeConfig, standing: Option<StoredStanding>) -> Self {
        Self {
            config: config.clone(),
            log: LogExtent::default(),
            values: [None; NEEDLES],
            records: Vec::new(),
            synced: 0,
            standing,
        }
    }

    /// The bit set of the writes before `end`, compacted or not.
    pub(crate) fn writes_before(&self, end: LogIndex) -> u8 {
        let records = (self.log.begin.0..end.0).zip(&self.records).map(|(_, write)| write);
        records.chain(self.values.iter().flatten()).fold(0, |set, write| set | 1 << write)
    }

    pub(crate) fn writes(&self) -> u8 {
        self.writes_before(LogIndex(u64::MAX))
    }
}

/// A server: its replica and its disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Server {
    pub(crate) core: Replica,
    pub(crate) me: Member,
    /// The configuration that the replica accepted last.
    pub(crate) accepted: VolumeConfig,
    pub(crate) disk: Disk,
    /// The set of writes whose clients wait here for a response.
    pub(crate) clients: u8,
    /// An earlier copy of the directory, for a rollback.
    pub(crate) older: Option<Box<Disk>>,
    /// The staged copy of a move, which a restart discards.
    pub(crate) staged: Option<Box<Disk>>,
}

/// An output of a server.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Output {
    /// A message, with the records that it refers to.
    Send(ServerId, Message, Vec<u8>),
    Response(u8),
    Copy(ServerId),
}

impl Server {
    pub(crate) fn new(server: ServerId, config: &VolumeConfig) -> Self {
        Self::started(Member { server, run: Incarnation(1) }, Disk::empty(config, None))
    }

    /// Opens the files, which syncs them.
    pub(crate) fn started(me: Member, mut disk: Disk) -> Self {
        disk.synced = disk.records.len();
        let end = disk.log.begin.after(disk.records.len() as u64);
        let log = LogExtent { end, ..disk.log.clone() };
        let mut core = Replica::recovered(me, &disk.config, log);
        if let Some(stored) = disk.standing {
            core.recover_standing(stored);
        }
        Self {
            core,
            me,
            accepted: disk.config.clone(),
            disk,
            clients: 0,
            older: None,
            staged: None,
        }
    }

    /// Steps the replica and performs its actions. A sync is a step of its own.
    pub(crate) fn step(
        &mut self,
        event: Event,
        records: &[u8],
        weakened: Option<Weakening>,
    ) -> Vec<Output> {
        let is_fence = matches!(event, Event::Configured(_));
        if let Event::Configured(config) = &event {
            self.accepted = (**config).clone();
        }
        let mut actions = Vec::new();
        let mut outputs = Vec::new();
        self.core.step(event, &mut actions);
        for action in actions {
            match action {
                Action::Fence => self.fence(),
                Action::Append(at) => {
                    assert_eq!(at, self.end(), "appended elsewhere");
                    self.disk.records.extend(records);
                }
                Action::Sync => {
                    let is_left_out = match weakened {
                        Some(Weakening::StoredBeforeSync) => !is_fence,
                        Some(Weakening::FenceWithoutSync) => is_fence,
                        _ => false,
                    };
                    if is_left_out {
                        outputs.extend(self.step(Event::Synced, &[], None));
                    }
                }
                Action::Commit(end) => {
                    let is_durable = self.place(end) <= self.disk.synced;
                    assert!(is_durable || weakened.is_some(), "visible before it is on the disk");
                    outputs.extend(self.response(end));
                }
                Action::Send { to, message } => {
                    let records = self.records_of(&message);
                    outputs.push(Output::Send(to, message, records));
                }
                Action::Cut(at) => {
                    self.disk.records.truncate(self.place(at));
                    self.disk.synced = self.disk.synced.min(self.disk.records.len());
                }
                Action::Copy { from } => outputs.push(Output::Copy(from)),
                Action::Refuse => {}
            }
        }
        outputs
    }

    /// Writes the sidecar.
    pub(crate) fn fence(&mut self) {
        self.disk.standing = self.core.stored_standing();
        self.disk.config = self.accepted.clone();
        self.disk.log.history = self.core.log().history.clone();
    }

    fn end(&self) -> LogIndex {
        self.disk.log.begin.after(self.disk.records.len() as u64)
    }

    fn place(&self, at: LogIndex) -> usize {
        usize::try_from(at.0 - self.disk.log.begin.0).unwrap()
    }

    fn records_of(&self, message: &Message) -> Vec<u8> {
        let MessageBody::Batch { run, .. } = &message.word else { return Vec::new() };
        let first = self.place(run.first);
        let count = usize::try_from(run.count).unwrap();
        self.disk.records[first..first + count].to_vec()
    }

    fn response(&mut self, end: LogIndex) -> Vec<Output> {
        let committed = &self.disk.records[..self.place(end)];
        let is_acknowledged =
            |write: &u8| committed.contains(write) && self.clients & 1 << write != 0;
        let acknowledged: Vec<u8> = (0..8).filter(is_acknowledged).collect();
        self.clients =
            acknowledged.iter().fold(self.clients, |clients, write| clients & !(1 << write));
        acknowledged.into_iter().map(Output::Response).collect()
    }

    /// A client submits a write here, and waits for the response.
    pub(crate) fn write(&mut self, write: u8, weakened: Option<Weakening>) -> Option<Vec<Output>> {
        if !self.core.is_primary() {
            return None;
        }
        self.clients |= 1 << write;
        Some(self.step(Event::Write { count: 1 }, &[write], weakened))
    }

    pub(crate) fn sync(&mut self) -> Option<Vec<Output>> {
        let is_due = self.disk.synced < self.disk.records.len();
        self.disk.synced = self.disk.records.len();
        is_due.then(|| self.step(Event::Synced, &[], None))
    }

    /// Compacts the committed part of the log: keeps live needles and drops tombstones.
    pub(crate) fn compact(&mut self, writes: &[Write]) -> bool {
        let committed = self.core.committed();
        let count = self.place(committed);
        if count == 0 {
            return false;
        }
        for needle in 0..NEEDLES {
            self.disk.values[needle] = self.value(needle, count, writes);
        }
        self.disk.records.drain(..count);
        self.disk.synced -= count;
        self.disk.log.begin = committed;
        self.disk.log.history = self.core.log().history.clone();
        self.step(Event::Compacted { begin: committed }, &[], None);
        true
    }

    /// Replaces the local file by a transfer from another member.
    pub(crate) fn copied(&self, from: &Self) -> Self {
        let standing = self.disk.standing.map(|_| StoredStanding::default());
        let disk = Disk { config: self.accepted.clone(), standing, ..from.disk.clone() };
        let clients = self.clients;
        let older = self.older.clone();
        Self { clients, older, ..Self::started(self.me, disk) }
    }

    /// Stages the committed log of `from`, if that is a primary. Returns whether the copy has changed.
    pub(crate) fn stage(&mut self, from: &Self) -> bool {
        if !from.core.is_primary() {
            return false;
        }
        let mut copy = Disk { config: self.accepted.clone(), synced: 0, ..from.disk.clone() };
        copy.records.truncate(from.place(from.core.committed()));
        copy.log.history = from.core.log().history.clone();
        self.staged.replace(Box::new(copy)) != self.staged
    }

    /// Makes the staged copy the replica, if there is one and `config` repairs on this server.
    pub(crate) fn install(&mut self, config: &VolumeConfig) {
        let is_target = config.state == VolumeState::Repairing { target: self.me.server };
        if let Some(copy) = self.staged.take_if(|_| is_target) {
            let standing = self.disk.standing.map(|_| StoredStanding::default());
            *self = Self::started(self.me, Disk { config: config.clone(), standing, ..*copy });
        }
    }

    /// Every way in which the server can come back from a crash.
    pub(crate) fn crashes(&self) -> Vec<Self> {
        let left = self.disk.synced..=self.disk.records.len();
        left.map(|left| self.restarted(&self.disk, left)).collect()
    }

    fn restarted(&self, disk: &Disk, left: usize) -> Self {
        let mut disk = disk.clone();
        disk.records.truncate(left);
        let me = Member { run: Incarnation(self.me.run.0 + 1), ..self.me };
        Self { older: self.older.clone(), ..Self::started(me, disk) }
    }

    /// Keeps a copy of the directory.
    pub(crate) fn keep_older(&mut self) -> bool {
        let is_first = self.older.is_none();
        self.older.get_or_insert_with(|| Box::new(self.disk.clone()));
        is_first
    }

    /// Restarts from the copy that `keep_older` has saved.
    pub(crate) fn put_back(&self) -> Option<Self> {
        let older = self.older.as_deref()?;
        let restarted = self.restarted(older, older.records.len());
        (*older != self.disk).then_some(Self { older: None, ..restarted })
    }

    /// Normalizes the state that only a crash would read, once no crash can happen.
    pub(crate) fn forget_disk(&mut self) {
        self.fence();
        self.older = None;
    }

    /// Whether the server has no role in its accepted epoch.
    pub(crate) fn is_outside(&self) -> bool {
        let target = VolumeState::Repairing { target: self.me.server };
        self.core.reads(true) == Reads::Refused
            && !self.accepted.members.contains(&self.me)
            && self.accepted.state != target
    }

    /// What a read returns: no needle, or the value of this write. `None` if the read is refused.
    pub(crate) fn read(
        &self,
        needle: usize,
        has_lease: bool,
        writes: &[Write],
        weakened: Option<Weakening>,
    ) -> Option<Option<u8>> {
        let committed = self.place(self.core.committed());
        let newer = &self.disk.records[committed.min(self.disk.records.len())..];
        let has_newer = newer.iter().any(|write| writes[usize::from(*write)].needle() == needle);
        let all = self.disk.records.len();
        let is_restarted = !self.accepted.members.contains(&self.me)
            && self.accepted.has_member(self.me.server)
            && self.accepted.state == VolumeState::Writable;
        let end = match (self.core.reads(has_lease), weakened) {
            (Reads::Refused, Some(Weakening::RestartedReads)) if is_restarted => all,
            (Reads::Refused, _) => return None,
            (_, Some(Weakening::UncommittedIsRead)) => all,
            (Reads::UnlessNewer, Some(Weakening::OldBytesBesideNewer)) => committed,
            (Reads::UnlessNewer, _) if has_newer => return None,
            _ => committed,
        };
        Some(self.value(needle, end, writes))
    }

    fn value(&self, needle: usize, count: usize, writes: &[Write]) -> Option<u8> {
        let records = self.disk.records[..count.min(self.disk.records.len())].iter().rev();
        let mut of_needle = records.filter(|write| writes[usize::from(**write)].needle() == needle);
        match of_needle.next() {
            Some(write) => matches!(writes[usize::from(*write)], Write::Put(_)).then_some(*write),
            None => self.disk.values[needle],
        }
    }

    /// Whether another replica has the same log, as far as both files hold it, and the same
    /// needles.
    pub(crate) fn is_equal(&self, other: &Self, writes: &[Write]) -> bool {
        let value = |server: &Self, needle| server.value(needle, usize::MAX, writes);
        let both = self.disk.records.iter().rev().zip(other.disk.records.iter().rev());
        self.end() == other.end()
            && both.into_iter().all(|(one, two)| one == two)
            && (0..NEEDLES).all(|needle| value(self, needle) == value(other, needle))
    }
}
