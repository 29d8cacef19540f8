//! The recent events of this master, oldest first.
//!
//! Timestamps increase strictly and identify the events, so a client can ask for those after its
//! last one, even across a restart of the master. Routine activity is kept apart from
//! the major events, which the thousands of volumes of one server would otherwise displace.
//!
//! An event's time is when this master learned of it. What a starting master learns is of the past,
//! so the changes that its Raft log replays are no events, and the servers that it finds are marked.

use std::collections::{BTreeMap, VecDeque};

use dulse_master_raft::{cluster_log::ClusterLog, raft::Leadership};
use dulse_shared::{
    plural::counted,
    wire::{ClusterEvent, EventKind},
};
use parking_lot::Mutex;
use serde::Serialize;

use crate::{
    cluster::{
        activity::{VolumeObserver, VolumesEvent},
        events::Observer,
    },
    topology::Topology,
};

/// The maximum number of events in each of the two lists, major events and activity.
const MAX_EVENTS: usize = 1_000;

/// Which kinds of events a reader gets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EventScope {
    Major,
    All,
}

/// An event in one of the lists. Its JSON is that of [`ClusterEvent`].
#[derive(Clone, Serialize)]
pub struct ListedEvent {
    pub(crate) at_ms: u64,
    kind: EventKind,
    server: String,
    pub text: String,
    /// The number of volumes that the event is about.
    #[serde(skip)]
    volumes: usize,
}

impl ListedEvent {
    pub const fn kind_words(&self) -> &'static str {
        self.kind.words()
    }
}

#[derive(Default)]
struct Lists {
    major: VecDeque<ListedEvent>,
    activity: VecDeque<ListedEvent>,
    last_ms: u64,
    /// Until this time, a server that joins may have been running for long.
    starting_until_ms: u64,
}

impl Lists {
    fn push(
        &mut self,
        kind: EventKind,
        server: String,
        mut text: String,
        volumes: usize,
        at_ms: u64,
    ) {
        let is_arrival =
            matches!(kind, EventKind::Joined | EventKind::MasterJoined | EventKind::LeaderChanged);
        if is_arrival && at_ms < self.starting_until_ms {
            text += " (before or while this master started)";
        }
        self.last_ms = at_ms.max(self.last_ms + 1);
        let list = if kind.is_major() { &mut self.major } else { &mut self.activity };
        if list.len() >= MAX_EVENTS {
            list.pop_front();
        }
        list.push_back(ListedEvent { at_ms: self.last_ms, kind, server, text, volumes });
    }
}

/// How far a master has come with the Raft entries from before its start.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum Replay {
    /// The leader may have yet to send some of the entries.
    #[default]
    Receiving,
    /// The entries end at this index.
    Until(u64),
    Over,
}

#[derive(Default)]
pub struct EventBoard {
    observer: Mutex<Observer>,
    pub(in crate::cluster) volume_observer: Mutex<VolumeObserver>,
    replay: Mutex<Replay>,
    lists: Mutex<Lists>,
}

impl EventBoard {
    /// The board of a master that hears from every running server by `at_ms`.
    pub(crate) fn starting_until(at_ms: u64) -> Self {
        let lists = Lists { starting_until_ms: at_ms, ..Lists::default() };
        Self { lists: Mutex::new(lists), ..Self::default() }
    }

    /// Notes whether the replay is over. The volumes of every applied entry must have been observed.
    pub(crate) fn follow_replay(&self, log: &dyn ClusterLog, has_just_started: bool) {
        let mut replay = self.replay.lock();
        *replay = match *replay {
            Replay::Over => Replay::Over,
            _ if log.confirmed_term().is_some() => Replay::Over,
            Replay::Receiving if !has_just_started && log.leadership().leader.is_some() => {
                Replay::Until(log.last_index())
            }
            Replay::Until(index) if log.has_applied(index) => Replay::Over,
            unfinished => unfinished,
        };
    }

    /// Returns the volume server events since the last call. The caller must record them, in order.
    pub(crate) fn observe_servers(&self, topology: &Topology) -> Vec<ClusterEvent> {
        self.observer.lock().observe_servers(topology)
    }

