//! The oracle for the events that each target must receive. It derives them from the commits'
//! object rows, never from their queue entries.

use std::collections::BTreeMap;

use dulse_catalog::{Commit, MemoryCatalog, counter};
use dulse_s3_store::metadata::{
    codec,
    events::queue::Counts,
    keys::{self, ObjectPath, Table},
    rows::Bucket,
};
use serde_json::Value;

use crate::simulation::{requests::BUCKET, runs::Coverage, scheduler::finish};

/// The name of a target whose queue is never full.
pub(super) const ROOMY: &str = "roomy";
/// The name of a target whose queue is often full.
pub(super) const NARROW: &str = "narrow";

/// The cause of a commit: a request, or a pass of lifecycle rules.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Actor {
    /// The actor's id, which its events carry as their request id.
    pub(super) id: usize,
    /// The prefix of the names of the actor's events, such as `ObjectCreated`. Empty if the actor
    /// must not change any object.
    pub(super) family: &'static str,
}

/// A committed change that matched a rule.
#[derive(Debug)]
struct Due {
    target: String,
    key: String,
    actor: Actor,
    is_dropped: bool,
}

#[derive(Default)]
pub(super) struct Oracle {
    /// The expected events, in commit order. The standby has the first `durable` of them.
    due: Vec<Due>,
    durable: usize,
    /// The request ids that each target has acknowledged for each key, by sequencer.
    received: BTreeMap<(String, String), BTreeMap<String, usize>>,
    pub(super) coverage: Coverage,
}

impl Oracle {
    pub(super) fn count(&mut self, event: &'static str) {
        *self.coverage.entry(event).or_default() += 1;
    }

    /// Records the events that a commit owes. `changes` is the number of versions that it changed.
    pub(super) fn observe(
        &mut self,
        actor: Actor,
        commit: &Commit,
        changes: usize,
        catalog: &MemoryCatalog,
    ) {
        let mut written = commit.rows.iter().map(|(key, _)| key);
        let changed =
            written.find(|key| Table::Objects.contains(key) || Table::Versions.contains(key));
        let Some(key) = changed.map(|row| ObjectPath::of_row(row).key) else { return };
        assert_ne!(actor.family, "", "violation: {actor:?} changed an object");
        let bucket = finish(codec::get::<Bucket>(catalog, keys::bucket(BUCKET))).unwrap().unwrap();
        for rule in bucket.value.notifications {
            if !key.starts_with(&rule.prefix)
                || !rule.events.iter().any(|it| it.contains(actor.family))
            {
                continue;
            }
            let counted =
                commit.rows.iter().find(|(key, _)| *key == keys::event_counts(&rule.queue));
            let [_, drops] =
                counter::parse(counted.and_then(|it| it.1.as_deref()).unwrap_or_default());
            assert!(drops == 0 || rule.queue == NARROW, "violation: dropped without need");
            for change in 0..changes {
                let is_dropped = (change as i64) < drops;
                self.count(if is_dropped { "dropped events" } else { actor.family });
                let target = rule.queue.clone();
                self.due.push(Due { target, key: key.to_owned(), actor, is_dropped });
            }
        }
    }

    pub(super) fn replicate(&mut self) {
        self.durable = self.due.len();
    }

    pub(super) fn lose_unreplicated(&mut self) {
        for _ in self.due.split_off(self.durable) {
            self.count("undone changes");
        }
    }

    /// Checks and records a message that reaches its target. `is_processed` is false if the target
    /// fails to process it.
    pub(super) fn receive(&mut self, target: &str, message: &[u8], is_processed: bool) {
        let message: Value = serde_json::from_slice(message).unwrap();
        let text = |path: &str| message["Records"][0].pointer(path).unwrap().as_str().unwrap();
        let id: usize = text("/responseElements/x-amz-request-id").parse().unwrap();
        let key = text("/s3/object/key");
        let is_meant = |due: &Due| {
            (due.actor.id, &*due.target, &*due.key) == (id, target, key)
                && text("/eventName").starts_with(due.actor.family)
        };
        assert!(
            self.due[..self.durable].iter().any(is_meant),
            "violation: no durable commit made {message}"
        );
        if !is_processed {
            return self.count("failed deliveries");
        }
        let received = self.received.entry((target.to_owned(), key.to_owned())).or_default();
        if let Some(earlier) = received.insert(text("/s3/object/sequencer").to_owned(), id) {
            assert_eq!(earlier, id, "violation: two changes have one sequencer");
            self.count("repeated deliveries");
        }
    }

    /// Asserts that a target received all its events in order, and that its counts are right. Its
    /// queue must be empty.
    pub(super) fn check_at_rest(&self, target: &str, object_keys: &[String], counts: Counts) {
        let (dropped, sent): (Vec<_>, Vec<_>) =
            self.due.iter().filter(|due| due.target == target).partition(|due| due.is_dropped);
        for key in object_keys {
            let committed: Vec<_> =
                sent.iter().filter(|due| due.key == *key).map(|due| due.actor.id).collect();
            let received = self.received.get(&(target.to_owned(), key.clone()));
            let received: Vec<_> =
                received.into_iter().flat_map(BTreeMap::values).copied().collect();
            assert!(received.len() >= committed.len(), "violation: an event is missing");
            assert_eq!(received, committed, "violation: the sequencers are not in commit order");
        }
        let expected = Counts {
            queued: 0,
            dropped: dropped.len() as i64,
            delivered: sent.len() as i64,
            ..counts
        };
        assert_eq!(counts, expected, "violation: the queue's counter is wrong");
    }
}
