//! Checks that each key's history is linearizable against the model.
//!
//! A violation is a lost write, a resurrected or stale object, a write applied twice, or two winners
//! of one precondition.

use std::collections::BTreeMap;

use super::model::Operation;
use crate::linearizability::first_impossible;

/// The first impossible response of each key, followed by that key's history.
pub fn violations(history: &[Operation]) -> Vec<String> {
    let mut by_path: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        by_path.entry(&operation.path).or_default().push(operation);
    }
    let check = |mut operations: Vec<&Operation>| {
        operations.sort_by_key(|operation| operation.start);
        let impossible = first_impossible(&operations)?;
        let lines: Vec<String> = operations.iter().map(ToString::to_string).collect();
        Some(format!("impossible: {impossible}\n    {}", lines.join("\n    ")))
    };
    by_path.into_values().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        history::Moment,
        s3::model::{Condition, Event, PLAIN, VERSIONED, Version},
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
