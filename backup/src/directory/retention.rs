//! Decides which generations a run expires. Order is by number, so a wrong clock cannot reorder them.

use std::{collections::BTreeSet, fmt};

use dulse_shared::timestamp::time_of;
use serde::{Deserialize, Serialize};
use time::UtcDateTime;

/// The number of most recent generations that an incomplete run keeps. Older incomplete ones may
/// expire, so that a failing mirror cannot add generations without limit.
const MAX_INCOMPLETE: u32 = 100;
/// How long replaced rules still keep their generations. A week of warnings reaches an operator who
/// reads the log only now and then.
const DEFERRAL_MS: u64 = 7 * 86_400_000;

/// The rules for which generations a directory keeps. A generation stays if any rule selects it,
/// and the latest always stays.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Retention {
    pub keep_last: u32,
    /// The number of days (UTC) whose last generation is kept. Only days with a backup count.
    pub keep_daily: u32,
    pub keep_monthly: u32,
}

/// Rules that a run has replaced, perhaps by mistake, and that still keep their generations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Deferral {
    pub retention: Retention,
    /// When these rules end, in milliseconds since 1970.
    pub until_ms: u64,
}

impl Deferral {
    /// Returns the deferral after a run at `now_ms` has replaced the rules `old` by `new`.
    /// `pending` is the deferral from before that run.
    pub(crate) fn after_change(
        pending: Option<Self>,
        old: Retention,
        new: Retention,
        now_ms: u64,
    ) -> Option<Self> {
        let pending =
            pending.filter(|it| now_ms < it.until_ms && it.retention.keeps_more_than(new));
        if !old.keeps_more_than(new) {
            return pending;
        }
        let retention = pending.map_or(old, |pending| pending.retention.union(old));
        Some(Self { retention, until_ms: now_ms.saturating_add(DEFERRAL_MS) })
    }
}

/// A generation as `backup.json` lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GenerationInfo {
    /// The generation's number, which counts the directory's runs from 1 and is never reused.
    pub number: u64,
    /// When the generation's run started, in milliseconds since 1970.
    pub started_ms: u64,
    /// When the run had copied everything, in milliseconds since 1970. Stored from feature level
    /// 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    pub state: GenerationState,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GenerationState {
    Complete,
    /// The run could not copy everything that the cluster had.
    Incomplete,
    /// A file of the generation was found missing or corrupt.
    Damaged,
}

impl fmt::Display for GenerationState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Complete => "complete",
            Self::Incomplete => "incomplete",
            Self::Damaged => "damaged",
        })
    }
}

impl GenerationInfo {
    /// The time by which the generation is selected and kept, in milliseconds since 1970. It is the
    /// end of the run, because a run also copies changes that are made while it works.
    pub fn date_ms(&self) -> u64 {
        self.ended_ms.unwrap_or(self.started_ms)
    }

    pub(crate) fn date(&self) -> UtcDateTime {
        time_of(self.date_ms())
    }

    fn is_complete(&self) -> bool {
        self.state == GenerationState::Complete
    }
}

impl Retention {
    /// Whether replacing these rules by `other` can expire a generation.
    pub fn keeps_more_than(self, other: Self) -> bool {
        self.union(other) != other
    }

    /// The rules that keep every generation that `self` or `other` keeps.
    pub(crate) fn union(self, other: Self) -> Self {
        Self {
            keep_last: self.keep_last.max(other.keep_last),
            keep_daily: self.keep_daily.max(other.keep_daily),
            keep_monthly: self.keep_monthly.max(other.keep_monthly),
        }
    }

    /// The generations that expire when the last of `generations` is published.
    ///
    /// Complete generations compete only with each other. An incomplete one expires when it would have expired had
    /// it been complete: it may be the only one with some files.
    pub(crate) fn expired(self, generations: &[GenerationInfo]) -> Vec<u64> {
        let Some((latest, older)) = generations.split_last() else { return Vec::new() };
        let mut kept = BTreeSet::new();
        let complete = generations.iter().filter(|it| it.is_complete());
        let mut among_all = self;
        if latest.is_complete() {
            kept.extend(self.select(complete));
        } else {
            kept.extend(complete.map(|it| it.number));
            among_all.keep_last = self.keep_last.max(MAX_INCOMPLETE);
        }
        kept.extend(among_all.select(generations.iter()));
        older.iter().map(|it| it.number).filter(|number| !kept.contains(number)).collect()
    }

