//! Finds the servers that are lost again and again, and those whose disks stay stalled. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    wire::{Incarnation, pending_copies::STALL_LIMIT},
};

use crate::topology::{Topology, VolumeServer};

/// A server is flapping after this many losses within [`LOSS_WINDOW`].
const MAX_LOSSES: usize = 3;
const LOSS_WINDOW: Duration = Duration::from_secs(120);
/// How long a flapping server must stay, or stay away, to count as steady.
const STEADY_AFTER: Duration = Duration::from_secs(60);
/// The stay after which a stop that the server announces is an operator's, and no loss. A process that
/// fails during its start announces its stop too.
const SHORTEST_PLANNED_STAY: Duration = Duration::from_secs(3);
/// For how much of [`STALL_LIMIT`] a disk must be stalled to need an operator.
const LONG_STALL: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(super) struct ServerTracker(BTreeMap<ServerId, History>);

struct History {
    run: Incarnation,
    is_alive: bool,
    is_stopping: bool,
    /// When the server last came or went. `None` if this leader has seen neither.
    changed_at: Option<BootTime>,
    observed_at: BootTime,
    losses: VecDeque<BootTime>,
    is_flapping: bool,
    /// The end and the length of each recent interval in which a disk was stalled.
    stalls: VecDeque<(BootTime, Duration)>,
}

impl History {
    fn of(server: &VolumeServer, now: BootTime) -> Self {
        Self {
            run: server.incarnation,
            is_alive: server.is_alive,
            is_stopping: server.stopping,
            changed_at: None,
            observed_at: now,
            losses: VecDeque::new(),
            is_flapping: false,
            stalls: VecDeque::new(),
        }
    }

    fn observe(&mut self, server: &VolumeServer, is_in_maintenance: bool, now: BootTime) {
        let is_new_run = server.incarnation != self.run && server.seq > 0;
        let has_left = self.is_alive && (is_new_run || !server.is_alive);
        let has_stayed = self.changed_at.is_none_or(|at| now.since(at) >= SHORTEST_PLANNED_STAY);
        let is_announced = self.is_stopping || (server.stopping && !is_new_run);
        // A run may begin and end between two observations.
        let losses = usize::from(has_left && !(is_announced && has_stayed))
            + usize::from(is_new_run && !server.is_alive);
        if !is_in_maintenance {
            self.losses.extend(std::iter::repeat_n(now, losses));
        }
        self.losses.retain(|at| now.since(*at) < LOSS_WINDOW);
        if is_new_run || self.is_alive != server.is_alive {
            self.changed_at = Some(now);
        }
        if losses > 0 && self.losses.len() >= MAX_LOSSES {
            self.is_flapping = true;
        } else if self.changed_at.is_some_and(|at| now.since(at) >= STEADY_AFTER) {
            self.is_flapping = false;
        }
        if server.seq > 0 {
            self.run = server.incarnation;
        }
        self.is_alive = server.is_alive;
        self.is_stopping = server.stopping;

        let length = now.since(std::mem::replace(&mut self.observed_at, now));
        if server.is_alive && server.stalled_disks() > 0 {
            self.stalls.push_back((now, length));
        }
        self.stalls.retain(|(at, _)| now.since(*at) < STALL_LIMIT);
    }
}

impl ServerTracker {
    pub(super) fn observe(
        &mut self,
        topology: &Topology,
        is_in_maintenance: impl Fn(ServerId) -> bool,
        now: BootTime,
    ) {
        self.0.retain(|id, _| topology.server(*id).is_some());
        for server in topology.servers() {
            let history = self.0.entry(server.id).or_insert_with(|| History::of(server, now));
            history.observe(server, is_in_maintenance(server.id), now);
        }
    }

    pub(super) fn flapping(&self) -> BTreeSet<ServerId> {
        self.0.iter().filter(|(_, history)| history.is_flapping).map(|(id, _)| *id).collect()
    }

    pub(super) fn long_stalled(&self) -> BTreeSet<ServerId> {
        let stalled_for =
            |history: &History| history.stalls.iter().map(|(_, length)| *length).sum::<Duration>();
        self.0.iter().filter(|(_, it)| stalled_for(it) >= LONG_STALL).map(|(id, _)| *id).collect()
    }
}