    /// Returns an event if the leader has changed since the last call. The caller must record it.
    pub(crate) fn observe_leader(&self, leadership: &Leadership) -> Vec<ClusterEvent> {
        self.observer.lock().observe_leader(leadership).into_iter().collect()
    }

    /// Records and logs events at `at_ms`, in Unix milliseconds.
    pub fn record(&self, new: Vec<ClusterEvent>, at_ms: u64) {
        let mut lists = self.lists.lock();
        for event in new {
            log(&event);
            lists.push(event.kind, event.server, event.text, 0, at_ms);
        }
    }

    /// Records an activity event without logging it, because the code that did the work has logged
    /// it. `server` may be empty.
    pub fn record_activity(&self, kind: EventKind, server: &str, text: String, at_ms: u64) {
        self.lists.lock().push(kind, server.to_owned(), text, 0, at_ms);
    }

    /// Records an event of volumes, unless it may come from the replay.
    pub(crate) fn record_volumes(&self, event: VolumesEvent, at_ms: u64) {
        if *self.replay.lock() != Replay::Over {
            return;
        }
        let VolumesEvent { kind, text, volumes } = event;
        self.lists.lock().push(kind, String::new(), text, volumes, at_ms);
    }

    /// The events after `at_ms`, oldest first.
    pub fn since(&self, at_ms: u64, scope: EventScope) -> Vec<ListedEvent> {
        let lists = self.lists.lock();
        let included = [Some(&lists.major), (scope == EventScope::All).then_some(&lists.activity)];
        let newer = included
            .into_iter()
            .flatten()
            .flat_map(|list| list.range(list.partition_point(|event| event.at_ms <= at_ms)..));
        let mut events: Vec<ListedEvent> = newer.cloned().collect();
        events.sort_by_key(|event| event.at_ms);
        events
    }

    /// Returns the last `count` events, newest first.
    pub(crate) fn newest(&self, count: usize, scope: EventScope) -> Vec<ListedEvent> {
        self.since(0, scope).into_iter().rev().take(count).collect()
    }

    /// Like [`Self::newest`], with one line for all repairs between two events of servers, and one for
    /// all moves. The failure that has caused them then stays in view.
    pub(crate) fn newest_batched(&self, count: usize, scope: EventScope) -> Vec<ListedEvent> {
        let all = self.newest(usize::MAX, scope);
        let mut lines = Vec::new();
        for period in all.split_inclusive(|event| event.kind.is_major()) {
            let mut batches = BTreeMap::<EventKind, Vec<&ListedEvent>>::new();
            for event in period {
                match batch(event.kind) {
                    Some((batch, _)) => batches.entry(batch).or_default().push(event),
                    None => lines.push(event.clone()),
                }
            }
            lines.extend(batches.into_iter().map(|(batch, events)| sum_up(batch, &events)));
        }
        lines.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
        lines.truncate(count);
        lines
    }
}

/// The kind of the line in which the cluster page sums up several events of this kind, and the
/// label of their count there.
const fn batch(kind: EventKind) -> Option<(EventKind, &'static str)> {
    match kind {
        EventKind::ReplicaMissing => Some((EventKind::Repairs, "lost a replica")),
        EventKind::RepairStarted => Some((EventKind::Repairs, "began to be copied")),
        EventKind::RepairFinished => Some((EventKind::Repairs, "regained all replicas")),
        EventKind::MoveStarted => Some((EventKind::Moves, "began to move")),
        EventKind::MoveEnded => Some((EventKind::Moves, "ended moving")),
        _ => None,
    }
}

