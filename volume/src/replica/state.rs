//! The state machine of one member: its role, its log positions, and its reaction to each event.

use dulse_shared::{
    id::{LogIndex, ServerId},
    wire::{
        Epoch, LogReport, Member, VolumeConfig, VolumeState,
        marks::{Position, VolumeMark},
    },
};

use super::{
    event::{Action, Event, Message, MessageBody},
    history::{LogExtent, Segment},
    role::{ReadAccess, Role, access, begins_committed, role},
    standing::{Disposal, MarkState, StoredStanding},
};

/// Which version of a needle a replica may return to a read, if any.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Reads {
    /// The replica may not serve reads, so the client must ask another member.
    Refused,
    /// A read returns the committed version, even if the log has a newer one. No other member can
    /// know of a later commit.
    Committed,
    /// A read returns the committed version, unless the log has a newer record of the needle.
    /// Another member may already have returned that one, so the read waits until it is committed
    /// here.
    UnlessNewer,
}

/// The protocol state of one member of one volume.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Replica {
    me: Member,
    /// The newest epoch that this replica has accepted.
    epoch: Epoch,
    members: Vec<Member>,
    role: Role,
    access: ReadAccess,
    /// Whether the epoch and the history are durable.
    is_fenced: bool,
    has_failed: bool,
    log: LogExtent,
    /// The first index of the last append, to which a failed append rolls back.
    appended: LogIndex,
    /// The index before which all records are durable on this replica.
    synced: LogIndex,
    /// The commit index: all records before it are committed.
    committed: LogIndex,
    /// The `synced` index that each other member has acknowledged to this primary, like Raft's
    /// `matchIndex`.
    stored: Vec<LogIndex>,
    standing: Option<MarkState>,
}

/// The rules for marks, which detect stale replicas. These methods are public only for the model
/// checker.
impl Replica {
    /// Restores the stored staleness and commit index after [`Replica::recovered`]. Called from
    /// feature level 5 on.
    pub fn recover_standing(&mut self, stored: StoredStanding) {
        let committed = stored.committed.max(self.committed).min(self.log.end);
        self.standing =
            Some(MarkState { stored: StoredStanding { committed, ..stored }, mark: None });
    }

    /// The staleness and commit index that [`Action::Fence`] and checkpoints must store. `None`
    /// below feature level 5.
    pub fn stored_standing(&self) -> Option<StoredStanding> {
        self.standing.map(|standing| standing.stored)
    }

    /// Records the volume's mark: its last position known to be acknowledged. Call this before
    /// stepping the configuration that came with the mark.
    pub fn learn_mark(&mut self, mark: VolumeMark) {
        let stored = StoredStanding { was_stale: false, committed: self.committed };
        self.standing.get_or_insert(MarkState { stored, mark: None }).learn(mark);
    }

    pub fn mark(&self) -> Option<VolumeMark> {
        self.standing?.mark
    }

    pub fn is_stale(&self) -> bool {
        self.lacks_mark() || self.standing.is_some_and(|standing| standing.stored.was_stale)
    }

    pub(crate) fn lacks_mark(&self) -> bool {
        self.standing.is_some_and(|standing| standing.is_missing_in(&self.log))
    }

    /// Whether the replica has not received its volume's mark yet, and so cannot tell if it is
    /// stale.
    pub(crate) fn awaits_mark(&self) -> bool {
        self.standing.is_some_and(|standing| standing.mark.is_none())
    }

    /// The committed position that this replica reports to the masters, to raise the mark. `None`
    /// unless it is the first member and is not stale.
    pub fn committed_position(&self) -> Option<Position> {
        let is_first = self.members.first() == Some(&self.me) && !self.is_stale();
        is_first.then(|| self.log.position_at(self.committed))
    }

    /// Decides whether this replica's files may be discarded, or must be set aside, if a member
    /// with the log `member` replaces it. `None` if that member is stale, or the mark is not known
    /// yet.
    pub fn disposal(&self, member: &LogExtent) -> Option<Disposal> {
        let Some(standing) = self.standing else { return Some(Disposal::Trash) };
        let is_current = !self.awaits_mark() && !standing.is_missing_in(member);
        is_current.then(|| standing.disposal(&self.log, self.log.shared_end(member)))
    }

