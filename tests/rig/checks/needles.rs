//! Checks that each needle's history is linearizable, and that it ends with a read.

use std::collections::BTreeMap;

use crate::{
    history::{Content, Event, History, Moment, Operation, Outcome, Version},
    linearizability::{Request, first_impossible},
};

/// The number of requests that are shown with an impossible read.
const SHOWN_BEFORE: usize = 8;

impl Request for &Operation {
    /// The needle's version, or `None` while it is absent.
    type State = Option<Version>;

    fn start(&self) -> Moment {
        self.start
    }

    fn end(&self) -> Option<Moment> {
        let is_unknown = matches!(
            self.event,
            Event::Put(_, _, Outcome::Unknown(_)) | Event::Delete(_, Outcome::Unknown(_))
        );
        (!is_unknown).then_some(self.end)
    }

    fn apply(&self, before: &Option<Version>) -> Option<Option<Version>> {
        match &self.event {
            Event::Put(_, version, Outcome::Ok(()) | Outcome::Unknown(_)) => Some(Some(*version)),
            Event::Delete(_, Outcome::Ok(()) | Outcome::Unknown(_)) => Some(None),
            Event::Get(_, Outcome::Ok(content)) => {
                (*content == before.map_or(Content::Absent, Content::Version)).then_some(*before)
            }
            // The request was refused, or it is a read without a result.
            _ => Some(*before),
        }
    }
}

/// The first impossible read of each needle, followed by the requests that began last before its end.
pub fn wrong_reads(history: &History) -> Vec<String> {
    let check = |operations: Vec<&Operation>| {
        let impossible = first_impossible(&operations)?;
        let before = &operations[..operations.partition_point(|it| it.start <= impossible.end)];
        let shown = &before[before.len().saturating_sub(SHOWN_BEFORE)..];
        let lines: Vec<String> = shown.iter().map(ToString::to_string).collect();
        Some(format!("impossible: {impossible}\n    {}", lines.join("\n    ")))
    };
    needles(history).into_values().filter_map(check).collect()
}

/// Finds needles with an acknowledged put that were not read after their last change. The history
/// cannot show whether they survived.
pub fn not_read_back(history: &History) -> Vec<String> {
    let check = |(fid, operations): (String, Vec<&Operation>)| {
        let changes = operations.iter().filter(|it| !matches!(it.event, Event::Get(..)));
        let last = changes.map(|change| change.end).max()?;
        let is_stored =
            operations.iter().any(|it| matches!(it.event, Event::Put(_, _, Outcome::Ok(()))));
        let mut later = operations.iter().filter(|it| it.start >= last);
        let is_read = later.any(|it| matches!(it.event, Event::Get(_, Outcome::Ok(_))));
        (is_stored && !is_read)
            .then(|| format!("{fid} was acknowledged and never read after {last}"))
    };
    needles(history).into_iter().filter_map(check).collect()
}