    fn select<'a>(
        self,
        oldest_first: impl DoubleEndedIterator<Item = &'a GenerationInfo>,
    ) -> Vec<u64> {
        let mut days = BTreeSet::new();
        let mut months = BTreeSet::new();
        let mut selected = Vec::new();
        let mut oldest = None;
        for (newer, generation) in oldest_first.rev().enumerate() {
            let day = generation.date().date();
            let is_last = newer < self.keep_last as usize;
            let is_daily = days.len() < self.keep_daily as usize && days.insert(day);
            let is_monthly = months.len() < self.keep_monthly as usize
                && months.insert((day.year(), u8::from(day.month())));
            if is_last || is_daily || is_monthly {
                selected.push(generation.number);
            }
            oldest = Some(generation.number);
        }
        // Otherwise the runs of a backup's first day would expire its only state from before a
        // mistake on that day.
        if days.len() < self.keep_daily as usize || months.len() < self.keep_monthly as usize {
            selected.extend(oldest);
        }
        selected
    }
}

/// Formats the retention as the `--keep` flags that produce it.
impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules =
            [("last", self.keep_last), ("daily", self.keep_daily), ("monthly", self.keep_monthly)];
        let given = rules.iter().filter(|(_, count)| *count > 0);
        let flags: Vec<String> =
            given.map(|(rule, count)| format!("--keep-{rule} {count}")).collect();
        f.write_str(&flags.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::{GenerationState::*, *};

    const HOUR_MS: u64 = 3_600_000;

    /// Publishes a run at each hour since 1970, and returns the hours of the generations that are left.
    fn hours_left(
        retention: Retention,
        runs: impl IntoIterator<Item = (u64, GenerationState)>,
    ) -> Vec<u64> {
        let mut generations = Vec::new();
        for (number, (hour, state)) in (1..).zip(runs) {
            let started_ms = hour * HOUR_MS;
            generations.push(GenerationInfo { number, started_ms, ended_ms: None, state });
            let expired = retention.expired(&generations);
            generations.retain(|it| !expired.contains(&it.number));
        }
        generations.iter().map(|it| it.started_ms / HOUR_MS).collect()
    }

    fn complete(hours: impl IntoIterator<Item = u64>) -> Vec<(u64, GenerationState)> {
        hours.into_iter().map(|hour| (hour, Complete)).collect()
    }

    fn keep(keep_last: u32, keep_daily: u32, keep_monthly: u32) -> Retention {
        Retention { keep_last, keep_daily, keep_monthly }
    }

    #[test]
    fn each_rule_keeps_the_last_run_of_its_periods() {
        let twice_daily = || complete((0..130).map(|run| run * 12));
        let days = |days: &[u64]| days.iter().map(|day| day * 24 + 12).collect::<Vec<_>>();
        assert_eq!(hours_left(keep(2, 0, 0), twice_daily()), [64 * 24, 64 * 24 + 12]);
        assert_eq!(hours_left(keep(0, 3, 0), twice_daily()), days(&[62, 63, 64]));
        assert_eq!(hours_left(keep(0, 2, 3), twice_daily()), days(&[30, 58, 63, 64]));
    }

    #[test]
    fn many_runs_on_one_day_and_a_long_pause_push_out_no_earlier_day() {
        let runs = complete([2, 26].into_iter().chain(24_000..24_020));
        assert_eq!(hours_left(keep(2, 3, 0), runs), [2, 26, 24_018, 24_019]);
    }

    #[test]
    fn the_oldest_generation_stays_while_a_rule_has_unused_places() {
        assert_eq!(hours_left(keep(3, 7, 0), complete(1..=6)), [1, 4, 5, 6]);
        assert_eq!(hours_left(keep(0, 0, 2), complete([1, 2, 30])), [1, 30]);
        assert_eq!(hours_left(keep(0, 3, 0), complete([1, 2, 25])), [1, 2, 25]);
        assert_eq!(hours_left(keep(0, 3, 0), complete([1, 2, 25, 49])), [2, 25, 49]);
    }

    #[test]
    fn the_order_of_runs_counts_and_not_that_of_a_wrong_clock() {
        assert_eq!(hours_left(keep(0, 2, 0), complete([9_000_000, 24, 48, 0])), [48, 0]);
    }

    #[test]
    fn incomplete_runs_expire_nothing_and_displace_no_complete_one() {
        let mut runs = complete([1, 2]);
        runs.extend((3..9).map(|hour| (hour, Incomplete)));
        assert_eq!(hours_left(keep(2, 0, 0), runs.clone()), (1..9).collect::<Vec<_>>());
        runs.push((9, Complete));
        assert_eq!(hours_left(keep(2, 0, 0), runs), [2, 8, 9]);
    }

    #[test]
    fn a_mirror_that_keeps_failing_keeps_its_complete_generations_and_a_bounded_number_of_others() {
        let mut runs = complete([0]);
        runs.extend((1..=300).map(|hour| (hour, Incomplete)));
        let expected: Vec<u64> = [0].into_iter().chain(201..=300).collect();
        assert_eq!(hours_left(keep(1, 0, 0), runs), expected);
    }
}
