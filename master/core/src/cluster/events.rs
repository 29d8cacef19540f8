//! Derives server and leader events by comparing the current state with the last one observed. Does
//! no I/O.
//!
//! Each master derives its own events, so they show what that master saw, in that order. A server
//! that it has never seen cannot leave, and one that is running when the master starts joins once.
//! The events of volumes are in `activity`.

use std::collections::BTreeMap;

use dulse_master_raft::{finding::named, raft::Leadership};
use dulse_shared::{
    id::ServerId,
    plural::counted,
    wire::{ClusterEvent, EventKind, Incarnation},
};

use crate::topology::{DeathCause, Topology, VolumeServer};

/// Remembers the last observed servers and leader, and turns changes into events. The events have
/// no timestamp yet.
#[derive(Default, Debug)]
pub(crate) struct Observer {
    servers: BTreeMap<ServerId, SeenServer>,
    leader: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct SeenServer {
    incarnation: Incarnation,
    is_there: bool,
    corrupt_needles: usize,
    repaired_needles: u64,
}

impl Observer {
    /// The event for a change of leader, if there was one.
    pub(crate) fn observe_leader(&mut self, leadership: &Leadership) -> Option<ClusterEvent> {
        let leader = leadership.leader.as_ref()?.public();
        if self.leader.as_ref() == Some(&leader) {
            return None;
        }
        let text = format!("master {leader} became the leader in term {}", leadership.term);
        self.leader = Some(leader.clone());
        Some(event(EventKind::LeaderChanged, &leader, text))
    }

    /// The events of the volume servers since the last call.
    pub(crate) fn observe_servers(&mut self, topology: &Topology) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        self.servers.retain(|id, _| topology.server(*id).is_some());
        for server in topology.servers() {
            let is_there = server.takes_writes();
            let is_gone = !is_there && (server.stopping || server.loss.is_some());
            if !is_there && !is_gone {
                continue; // Its first full report is on its way.
            }
            let now = SeenServer {
                incarnation: server.incarnation,
                is_there,
                corrupt_needles: server.corrupt.values().map(|replica| replica.count).sum(),
                repaired_needles: server.repaired_needles,
            };
            let before = self.servers.insert(server.id, now.clone());
            events.extend(server_event(before.as_ref(), &now, server));
            events.extend(before.and_then(|before| corruption_event(&before, &now, server)));
        }
        events
    }
}

fn event(kind: EventKind, server: &str, text: String) -> ClusterEvent {
    ClusterEvent { at_ms: 0, kind, server: server.to_owned(), text }
}

fn server_event(
    before: Option<&SeenServer>,
    now: &SeenServer,
    server: &VolumeServer,
) -> Option<ClusterEvent> {
    let was_there = before.map(|before| before.is_there);
    let is_same_run = before.is_some_and(|before| before.incarnation == now.incarnation);
    let (kind, what) = match (was_there, now.is_there) {
        (None, true) => match server.named_location().as_str() {
            "" => (EventKind::Joined, "joined".to_owned()),
            location => (EventKind::Joined, format!("joined: {location}")),
        },
        (Some(false), true) if is_same_run => {
            (EventKind::Returned, "is reachable again".to_owned())
        }
        (Some(false), true) => (EventKind::Returned, "rejoined after a restart".to_owned()),
        (Some(true), true) if !is_same_run => (EventKind::Restarted, "restarted".to_owned()),
        (Some(true), false) => (EventKind::Left, absence(server).to_owned()),
        _ => return None,
    };
    let text = format!("volume server {} {what}", server.url);
    Some(event(kind, &server.url, text))
}

/// A needle may be repaired before any heartbeat has reported it as corrupt.
fn corruption_event(
    before: &SeenServer,
    now: &SeenServer,
    server: &VolumeServer,
) -> Option<ClusterEvent> {
    let repaired = now.repaired_needles.saturating_sub(before.repaired_needles);
    let what = if repaired > 0 {
        format!("repaired {} from other replicas", counted(repaired, "corrupt needle"))
    } else if now.corrupt_needles > 0 && before.corrupt_needles == 0 {
        let volumes = named(server.corrupt.keys().copied().collect());
        format!("found {} in {volumes}", counted(now.corrupt_needles, "corrupt needle"))
    } else {
        return None;
    };
    Some(event(EventKind::Corruption, &server.url, format!("volume server {} {what}", server.url)))
}

fn absence(server: &VolumeServer) -> &'static str {
    match server.loss {
        _ if server.stopping => "left: it is shutting down",
        Some(DeathCause::Died) => {
            "left: its process exited; its replicas are unavailable until it returns"
        }
        _ => "left: its heartbeats timed out; its replicas are unavailable until it returns",
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::BootTime, wire::Heartbeat};

    use super::*;
    use crate::{
        testing::{heartbeat, server},
        topology::SILENCE_LIMIT,
    };

    /// A master's view, and what it has seen happen.
    #[derive(Default)]
    struct Master {
        topology: Topology,
        observer: Observer,
        millis: u64,
    }

    impl Master {
        fn now(&self) -> BootTime {
            BootTime::default().plus(std::time::Duration::from_millis(self.millis))
        }

        fn hear(&mut self, heartbeat: Heartbeat) {
            let now = self.now();
            self.topology.receive(heartbeat, now).unwrap();
        }

        fn look(&mut self) -> Vec<EventKind> {
            let events = self.observer.observe_servers(&self.topology);
            events.into_iter().map(|event| event.kind).collect()
        }
    }

    fn next(seq: u64) -> Heartbeat {
        Heartbeat { seq, since: seq - 1, ..heartbeat(1, Vec::new()) }
    }

    #[test]
    fn a_server_joins_once_leaves_and_returns() {
        use EventKind::{Joined, Left, Restarted, Returned};
        let mut master = Master::default();
        master.hear(heartbeat(1, Vec::new()));
        assert_eq!(master.look(), [Joined]);
        master.hear(next(2));
        assert_eq!(master.look(), []);
        master.millis += u64::try_from(SILENCE_LIMIT.as_millis()).unwrap();
        master.topology.expire(master.now());
        assert_eq!((master.look(), master.look()), (vec![Left], vec![]));
        master.hear(next(3));
        assert_eq!(master.look(), [Returned]);
        master.hear(Heartbeat { incarnation: Incarnation(2), ..heartbeat(1, Vec::new()) });
        assert_eq!(master.look(), [Restarted]);
        let run = Incarnation(2);
        master.hear(Heartbeat { incarnation: run, stopping: true, ..next(2) });
        assert_eq!(master.look(), [Left]);
        master.topology.declare_dead(server(1), run);
        assert_eq!(master.look(), [], "it had left");
        master.hear(Heartbeat { incarnation: Incarnation(3), ..heartbeat(1, Vec::new()) });
        assert_eq!(master.look(), [Returned]);
    }
}
