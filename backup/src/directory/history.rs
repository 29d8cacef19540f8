//! The generations of a directory, and which of them use each file. Formats from 6 store this in `backup.json`.
//!
//! A file's id is its name and the generation that created it. Every generation uses the file from then on, until a
//! run replaces or prunes it. The file then *retires*, and stays while a generation in that range is listed.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::{
    names::retired_dir,
    retention::{Deferral, GenerationInfo, GenerationState, Retention},
};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) retention: Retention,
    /// Earlier rules that still apply besides `retention`. Stored from feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deferral: Option<Deferral>,
    /// The directory's generations, oldest first. The files of the last one are at the top level.
    pub(crate) generations: Vec<GenerationInfo>,
    /// The generation that created each of the latest generation's files.
    pub(crate) created: BTreeMap<String, u64>,
    pub(crate) retired: Vec<RetiredFile>,
}

/// A file that a run has replaced or pruned, and that only the generations `first` to `last` use.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RetiredFile {
    pub(crate) name: String,
    pub(crate) first: u64,
    pub(crate) last: u64,
}

impl RetiredFile {
    pub(crate) fn dir(&self, backup: &Path) -> PathBuf {
        retired_dir(backup, self.first, self.last)
    }

    pub(crate) fn path(&self, backup: &Path) -> PathBuf {
        self.dir(backup).join(&self.name)
    }

    pub(crate) fn is_used_by(&self, generation: u64) -> bool {
        (self.first..=self.last).contains(&generation)
    }
}

impl History {
    /// Builds the history of a directory that keeps only one generation. `files` are the names of
    /// that generation's files.
    pub(crate) fn of_single(
        generation: GenerationInfo,
        files: impl Iterator<Item = String>,
    ) -> Self {
        let created = files.map(|name| (name, generation.number)).collect();
        Self { generations: vec![generation], created, ..Self::default() }
    }

    /// The number of the latest generation, or 0 before the first run.
    pub(crate) fn latest(&self) -> u64 {
        self.generations.last().map_or(0, |generation| generation.number)
    }

    /// All generations but the latest.
    pub(crate) fn older(&self) -> &[GenerationInfo] {
        self.generations.split_last().map_or(&[], |(_, older)| older)
    }

    /// The retired files that the latest generation has replaced or pruned.
    pub(crate) fn newly_retired(&self) -> impl Iterator<Item = &RetiredFile> {
        self.retired.iter().filter(|file| file.last + 1 == self.latest())
    }

    /// The generations that use the same file as `generation` does under this name.
    pub(crate) fn users_of(&self, name: &str, generation: u64) -> RangeInclusive<u64> {
        match self.retired.iter().find(|file| file.name == name && file.is_used_by(generation)) {
            Some(file) => file.first..=file.last,
            None => self.created.get(name).copied().unwrap_or(generation)..=self.latest(),
        }
    }

    /// Replaces the rules. Unless `is_immediate`, the previous ones keep their generations for some
    /// more days.
    pub(crate) fn set_retention(&mut self, retention: Retention, is_immediate: bool, now_ms: u64) {
        let deferral = Deferral::after_change(self.deferral, self.retention, retention, now_ms);
        self.deferral = deferral.filter(|_| !is_immediate);
        self.retention = retention;
    }

    /// The generations that stay only because of the deferral.
    pub(crate) fn deferred(&self, damaged: &BTreeSet<u64>) -> Vec<u64> {
        self.retention.expired(&self.with_damaged(damaged))
    }

    /// Adds a generation, and returns the numbers of the generations that expire as a result.
    /// `files` yields the name of each of its files, and whether this run created that file.
    pub(crate) fn add(
        &mut self,
        started_ms: u64,
        ended_ms: Option<u64>,
        state: GenerationState,
        files: impl Iterator<Item = (String, bool)>,
        damaged: &BTreeSet<u64>,
    ) -> Vec<u64> {
        let last = self.latest();
        let number = last + 1;
        let mut previous = std::mem::take(&mut self.created);
        for (name, is_new) in files {
            let kept = if is_new { None } else { previous.remove(&name) };
            self.created.insert(name, kept.unwrap_or(number));
        }
        let replaced = previous.into_iter().map(|(name, first)| RetiredFile { name, first, last });
        self.retired.extend(replaced);
        self.generations.push(GenerationInfo { number, started_ms, ended_ms, state });
        let rules = self.deferral.map_or(self.retention, |it| it.retention.union(self.retention));
        let expired = rules.expired(&self.with_damaged(damaged));
        self.remove(&expired);
        expired
    }

    /// Removes generations, and the retired files that only they used.
    pub(crate) fn remove(&mut self, numbers: &[u64]) {
        self.generations.retain(|generation| !numbers.contains(&generation.number));
        let listed: BTreeSet<u64> = self.generations.iter().map(|it| it.number).collect();
        self.retired.retain(|file| {
            listed.range(file.first..).next().is_some_and(|number| *number <= file.last)
        });
    }