    /// Whether the log `member` is known to contain all of this replica's log. If only this log
    /// records which run wrote its last record, the result is `false`, because restored masters
    /// reuse epoch numbers.
    pub fn is_prefix_of(&self, member: &LogExtent) -> bool {
        let last = self.log.position_at(self.log.end);
        member.contains(last)
            && (last.writer.is_none() || member.position_at(self.log.end).writer == last.writer)
    }

    /// Copies from the mark which run wrote the log's last records. A repair sends records without
    /// that, and the mark of the following epoch supplies it.
    fn adopt_writer_of_mark(&mut self) {
        if let Some(Position { tip, writer: Some(writer) }) = self.mark().map(|it| it.mark.position)
            && self.log.history.newest() == Some(tip.epoch)
        {
            self.log.history.note_writer(writer);
        }
    }

    /// Whether an epoch after the accepted one has made this replica a member for its log, even if
    /// a restart missed that epoch. A sealed epoch does not count: it may name a replica before its
    /// staleness is known.
    fn is_chosen_by(&self, config: &VolumeConfig) -> bool {
        let opened = config.last_writable.iter().filter(|last| last.epoch > self.epoch);
        let is_repairing = matches!(config.state, VolumeState::Repairing { .. });
        opened.flat_map(|last| &last.members).any(|member| member.server == self.me.server)
            || (is_repairing && config.members.contains(&self.me))
    }

    /// Whether the log extends past the mark with which this epoch opened, which is the members'
    /// common end. Such a log has regained truncated records through a revert, and a later batch
    /// could seem to continue it. So the replica takes no batch, and the primary asks for a new
    /// epoch.
    fn exceeds_opening_mark(&self) -> bool {
        let mark = self.mark().filter(|known| known.epoch == self.epoch);
        mark.is_some_and(|known| known.mark.position.tip.end < self.log.end)
    }

    /// Sets the stored flag `was_stale`. If that changes it, the sidecar must be written again by a
    /// fence.
    fn set_was_stale(&mut self, was_stale: bool) {
        if let Some(MarkState { stored, .. }) = &mut self.standing {
            self.is_fenced &= stored.was_stale == was_stale;
            stored.was_stale = was_stale;
        }
    }
}

impl Replica {
    /// Creates a replica's state after a restart, from the `config` and `log` on disk. A volume's
    /// only member treats its whole log as committed, since there is no other replica to compare
    /// with. It becomes primary once a configuration names this run of its server.
    pub fn recovered(me: Member, config: &VolumeConfig, log: LogExtent) -> Self {
        let mut replica = Self {
            me,
            epoch: config.epoch,
            members: Vec::new(),
            role: Role::Idle,
            access: ReadAccess::Nobody,
            is_fenced: true,
            has_failed: false,
            appended: log.end,
            synced: log.end,
            committed: log.begin,
            stored: Vec::new(),
            standing: None,
            log,
        };
        replica.adopt(config);
        // A sole member's log is also fully committed if its files now belong to another server.
        let was_written_alone =
            config.members.len() == 1 && replica.log.history.newest() == Some(config.epoch);
        if replica.access == ReadAccess::Always
            || (was_written_alone && !config.has_member(me.server))
        {
            replica.committed = replica.log.end;
        }
        replica
    }

    /// The extent and the epoch history of the replica's log.
    pub fn log(&self) -> &LogExtent {
        &self.log
    }

    /// The commit index: all records before it are committed.
    pub fn committed(&self) -> LogIndex {
        self.committed
    }

    /// Whether this replica is the primary of the current epoch, and is neither failed nor stale.
    pub fn is_primary(&self) -> bool {
        self.role == Role::Primary && !self.has_failed && !self.is_stale()
    }

    /// Whether this replica is the primary and the only member, so that a local sync commits.
    pub fn is_alone(&self) -> bool {
        self.role == Role::Primary && self.members.len() == 1
    }

    /// What a read may return, with or without a lease.
    pub fn reads(&self, has_lease: bool) -> Reads {
        match (self.access, self.role) {
            _ if self.is_stale() => Reads::Refused,
            (ReadAccess::Nobody, _) => Reads::Refused,
            (ReadAccess::WithLease, _) if !has_lease => Reads::Refused,
            (_, Role::Primary) => Reads::Committed,
            _ => Reads::UnlessNewer,
        }
    }

    /// The replica's report to the masters. It includes the log position only if all of the log and
    /// the accepted epoch are durable, and the log contains the mark.
    pub fn report(&self) -> LogReport {
        let is_durable = self.is_fenced && self.synced == self.log.end && !self.has_failed;
        let tip = (is_durable && !self.lacks_mark()).then(|| self.log.tip());
        LogReport { run: self.me.run, epoch: self.epoch, tip }
    }