/// The requests on each fid, in the order of their starts.
fn needles(history: &History) -> BTreeMap<String, Vec<&Operation>> {
    let mut needles: BTreeMap<String, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        let Some(fid) = operation.event.fid() else { continue };
        needles.entry(fid.to_string()).or_default().push(operation);
    }
    needles.values_mut().for_each(|operations| operations.sort_by_key(|it| it.start));
    needles
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;
    use crate::checks::made_up::{Ending, delete, get, get_absent, get_wrong, history, put};

    const OK: Ending = Ending::Ok;
    const UNKNOWN: Ending = Ending::Unknown;
    const FAILED: Ending = Ending::Failed;

    /// Asserts that the last read is the first impossible one.
    #[track_caller]
    fn finds(operations: impl IntoIterator<Item = Operation>) {
        let history = history(operations);
        let read = history.operations.iter().rfind(|it| is_read(it));
        let found = wrong_reads(&history);
        let expected = format!("impossible: {}", read.unwrap());
        assert!(found.len() == 1 && found[0].starts_with(&expected), "{found:?}");
    }

    #[track_caller]
    fn fine(operations: impl IntoIterator<Item = Operation>) {
        assert_eq!(wrong_reads(&history(operations)), Vec::<String>::new());
    }

    #[test]
    fn a_lost_needle_is_found() {
        finds([put(1, 10, 20, OK), get_absent(30, 40)]);
        fine([put(1, 10, 20, OK), get_absent(15, 40)]);
        fine([put(1, 10, 20, UNKNOWN), get_absent(30, 40)]);
        fine([put(1, 10, 20, FAILED), get_absent(30, 40)]);
        // A delete that was refused is no reason for a needle to be gone.
        finds([put(1, 10, 20, OK), delete(21, 25, FAILED), get_absent(30, 40)]);
        fine([put(1, 10, 20, OK), delete(21, 25, UNKNOWN), get_absent(30, 40)]);
    }

    #[test]
    fn a_needle_that_was_there_and_is_lost_is_found_though_its_put_was_not_answered() {
        let bad = [put(1, 10, 20, UNKNOWN), get(1, 30, 40), get_absent(50, 60)];
        finds(bad);
        fine([put(1, 10, 20, UNKNOWN), get_absent(30, 40), get(1, 50, 60)]);
    }

    #[test]
    fn a_resurrected_needle_is_found() {
        finds([put(1, 10, 20, OK), delete(21, 25, OK), get(1, 30, 40)]);
        fine([put(1, 10, 20, OK), delete(21, 35, OK), get(1, 30, 40)]);
        fine([put(1, 10, 20, OK), delete(21, 25, UNKNOWN), get(1, 30, 40)]);
        // Nobody answered the delete, but it was seen.
        let seen = [put(1, 10, 20, OK), delete(21, 25, UNKNOWN), get_absent(30, 40)];
        finds(seen.into_iter().chain([get(1, 50, 60)]));
    }

    #[test]
    fn an_old_version_is_found_and_one_that_may_still_hold_is_not() {
        finds([put(1, 10, 20, OK), put(2, 21, 25, OK), get(1, 30, 40)]);
        fine([put(1, 10, 20, OK), put(2, 21, 25, OK), get(1, 22, 40)]);
        fine([put(1, 10, 20, OK), put(2, 21, 25, UNKNOWN), get(1, 30, 40), get(2, 50, 60)]);
        let back = [put(1, 10, 20, OK), put(2, 21, 25, UNKNOWN), get(2, 30, 40), get(1, 50, 60)];
        finds(back);
        // The first was not answered, and may come after the second.
        fine([put(1, 10, 20, UNKNOWN), put(2, 21, 25, OK), get(1, 30, 40)]);
    }

    #[test]
    fn an_old_version_is_found_after_the_new_one_was_read_during_its_put() {
        let overwritten = [put(1, 10, 20, OK), put(2, 21, 90, OK)];
        finds(overwritten.iter().cloned().chain([get(2, 30, 40), get(1, 50, 60)]));
        fine(overwritten.iter().cloned().chain([get(2, 30, 55), get(1, 50, 60)]));
    }

    /// The history of one needle, in which each request overlaps its neighbors. Returns the
    /// requests in the order in which they took effect.
    fn overlapping_history(rng: &mut StdRng) -> Vec<Operation> {
        let mut current = 0;
        let request = |n: u32| {
            let effect = 100 + 10 * u64::from(n);
            let start = effect - rng.random_range(0..25);
            let end = effect + rng.random_range(0..25);
            if n > 1 && rng.random() {
                return get(current, start, end);
            }
            current = n;
            put(n, start, end, if n.is_multiple_of(30) { UNKNOWN } else { OK })
        };
        (1..=100).map(request).collect()
    }

    #[test]
    fn a_seeded_history_passes_until_one_read_returns_a_replaced_version() {
        for seed in 0..20 {
            let mut operations = overlapping_history(&mut StdRng::seed_from_u64(seed));
            fine(operations.clone());
            let early = operations.iter().position(is_read).unwrap();
            let late = operations.iter().rposition(is_read).unwrap();
            operations[late].event = operations[early].event.clone();
            finds(operations);
        }
    }

    fn is_read(operation: &Operation) -> bool {
        matches!(operation.event, Event::Get(..))
    }

    #[test]
    fn a_read_of_data_that_was_never_written_is_found() {
        finds([put(1, 10, 20, OK), get_wrong(30, 40)]);
        finds([put(1, 10, 20, OK), get(2, 30, 40)]);
        finds([put(1, 10, 20, OK), put(2, 21, 22, FAILED), get(2, 30, 40)]);
        finds([get(1, 5, 9), put(1, 10, 20, OK)]);
    }

    #[test]
    fn a_needle_that_nobody_read_at_the_end_is_found() {
        let missing = |operations: &[Operation]| not_read_back(&history(operations.to_vec())).len();
        assert_eq!(missing(&[put(1, 10, 20, OK)]), 1);
        assert_eq!(missing(&[put(1, 10, 20, OK), get(1, 15, 30)]), 1);
        assert_eq!(missing(&[put(1, 10, 20, OK), get(1, 25, 30), put(2, 40, 50, UNKNOWN)]), 1);
        assert_eq!(missing(&[put(1, 10, 20, OK), get(1, 25, 30)]), 0);
        assert_eq!(missing(&[put(1, 10, 20, UNKNOWN)]), 0);
    }
}