    /// Removes files from the latest generation, which must be the only one.
    pub(crate) fn drop_from_latest(&mut self, names: &[String], leaves_it_incomplete: bool) {
        self.created.retain(|name, _| !names.contains(name));
        if let Some(latest) = self.generations.last_mut().filter(|_| leaves_it_incomplete) {
            latest.state = GenerationState::Incomplete;
        }
    }

    /// Returns the generations, with those in `damaged` marked as damaged. That state is not
    /// stored, because a later verification may find the files intact.
    pub(crate) fn with_damaged(&self, damaged: &BTreeSet<u64>) -> Vec<GenerationInfo> {
        let mut generations = self.generations.clone();
        for generation in generations.iter_mut().filter(|it| damaged.contains(&it.number)) {
            generation.state = GenerationState::Damaged;
        }
        generations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn publish(history: &mut History, files: &[(&str, bool)]) -> Vec<(String, u64, u64)> {
        let files = files.iter().map(|(name, is_new)| (name.to_string(), *is_new));
        history.add(0, None, GenerationState::Complete, files, &BTreeSet::new());
        history.retired.iter().map(|file| (file.name.clone(), file.first, file.last)).collect()
    }

    #[test]
    fn a_replaced_or_pruned_file_stays_until_its_last_generation_expires() {
        let retention = Retention { keep_last: 2, ..Retention::default() };
        let history = &mut History { retention, ..History::default() };
        assert_eq!(publish(history, &[("a", true), ("b", true)]), []);
        assert_eq!(publish(history, &[("a", false), ("b", false)]), []);
        assert_eq!(publish(history, &[("a", true)]), [("a".into(), 1, 2), ("b".into(), 1, 2)]);
        assert_eq!(history.newly_retired().count(), 2);
        assert_eq!(publish(history, &[("a", true), ("b", true)]), [("a".into(), 3, 3)]);
        assert_eq!(publish(history, &[("a", false), ("b", false)]), []);
        assert_eq!(history.created, BTreeMap::from([("a".into(), 4), ("b".into(), 4)]));
    }

    const DAY_MS: u64 = 86_400_000;
    const WEEK: Retention = Retention { keep_last: 3, keep_daily: 7, keep_monthly: 0 };
    const YEAR: Retention = Retention { keep_last: 0, keep_daily: 0, keep_monthly: 12 };

    /// Publishes a run on a day since 1970, and returns the generations that are left.
    fn run_on(history: &mut History, day: u64, rules: Retention, is_immediate: bool) -> Vec<u64> {
        let now_ms = day * DAY_MS;
        history.set_retention(rules, is_immediate, now_ms);
        history.add(now_ms, None, GenerationState::Complete, [].into_iter(), &BTreeSet::new());
        history.generations.iter().map(|generation| generation.number).collect()
    }

    fn six_days() -> History {
        let mut history = History::default();
        for day in 1..=6 {
            run_on(&mut history, day, WEEK, false);
        }
        history
    }

    #[test]
    fn replaced_rules_keep_their_generations_for_seven_days() {
        let history = &mut six_days();
        assert_eq!(run_on(history, 7, YEAR, false), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(history.deferred(&BTreeSet::new()), [2, 3, 4, 5, 6]);
        assert_eq!(run_on(history, 13, YEAR, false), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(run_on(history, 14, YEAR, false), [1, 9]);
        assert_eq!(history.deferral, None);
    }

    #[test]
    fn an_immediate_change_or_a_return_to_the_replaced_rules_ends_the_deferral() {
        let history = &mut six_days();
        run_on(history, 7, YEAR, false);
        assert_eq!(run_on(&mut history.clone(), 8, YEAR, true), [1, 8]);
        assert_eq!(run_on(history, 8, WEEK.union(YEAR), false).len(), 8);
        assert_eq!(history.deferral, None);
    }

    #[test]
    fn a_second_change_does_not_end_the_deferral_of_the_first() {
        let history = &mut six_days();
        run_on(history, 7, YEAR, false);
        let latest_only = Retention { keep_last: 1, ..Retention::default() };
        assert_eq!(run_on(history, 8, latest_only, false).len(), 8);
    }

    #[test]
    fn a_stored_history_is_read_and_written_unchanged() {
        let released = r#"{"retention":{"keep_last":1,"keep_daily":0,"keep_monthly":0},"generations":[{"number":1,"started_ms":5,"state":"complete"}],"created":{},"retired":[]}"#;
        let deferring = include_str!("../../../tests/fixtures/backup-history-2.json").trim_end();
        for text in [released, deferring] {
            let history: History = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&history).unwrap(), text);
        }
    }
}