    /// Handles one event, and appends the actions to execute, in order, to `actions`.
    pub fn step(&mut self, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Write { count } if self.is_primary() => self.replicate(count, actions),
            Event::Write { .. } => actions.push(Action::Refuse),
            Event::TakenBack => {
                // If nothing was appended, it may be the fence that failed, so it is written again.
                self.is_fenced &= self.appended == self.log.end;
                self.log.cut(self.appended);
            }
            Event::Synced => self.synced(actions),
            Event::DiskFailed => self.has_failed = true,
            Event::Configured(config) => self.configure(&config, actions),
            Event::Received { from, message } => self.receive(from, message, actions),
            Event::Compacted { begin } => self.log.begin = begin,
        }
    }

    /// The primary appends new records, and sends them to the followers while it syncs.
    fn replicate(&mut self, count: u64, actions: &mut Vec<Action>) {
        let segment = Segment { written: self.epoch, first: self.log.end, count };
        self.append(segment, actions);
        self.broadcast(segment, actions);
        actions.push(Action::Sync);
    }

    fn append(&mut self, segment: Segment, actions: &mut Vec<Action>) {
        if self.log.history.newest() != Some(segment.written) {
            self.log.history.begin(segment.written, segment.first);
            self.is_fenced = false;
        }
        if self.standing.is_some()
            && segment.written == self.epoch
            && let Some(primary) = self.members.first()
        {
            self.log.history.note_writer(primary.run);
        }
        // The epoch is durable before its first record, so that epoch and index identify one record
        // forever.
        self.fence(actions);
        actions.push(Action::Append(segment.first));
        self.appended = segment.first;
        self.log.end = segment.first.after(segment.count);
    }

    fn fence(&mut self, actions: &mut Vec<Action>) {
        if !self.is_fenced {
            self.is_fenced = true;
            actions.push(Action::Fence);
        }
    }

    fn broadcast(&self, segment: Segment, actions: &mut Vec<Action>) {
        let batch = MessageBody::Batch { run: segment, committed: self.committed };
        for member in self.members.iter().skip(1) {
            self.send(member.server, batch.clone(), actions);
        }
    }

    fn send(&self, to: ServerId, word: MessageBody, actions: &mut Vec<Action>) {
        actions.push(Action::Send { to, message: Message { epoch: self.epoch, word } });
    }

    fn send_to_first(&self, word: MessageBody, actions: &mut Vec<Action>) {
        if let Some(first) = self.members.first() {
            self.send(first.server, word, actions);
        }
    }

    fn synced(&mut self, actions: &mut Vec<Action>) {
        self.synced = self.log.end;
        self.appended = self.log.end;
        match self.role {
            Role::Primary => self.commit_stored(actions),
            Role::Follower => self.send_to_first(MessageBody::Stored { end: self.synced }, actions),
            Role::Joiner | Role::Idle => {}
        }
    }

    /// Commits what every member has acknowledged, and announces the new commit index with an empty
    /// batch.
    fn commit_stored(&mut self, actions: &mut Vec<Action>) {
        let stored = self.stored.iter().copied().fold(self.synced, LogIndex::min);
        let before = self.committed;
        if self.commit(stored, actions) {
            let nothing = Segment { written: self.epoch, first: self.log.end, count: 0 };
            self.broadcast(nothing, actions);
            self.store_first_commit(before, actions);
        }
    }

    /// Stores the commit index when the first record of this epoch commits. Restored masters may
    /// not know the epoch, and its records must not pass for an uncommitted tail. `before` is the
    /// previous commit index.
    fn store_first_commit(&self, before: LogIndex, actions: &mut Vec<Action>) {
        let is_own = |end| self.log.history.epoch_before(end) == Some(self.epoch);
        let is_first = !is_own(before) && is_own(self.committed);
        if is_first && self.standing.is_some() && self.access != ReadAccess::Always {
            actions.push(Action::Fence);
        }
    }

    /// Advances the commit index to `end`. Returns whether it moved.
    fn commit(&mut self, end: LogIndex, actions: &mut Vec<Action>) -> bool {
        let has_advanced = end > self.committed;
        if has_advanced {
            self.committed = end;
            if let Some(MarkState { stored, .. }) = &mut self.standing {
                stored.committed = stored.committed.max(end);
            }
            actions.push(Action::Commit(end));
        }
        has_advanced
    }

    fn configure(&mut self, config: &VolumeConfig, actions: &mut Vec<Action>) {
        // A joiner that is sent its epoch again repeats its request for the log.
        let is_active = matches!(self.role, Role::Primary | Role::Follower);
        // Compare the members too, because restored masters reuse epoch numbers.
        let is_same = config.epoch == self.epoch && config.members == self.members;
        if config.epoch < self.epoch || (is_same && is_active) {
            return;
        }
        self.is_fenced &= is_same;
        let is_repaired = self.is_stale() && !self.lacks_mark() && self.is_chosen_by(config);
        self.adopt(config);
        if self.has_failed {
            return;
        }
        if is_repaired {
            self.set_was_stale(false);
        }
        if self.role == Role::Follower && self.exceeds_opening_mark() {
            self.role = Role::Idle;
        }
        // What the epoch commits is stored before it is acknowledged, in case the masters lose the epoch.
        let has_tail = self.standing.is_some() && self.committed < self.log.end;
        if !self.is_alone() || is_repaired || has_tail {
            self.fence(actions);
            if self.synced < self.log.end {
                actions.push(Action::Sync);
            }
        }
        if begins_committed(config) && config.has_member(self.me.server) && !self.is_stale() {
            self.adopt_writer_of_mark();
            if self.members.contains(&self.me) {
                self.commit(self.log.end, actions);
            }
        }
        if self.role == Role::Joiner {
            self.send_to_first(MessageBody::Follow { log: self.log.clone() }, actions);
        }
    }

    fn adopt(&mut self, config: &VolumeConfig) {
        self.epoch = config.epoch;
        self.members.clone_from(&config.members);
        self.role = role(self.me, config);
        self.access = access(self.me, config);
        self.stored.clear();
        self.stored.resize(self.members.len().saturating_sub(1), self.log.end);
    }

    fn receive(&mut self, from: ServerId, message: Message, actions: &mut Vec<Action>) {
        if message.epoch != self.epoch || self.has_failed || self.awaits_mark() {
            return;
        }
        match message.word {
            MessageBody::Batch { run: segment, committed } => {
                self.append_batch(segment, committed, actions)
            }
            MessageBody::Stored { end } => {
                let others = self.members.iter().skip(1).zip(&mut self.stored);
                for (_, stored) in others.filter(|(member, _)| member.server == from) {
                    *stored = end.max(*stored);
                }
                if self.role == Role::Primary {
                    self.commit_stored(actions);
                }
            }
            MessageBody::Follow { log }
                if self.members.first() == Some(&self.me) && !self.is_stale() =>
            {
                self.serve_catch_up(from, &log, actions);
            }
            MessageBody::Follow { .. } => {}
            // Possibly the response to an earlier run of this server, whose log was different.
            MessageBody::Parted { log, .. } if log != self.log.tip() => {}
            MessageBody::Parted { at, .. } => self.join(at, actions),
        }
    }

    /// Appends a batch from the first member, if this replica is a follower and the batch continues
    /// its log exactly.
    fn append_batch(&mut self, segment: Segment, committed: LogIndex, actions: &mut Vec<Action>) {
        if self.role != Role::Follower || segment.first != self.log.end {
            return;
        }
        // A stale log may be as long as the primary's. New records would make it seem to contain a later mark.
        if segment.written == self.epoch && self.is_stale() {
            return;
        }
        if segment.count > 0 {
            self.append(segment, actions);
            actions.push(Action::Sync);
        }
        let before = self.committed;
        self.commit(committed.min(self.synced), actions);
        self.store_first_commit(before, actions);
    }

    /// Tells a replica that is catching up where its log diverges from this one, and sends it all
    /// records from there on.
    fn serve_catch_up(&self, to: ServerId, log: &LogExtent, actions: &mut Vec<Action>) {
        let at = self.log.parting(log);
        self.send(to, MessageBody::Parted { log: log.tip(), at }, actions);
        for segment in at.into_iter().flat_map(|at| self.log.runs_from(at)) {
            self.send(to, MessageBody::Batch { run: segment, committed: self.committed }, actions);
        }
    }

    /// Truncates the log at the divergence point `at`, and starts to follow. Without such a point,
    /// or if records that may be committed would be truncated, it requests a file transfer instead.
    fn join(&mut self, at: Option<LogIndex>, actions: &mut Vec<Action>) {
        let may_cut = |at: &LogIndex| {
            *at >= self.committed
                && self.standing.is_none_or(|it| it.disposal(&self.log, *at) == Disposal::Trash)
        };
        match (self.role, at.filter(may_cut)) {
            (Role::Joiner, Some(at)) => {
                self.role = Role::Follower;
                if self.is_stale() {
                    self.set_was_stale(true);
                    self.fence(actions);
                }
                if at < self.log.end {
                    actions.push(Action::Cut(at));
                    self.log.cut(at);
                    self.synced = self.synced.min(at);
                    self.appended = at;
                }
            }
            (Role::Joiner, None) => {
                let first = self.members.first();
                actions.extend(first.map(|first| Action::Copy { from: first.server }));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        id::{Collection, Ttl, VolumeId},
        wire::{DiskType, Incarnation, LastWritable},
    };

    use super::*;

    const fn member(server: u128) -> Member {
        Member { server: ServerId::from_u128(server), run: Incarnation(1) }
    }

    fn config(epoch: u64, servers: &[u128]) -> VolumeConfig {
        let members: Vec<Member> = servers.iter().copied().map(member).collect();
        VolumeConfig {
            id: VolumeId::new(1).unwrap(),
            collection: Collection::default(),
            placement: format!("00{}", servers.len() - 1).parse().unwrap(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            closed: false,
            epoch: Epoch(epoch),
            members: members.clone(),
            state: VolumeState::Writable,
            last_writable: Some(LastWritable { epoch: Epoch(epoch), members }),
            coding: None,
        }
    }

    fn replica(server: u128, servers: &[u128]) -> Replica {
        Replica::recovered(member(server), &config(1, servers), LogExtent::default())
    }

    fn step(replica: &mut Replica, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        replica.step(event, &mut actions);
        actions
    }

    fn receive(replica: &mut Replica, from: u128, epoch: u64, word: MessageBody) -> Vec<Action> {
        let message = Message { epoch: Epoch(epoch), word };
        step(replica, Event::Received { from: member(from).server, message })
    }

    fn batch(first: u64, count: u64) -> MessageBody {
        let segment = Segment { written: Epoch(1), first: LogIndex(first), count };
        MessageBody::Batch { run: segment, committed: LogIndex(0) }
    }

    #[test]
    fn with_one_member_a_write_is_append_sync_commit() {
        let mut alone = replica(1, &[1]);
        let append = Action::Append(LogIndex(0));
        let first = step(&mut alone, Event::Write { count: 2 });
        assert_eq!(first, [Action::Fence, append, Action::Sync]);
        assert_eq!(step(&mut alone, Event::Synced), [Action::Commit(LogIndex(2))]);
        let next = step(&mut alone, Event::Write { count: 1 });
        assert_eq!(next, [Action::Append(LogIndex(2)), Action::Sync], "the epoch is on the disk");
        step(&mut alone, Event::TakenBack);
        assert_eq!(alone.log().end, LogIndex(2));
        assert_eq!(alone.reads(false), Reads::Committed, "it needs no lease");
    }

    #[test]
    fn a_restarted_server_writes_in_a_new_epoch_and_only_then_makes_it_durable() {
        let mut before = replica(1, &[1]);
        step(&mut before, Event::Write { count: 1 });
        let me = Member { run: Incarnation(2), ..member(1) };
        let mut alone = Replica::recovered(me, &config(1, &[1]), before.log().clone());
        assert_eq!(step(&mut alone, Event::Write { count: 1 }), [Action::Refuse]);
        assert_eq!(alone.reads(false), Reads::UnlessNewer);
        assert_eq!(alone.committed(), LogIndex(1), "there is nobody to ask");
        let mut renewed = config(2, &[1]);
        renewed.members = vec![me];
        assert_eq!(step(&mut alone, Event::Configured(Box::new(renewed))), []);
        let write = step(&mut alone, Event::Write { count: 1 });
        assert_eq!(write, [Action::Fence, Action::Append(LogIndex(1)), Action::Sync]);
    }

    #[test]
    fn a_write_is_committed_when_every_member_has_it_on_disk() {
        let mut first = replica(1, &[1, 2, 3]);
        let sent = step(&mut first, Event::Write { count: 1 });
        assert_eq!(sent.iter().filter(|action| matches!(action, Action::Send { .. })).count(), 2);
        let stored = || MessageBody::Stored { end: LogIndex(1) };
        assert_eq!(receive(&mut first, 2, 1, stored()), []);
        assert_eq!(step(&mut first, Event::Synced), []);
        assert_eq!(receive(&mut first, 3, 2, stored()), [], "another epoch");
        assert_eq!(receive(&mut first, 3, 1, stored())[0], Action::Commit(LogIndex(1)));
    }

    #[test]
    fn a_primary_stores_the_first_commit_of_its_epoch() {
        let mut first = replica(1, &[1, 2]);
        let volume = config(1, &[1, 2]).id;
        first.learn_mark(VolumeMark { volume, epoch: Epoch(1), mark: Default::default() });
        for end in [1, 2] {
            step(&mut first, Event::Write { count: 1 });
            step(&mut first, Event::Synced);
            let actions = receive(&mut first, 2, 1, MessageBody::Stored { end: LogIndex(end) });
            assert_eq!(actions.contains(&Action::Fence), end == 1);
            assert_eq!(first.disposal(&LogExtent::default()), Some(Disposal::SetAside));
        }
    }

    #[test]
    fn a_member_accepts_only_the_next_batch_of_its_epoch() {
        let mut second = replica(2, &[1, 2]);
        assert_eq!(receive(&mut second, 1, 1, batch(1, 1)), [], "a gap");
        assert_eq!(receive(&mut second, 1, 2, batch(0, 1)), [], "another epoch");
        assert!(receive(&mut second, 1, 1, batch(0, 1)).contains(&Action::Append(LogIndex(0))));
        assert_eq!(receive(&mut second, 1, 1, batch(0, 1)), [], "it has that");
        assert_eq!(second.report().tip, None, "not synced");
        let word = MessageBody::Stored { end: LogIndex(1) };
        let message = Message { epoch: Epoch(1), word };
        let to = member(1).server;
        assert_eq!(step(&mut second, Event::Synced), [Action::Send { to, message }]);
        assert_eq!(second.reads(true), Reads::UnlessNewer);
        assert_eq!(second.reads(false), Reads::Refused);
    }

    #[test]
    fn a_member_whose_log_is_longer_than_the_epoch_opened_with_takes_no_batch() {
        let mut second = replica(2, &[1, 2]);
        receive(&mut second, 1, 1, batch(0, 1));
        let open = config(2, &[1, 2]);
        second.learn_mark(VolumeMark {
            volume: open.id,
            epoch: open.epoch,
            mark: Default::default(),
        });
        step(&mut second, Event::Configured(Box::new(open)));
        let run = Segment { written: Epoch(2), first: LogIndex(1), count: 1 };
        let batch = MessageBody::Batch { run, committed: LogIndex(0) };
        assert_eq!(receive(&mut second, 1, 2, batch), []);
    }

    #[test]
    fn a_repaired_replica_vouches_for_its_source_but_not_for_another_history() {
        let written_by = |run| {
            let me = Member { run: Incarnation(run), ..member(1) };
            let config = VolumeConfig { members: vec![me], ..config(1, &[1]) };
            let mut alone = Replica::recovered(me, &config, LogExtent::default());
            alone.recover_standing(StoredStanding::default());
            step(&mut alone, Event::Write { count: 1 });
            alone
        };
        let [source, rehearsal] = [1, 2].map(written_by);
        let mut received = source.log().clone();
        received.history.forget_writers();
        let mut target = Replica::recovered(member(2), &config(2, &[1]), received);
        assert!(target.is_prefix_of(source.log()));
        assert!(!rehearsal.is_prefix_of(target.log()));

        let open = config(3, &[2]);
        let position = source.log().position_at(LogIndex(1));
        let mark = dulse_shared::wire::marks::Mark { position, reset: Epoch(0) };
        target.learn_mark(VolumeMark { volume: open.id, epoch: open.epoch, mark });
        step(&mut target, Event::Configured(Box::new(open)));
        assert!(source.is_prefix_of(target.log()));
        assert!(!rehearsal.is_prefix_of(target.log()));
    }

    #[test]
    fn a_replica_whose_disk_failed_stores_and_acknowledges_nothing() {
        let mut second = replica(2, &[1, 2]);
        step(&mut second, Event::DiskFailed);
        assert_eq!(receive(&mut second, 1, 1, batch(0, 1)), []);
        assert_eq!(step(&mut second, Event::Configured(Box::new(config(2, &[1, 2])))), []);
        assert_eq!((second.report().epoch, second.report().tip), (Epoch(2), None));
    }
}