/// One line for `events`, which are newest first.
fn sum_up(kind: EventKind, events: &[&ListedEvent]) -> ListedEvent {
    if let [only] = events {
        return (*only).clone();
    }
    let mut counts: Vec<(&str, usize)> = Vec::new();
    for event in events.iter().rev() {
        let label = batch(event.kind).map_or("", |(_, label)| label);
        match counts.iter_mut().find(|(known, _)| *known == label) {
            Some((_, count)) => *count += event.volumes,
            None => counts.push((label, event.volumes)),
        }
    }
    let parts = counts.iter().map(|(label, count)| format!("{} {label}", counted(count, "volume")));
    let text = parts.collect::<Vec<_>>().join(", ");
    ListedEvent { kind, text, ..events[0].clone() }
}

fn log(ClusterEvent { kind, text, .. }: &ClusterEvent) {
    if *kind == EventKind::Left {
        tracing::warn!("{text}");
    } else {
        tracing::info!("{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::InMemoryLog;

    #[test]
    fn a_restarted_follower_lists_no_repair_until_it_has_replayed_its_log() {
        let board = EventBoard::default();
        let log = InMemoryLog::founded(false);
        let repair = || {
            let kind = EventKind::RepairStarted;
            board.record_volumes(VolumesEvent { kind, text: String::new(), volumes: 1 }, 7);
            board.since(0, EventScope::All).len()
        };
        board.follow_replay(&log, true);
        assert_eq!(repair(), 0);
        *board.replay.lock() = Replay::Until(log.last_index());
        assert_eq!(repair(), 0);
        board.follow_replay(&log, false);
        assert_eq!(repair(), 1);
    }

    #[test]
    fn a_server_that_a_starting_master_finds_is_not_said_to_be_new() {
        let board = EventBoard::starting_until(100);
        for at_ms in [99, 100] {
            board.record_activity(EventKind::MasterJoined, "a:1", "joined".to_owned(), at_ms);
        }
        let texts = board.since(0, EventScope::All).into_iter().map(|event| event.text);
        assert!(texts.eq(["joined (before or while this master started)", "joined"]));
    }

    #[test]
    fn the_last_thousand_events_are_listed_in_order_from_a_cursor() {
        let board = EventBoard::default();
        for term in 1..=MAX_EVENTS + 3 {
            let leader = Some(format!("a:{term}").parse().unwrap());
            let leadership = Leadership { is_leader: false, term: 1, leader };
            board.record(board.observe_leader(&leadership), 7);
        }
        let times = |events: Vec<ListedEvent>| -> Vec<u64> {
            events.iter().map(|event| event.at_ms).collect()
        };
        assert_eq!(times(board.since(0, EventScope::All)), (10..=1_009).collect::<Vec<u64>>());
        assert_eq!(times(board.since(1_007, EventScope::All)), [1_008, 1_009]);
        assert_eq!(times(board.newest(2, EventScope::All)), [1_009, 1_008]);
    }

    #[test]
    fn the_repairs_after_a_failure_share_one_line() {
        let board = EventBoard::default();
        board.follow_replay(&InMemoryLog::founded(true), true);
        let leader = Some("a:1".parse().unwrap());
        board.record(board.observe_leader(&Leadership { is_leader: false, term: 1, leader }), 7);
        for kind in [EventKind::RepairStarted, EventKind::RepairFinished].repeat(20) {
            board.record_volumes(VolumesEvent { kind, text: String::new(), volumes: 2 }, 7);
        }
        let lines = board.newest_batched(8, EventScope::All);
        assert_eq!(
            lines[0].text,
            "40 volumes began to be copied, 40 volumes regained all replicas"
        );
        assert!(matches!(lines[1..], [ListedEvent { kind: EventKind::LeaderChanged, .. }]));
    }

    #[test]
    fn activity_displaces_no_other_event_and_is_listed_only_on_request() {
        let board = EventBoard::default();
        let leader = Some("a:1".parse().unwrap());
        board.record(board.observe_leader(&Leadership { is_leader: false, term: 1, leader }), 7);
        for _ in 0..2 * MAX_EVENTS {
            board.record_activity(EventKind::VolumeFull, "", String::new(), 7);
        }
        assert_eq!(board.since(0, EventScope::Major).len(), 1);
        assert_eq!(board.since(0, EventScope::All).len(), 1 + MAX_EVENTS);
    }
}
