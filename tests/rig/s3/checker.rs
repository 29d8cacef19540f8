//! Checks that each key's history is linearizable against the model.
//!
//! The checker walks the starts and ends of requests in time order, and keeps every state that some
//! order of them could have reached. A response that leaves no state is a violation: a lost write,
//! a resurrected or stale object, a write applied twice, or two winners of one precondition.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{Operation, Version};

/// One possible state of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Candidate {
    versions: Vec<Version>,
    /// The open requests that have taken effect already.
    applied: BTreeSet<usize>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Start,
    End,
}

/// The first impossible response of each key, followed by that key's history.
pub fn violations(history: &[Operation]) -> Vec<String> {
    let mut by_path: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        by_path.entry(&operation.path).or_default().push(operation);
    }
    let check = |mut operations: Vec<&Operation>| {
        operations.sort_by_key(|operation| operation.start);
        let impossible = operations[first_impossible(&operations)?];
        let lines: Vec<String> = operations.iter().map(ToString::to_string).collect();
        Some(format!("impossible: {impossible}\n    {}", lines.join("\n    ")))
    };
    by_path.into_values().filter_map(check).collect()
}

fn first_impossible(operations: &[&Operation]) -> Option<usize> {
    let mut edges = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        edges.push((operation.start, Edge::Start, index));
        edges.extend(operation.end.map(|end| (end, Edge::End, index)));
    }
    edges.sort();
    let mut open = BTreeMap::new();
    let mut candidates = BTreeSet::from([Candidate::default()]);
    for (_, edge, index) in edges {
        if edge == Edge::Start {
            open.insert(index, operations[index]);
            continue;
        }
        candidates = advance(candidates, &open, index);
        open.remove(&index);
        if candidates.is_empty() {
            return Some(index);
        }
    }
    None
}

/// Applies open requests in every order until the one that has `ended` has taken effect.
fn advance(
    mut seen: BTreeSet<Candidate>,
    open: &BTreeMap<usize, &Operation>,
    ended: usize,
) -> BTreeSet<Candidate> {
    let mut pending: Vec<Candidate> = seen.iter().cloned().collect();
    let mut reached = BTreeSet::new();
    while let Some(mut candidate) = pending.pop() {
        if candidate.applied.remove(&ended) {
            reached.insert(candidate);
            continue;
        }
        for (index, operation) in open.iter().filter(|(n, _)| !candidate.applied.contains(n)) {
            let Some(versions) = operation.apply(&candidate.versions) else { continue };
            let mut next = Candidate { versions, applied: candidate.applied.clone() };
            next.applied.insert(*index);
            if seen.insert(next.clone()) {
                pending.push(next);
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        history::Moment,
        s3::model::{Condition, Event, PLAIN, VERSIONED},
    };

    /// Parses a history of sequential requests. `&` overlaps one with its predecessor, and `?`
    /// loses its response. `a@1` is version 1 with ETag a, and `-` is no object.
    fn history(bucket: &str, text: &str) -> Vec<Operation> {
        let mut time = 0;
        let operation = |text: &str| {
            time += if text.starts_with('&') { 0 } else { 2 };
            let at = |secs| Moment(Duration::from_secs(secs));
            Operation {
                path: format!("{bucket}/key"),
                name: "test",
                gateway: "g1".to_owned(),
                start: at(time),
                end: (!text.ends_with('?')).then(|| at(time + 1)),
                event: event(text.trim_matches(['&', '?'])),
            }
        };
        text.split(", ").map(operation).collect()
    }

    fn event(text: &str) -> Event {
        let etag = |word: &str| (word != "-").then(|| word.to_owned());
        let version = |word: &str| match word.split_once('@') {
            Some((word, id)) => Version { etag: etag(word), id: Some(id.to_owned()) },
            None => Version { etag: etag(word), id: None },
        };
        let condition = |word| etag(word).map_or(Condition::IfAbsent, Condition::IfMatch);
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["write", new] => Event::Write(Condition::Always, version(new)),
            ["write", new, "if", old] => Event::Write(condition(old), version(new)),
            ["rejected", "if", old] => Event::Rejected(condition(old)),
            ["remove", id] => Event::DeleteVersion(id.to_owned()),
            ["read", found] => Event::Read(etag(found)),
            ["read", found, "at", id] => Event::ReadVersion(id.to_owned(), etag(found)),
            ["list", ref all @ ..] => Event::Versions(all.iter().copied().map(version).collect()),
            ["unreadable"] => Event::Invalid("503".to_owned()),
            _ => panic!("invalid request {text:?}"),
        }
    }

    #[test]
    fn histories_that_some_order_explains_pass() {
        for (bucket, text) in [
            (PLAIN, "read -, write a, read a, write -, read -"),
            (PLAIN, "write a, &write b, read a"),
            (PLAIN, "write a, &write b, &read -, read b"),
            (PLAIN, "write a?, read -"),
            (PLAIN, "write a?, write b, read b, read a"),
            (PLAIN, "write a?, rejected if -"),
            (PLAIN, "rejected if -, &write a if -, write b if a, rejected if a"),
            (VERSIONED, "write a@1, write -@2, read -, read a at 1, remove 2, read a"),
            (VERSIONED, "write a@1, write -?, write b?, list -@7 a@1"),
        ] {
            assert_eq!(violations(&history(bucket, text)), Vec::<String>::new(), "{text}");
        }
    }

    #[test]
    fn each_anomaly_is_found_at_the_response_that_shows_it() {
        for (anomaly, bucket, text) in [
            ("lost", PLAIN, "write a, read -"),
            ("stale", PLAIN, "write a, write b, read a"),
            ("resurrected", PLAIN, "write a, write -, read a"),
            ("applied twice", PLAIN, "write a?, read a, write -, read a"),
            ("rolled back", PLAIN, "write a?, read a, read -"),
            ("never written", PLAIN, "write a, read b"),
            ("reordered", PLAIN, "write a, &write b, read a, read b"),
            ("two winners", PLAIN, "write a if -, &write b if -"),
            ("no winner", PLAIN, "write a, rejected if a"),
            ("precondition ignored", PLAIN, "write a, write b if c?, read b"),
            ("dangling", PLAIN, "write a, unreadable"),
            ("lost version", VERSIONED, "write a@1, write b@2, read - at 1"),
            ("lost marker", VERSIONED, "write -@1, write a@2, list a@2"),
            ("resurrected version", VERSIONED, "write a@1, remove 1, list a@1"),
            ("duplicate version", VERSIONED, "write a?, list a@1 a@2"),
            ("changed id", VERSIONED, "write a@1, list a@2"),
            ("hidden", VERSIONED, "write a@1, write -@2, write -@3, remove 2, &remove 3, read -"),
        ] {
            let history = history(bucket, text);
            let (last, before) = history.split_last().unwrap();
            assert_eq!(violations(before), Vec::<String>::new(), "{anomaly}");
            let found = violations(&history).concat();
            assert!(found.starts_with(&format!("impossible: {last}")), "{anomaly}: {found}");
        }
    }
}
