//! Checks a history for violations. Each check is a pure function from a history to messages, and
//! is tested on synthetic histories.

mod assigns;
mod needles;

#[cfg(test)]
mod made_up;

use std::time::Duration;

use crate::history::{History, Moment};

/// The time limits that a history must meet.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The longest time in which no client gets a fid.
    pub gap: Duration,
    /// How long a deposed or partitioned master may still assign fids.
    pub deposed: Duration,
}

/// One bug causes many findings, which must not hide those of other kinds.
const MAX_SHOWN: usize = 5;

/// The violations in a history, a few of each kind. `end` is when the clients were stopped.
pub fn findings(history: &History, end: Moment, limits: Limits) -> Vec<String> {
    let all = [
        assigns::keys_twice(history),
        assigns::keys_of_deposed(history, limits.deposed),
        assigns::fids_of_isolated(history, limits.deposed),
        assigns::gaps(history, end, limits.gap),
        needles::wrong_reads(history),
        needles::not_read_back(history),
    ];
    all.into_iter().flat_map(first_ones).collect()
}

/// The findings about needles alone, for runs whose faults may stop all masters.
pub fn needle_findings(history: &History) -> Vec<String> {
    let all = [needles::wrong_reads(history), needles::not_read_back(history)];
    all.into_iter().flat_map(first_ones).collect()
}

/// Truncates the findings of one kind, and adds how many were omitted.
pub fn first_ones(mut found: Vec<String>) -> Vec<String> {
    let left_out = found.len().saturating_sub(MAX_SHOWN);
    found.truncate(MAX_SHOWN);
    if left_out > 0 {
        found.push(format!("(and {left_out} more of this kind)"));
    }
    found
}

pub use assigns::longest_gap;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checks::made_up::{Ending, assigned, get, history, millis, put},
        history::Isolation,
    };

    #[test]
    fn every_check_is_made_and_many_findings_of_one_kind_do_not_hide_the_others() {
        let many = (0..9).map(|n| assigned("m1", 10 + n, 20 + n, "3,02000000aa"));
        let deposed = assigned("m1", 5000, 5001, "3,01000000aa");
        let lost = [put(1, 10, 20, Ending::Ok), get(2, 12, 19)];
        let mut bad = history(many.chain([deposed]).chain(lost));
        let from = millis(2000);
        let until = millis(6000);
        bad.isolations.push(Isolation { server: "m1".to_owned(), from, until });
        let second = Duration::from_secs(1);
        let found = findings(&bad, millis(6000), Limits { gap: second, deposed: second });
        for part in [
            "one key handed out twice",
            "(and 3 more of this kind)",
            "a deposed leader handed out",
            "m1 was cut off at 2.0000 and still",
            "nobody got a fid for",
            "impossible: ",
            "never read after",
        ] {
            let with_it = found.iter().filter(|sentence| sentence.contains(part)).count();
            assert!(with_it > 0, "{part} in {found:#?}");
        }
    }
}
