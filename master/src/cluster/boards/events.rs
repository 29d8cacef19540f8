//! The last thousand events of this master, oldest first. Each is also logged.
//!
//! Timestamps increase strictly and identify the events, so a client can ask for those after its
//! last one, even across a restart of the master.

use std::collections::VecDeque;

use dulse_shared::wire::{ClusterEvent, EventKind};
use parking_lot::Mutex;
use serde::Serialize;

use crate::{cluster::events::Observer, raft::Leadership, topology::Topology};

const MAX_EVENTS: usize = 1_000;

#[derive(Clone, Serialize)]
pub(crate) struct NumberedEvent {
    #[serde(flatten)]
    pub(crate) event: ClusterEvent,
    /// Counts from 1 at each start of the master.
    pub(crate) number: u64,
}

#[derive(Default)]
pub(crate) struct EventBoard {
    observer: Mutex<Observer>,
    events: Mutex<VecDeque<NumberedEvent>>,
}

impl EventBoard {
    /// The events of the volume servers since the last call. The caller records them, in order.
    pub(crate) fn observe_servers(&self, topology: &Topology) -> Vec<ClusterEvent> {
        self.observer.lock().observe_servers(topology)
    }

    /// The same for the leadership.
    pub(crate) fn observe_leader(&self, leadership: &Leadership) -> Vec<ClusterEvent> {
        self.observer.lock().observe_leader(leadership).into_iter().collect()
    }

    /// Records events at `at_ms`, in Unix milliseconds.
    pub(crate) fn record(&self, new: Vec<ClusterEvent>, at_ms: u64) {
        let mut events = self.events.lock();
        for mut event in new {
            let earliest = events.back().map_or(0, |last| last.event.at_ms + 1);
            let number = events.back().map_or(1, |last| last.number + 1);
            event.at_ms = at_ms.max(earliest);
            log(&event);
            if events.len() >= MAX_EVENTS {
                events.pop_front();
            }
            events.push_back(NumberedEvent { event, number });
        }
    }

    /// The events after `at_ms`, oldest first.
    pub(crate) fn since(&self, at_ms: u64) -> Vec<NumberedEvent> {
        let events = self.events.lock();
        let first = events.partition_point(|numbered| numbered.event.at_ms <= at_ms);
        events.range(first..).cloned().collect()
    }

    /// The last `count`, newest first.
    pub(crate) fn newest(&self, count: usize) -> Vec<NumberedEvent> {
        self.events.lock().iter().rev().take(count).cloned().collect()
    }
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

    #[test]
    fn the_last_thousand_are_told_in_order_from_where_somebody_is() {
        let board = EventBoard::default();
        for term in 1..=MAX_EVENTS + 3 {
            let leader = Some(format!("a:{term}").parse().unwrap());
            let leadership = Leadership { is_leader: false, term: 1, leader };
            board.record(board.observe_leader(&leadership), 7);
        }
        let times = |events: Vec<NumberedEvent>| -> Vec<u64> {
            events.iter().map(|numbered| numbered.event.at_ms).collect()
        };
        assert_eq!(times(board.since(0)), (10..=1_009).collect::<Vec<u64>>());
        assert_eq!(times(board.since(1_007)), [1_008, 1_009]);
        assert_eq!(times(board.newest(2)), [1_009, 1_008]);
    }
}
