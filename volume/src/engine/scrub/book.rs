//! The corrupt needles of a volume, and the result of its last complete scrub.
//!
//! Every read checks this list before it trusts the page cache, so an empty list costs only one
//! atomic load. An entry is removed when its needle is overwritten or deleted, or verifies again.
//!
//! Lock order: `Published` first, then `ScrubBook`.

use std::{
    collections::BTreeMap,
    fmt,
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};

use dulse_shared::{id::NeedleKey, wire::ScrubFinding};
use parking_lot::Mutex;

use crate::{
    disk::DirtyFlag,
    engine::{findings::Findings, verified::Place},
};

/// A scrub's findings, in file order. If it was aborted, a finding says so.
pub type ScrubFindings = Findings<ScrubFinding>;

/// How a scrub ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScrubEnd {
    /// Everything was read, or the scrub was aborted after read errors, which is then its last
    /// finding.
    Complete(ScrubFindings),
    /// The throttle callback stopped the scrub.
    Stopped,
    /// A compaction replaced the file, so the scrub must start again.
    Replaced,
}

/// The maximum number of corrupt or unreadable needles tracked per volume. Reads detect further
/// ones by their checksums. It exceeds the limit on findings, which are for people to read.
const MAX_BAD: usize = 10_000;

/// A volume's known corrupt or unreadable needles, and the result of its last scrub.
#[derive(Debug, Default)]
pub struct ScrubBook {
    bad_count: AtomicUsize,
    /// Whether a bad needle was left out because the list was full.
    has_overflowed: AtomicBool,
    /// Whether read errors have ended the last scrub early.
    was_aborted: AtomicBool,
    repair_attempts: AtomicU64,
    state: Mutex<State>,
    /// The flag of the book's volume, if it has one.
    dirty: Option<DirtyFlag>,
}

#[derive(Debug, Default)]
struct State {
    bad: BTreeMap<Place, (NeedleKey, NeedleDefect)>,
    last: ScrubSummary,
}

/// The history of a volume's scrubs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScrubSummary {
    /// The number of scrubs completed since the volume was opened.
    pub completed: u64,
    /// When the last scrub completed, in seconds since 1970; 0 if none has.
    pub completed_at_secs: u64,
    pub findings: ScrubFindings,
}

/// Whether a live needle is corrupt or unreadable, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NeedleDefect {
    /// The record does not verify.
    Corrupt(String),
    /// The read failed. The next attempt may succeed, and is then verified as usual.
    Unreadable(String),
}

impl fmt::Display for NeedleDefect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Corrupt(reason) | Self::Unreadable(reason)) = self;
        f.write_str(reason)
    }
}

impl ScrubBook {
    pub(in crate::engine) fn new(dirty: &DirtyFlag) -> Self {
        Self { dirty: Some(dirty.clone()), ..Self::default() }
    }

    /// Whether some live needle is known to be corrupt or unreadable.
    pub fn has_bad_needles(&self) -> bool {
        self.bad_needle_count() > 0
    }

    /// The number of live needles that are known to be corrupt or unreadable.
    pub(crate) fn bad_needle_count(&self) -> usize {
        self.bad_count.load(Ordering::Acquire)
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed.load(Ordering::Acquire)
    }

    pub(crate) fn was_aborted(&self) -> bool {
        self.was_aborted.load(Ordering::Acquire)
    }

    /// The number of attempts to repair the bad needles that have ended, with any result.
    pub(crate) fn repair_attempts(&self) -> u64 {
        self.repair_attempts.load(Ordering::Acquire)
    }

    pub(crate) fn note_repair_attempt(&self) {
        self.repair_attempts.fetch_add(1, Ordering::Release);
    }

    /// Whether some live needle is known to be corrupt or unreadable, or the list of those has
    /// overflowed and no scrub has completed it since.
    pub(in crate::engine) fn may_have_bad_needles(&self) -> bool {
        self.has_bad_needles() || self.has_overflowed()
    }

    /// Whether a needle was unreadable for another cause than a bad sector, as on a failing disk.
    pub(super) fn has_unreadable_needles(&self) -> bool {
        self.first_unreadable_key().is_some()
    }

    pub(crate) fn first_unreadable_key(&self) -> Option<NeedleKey> {
        self.unreadable_keys().first().copied()
    }

    /// Records that a scrub has read every live needle, and found `bad` of them corrupt or
    /// unreadable.
    pub(in crate::engine) fn note_all_read(&self, bad: u64) {
        self.was_aborted.store(false, Ordering::Release);
        self.has_overflowed.store(bad > MAX_BAD as u64, Ordering::Release);
        self.dirty.iter().for_each(DirtyFlag::set);
    }

    pub(super) fn note_aborted(&self) {
        self.was_aborted.store(true, Ordering::Release);
    }

    /// The reason to refuse a read of the record at `place`, if it is known to be corrupt.
    pub fn reason_to_refuse(&self, place: Place) -> Option<String> {
        if !self.has_bad_needles() {
            return None;
        }
        match self.state.lock().bad.get(&place) {
            Some((_, NeedleDefect::Corrupt(reason))) => Some(reason.clone()),
            Some((_, NeedleDefect::Unreadable(_))) | None => None,
        }
    }

    /// Whether the needle at `place` is known to be corrupt or unreadable.
    pub fn has_bad_needle_at(&self, place: Place) -> bool {
        self.has_bad_needles() && self.state.lock().bad.contains_key(&place)
    }

    /// The keys of the needles that are known to be corrupt or unreadable.
    pub fn bad_keys(&self) -> Vec<NeedleKey> {
        self.state.lock().bad.values().map(|(key, _)| *key).collect()
    }

    /// The keys of the needles whose read failed for another cause than a bad sector.
    pub(in crate::engine) fn unreadable_keys(&self) -> Vec<NeedleKey> {
        let state = self.state.lock();
        let bad = state.bad.values();
        bad.filter(|(_, it)| matches!(it, NeedleDefect::Unreadable(_))).map(|it| it.0).collect()
    }

    /// The first `limit` needles that are known to be corrupt or unreadable, in file order.
    pub(crate) fn bad_needles(&self, limit: usize) -> Vec<ScrubFinding> {
        let finding =
            |(place, (key, badness)): (&Place, &(NeedleKey, NeedleDefect))| ScrubFinding {
                offset: place.offset,
                key: Some(*key),
                fid: None,
                reason: badness.to_string(),
            };
        self.state.lock().bad.iter().take(limit).map(finding).collect()
    }

    pub fn summary(&self) -> ScrubSummary {
        self.state.lock().last.clone()
    }

    /// When the last scrub completed, in seconds since 1970, and its number of findings.
    pub fn last(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.last.completed_at_secs, state.last.findings.len())
    }

    /// Restores the last scrub's result after a restart.
    pub fn restore(&self, completed_at_secs: u64, findings: Vec<ScrubFinding>, more: u64) {
        let mut state = self.state.lock();
        state.last.completed_at_secs = completed_at_secs;
        state.last.findings = ScrubFindings::from_kept(findings, more);
    }

    /// Records a scrub that completed at `now_secs`.
    pub(super) fn complete(&self, findings: ScrubFindings, now_secs: u64) {
        let mut state = self.state.lock();
        let completed = state.last.completed + 1;
        state.last = ScrubSummary { completed, completed_at_secs: now_secs, findings };
    }

    /// Forgets the bad needles of every compaction revision but `revision`.
    pub(in crate::engine) fn keep_revision(&self, revision: u16) {
        if self.has_bad_needles() {
            let mut state = self.state.lock();
            state.bad.retain(|place, _| place.revision == revision);
            self.count(&state);
        }
    }

    pub(in crate::engine) fn mark_corrupt(&self, place: Place, key: NeedleKey, reason: String) {
        self.mark_bad(place, key, NeedleDefect::Corrupt(reason));
    }

    /// Records the needle at `place` as corrupt or unreadable. The caller must have checked that it
    /// is still live.
    pub(super) fn mark_bad(&self, place: Place, key: NeedleKey, badness: NeedleDefect) {
        let mut state = self.state.lock();
        if state.bad.len() < MAX_BAD || state.bad.contains_key(&place) {
            state.bad.insert(place, (key, badness));
        } else {
            self.has_overflowed.store(true, Ordering::Release);
        }
        self.count(&state);
    }

    /// Removes the entry at `place`, whose needle is intact or no longer live.
    pub(in crate::engine) fn clear(&self, place: Place) {
        if self.has_bad_needles() {
            let mut state = self.state.lock();
            state.bad.remove(&place);
            self.count(&state);
        }
    }

    fn count(&self, state: &State) {
        self.bad_count.store(state.bad.len(), Ordering::Release);
        self.dirty.iter().for_each(DirtyFlag::set);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(revision: u16, offset: u64) -> Place {
        Place { revision, offset }
    }

    fn key() -> NeedleKey {
        NeedleKey::new(1).unwrap()
    }

    #[test]
    fn reads_are_refused_only_for_corruption_in_the_current_revision() {
        let book = ScrubBook::default();
        book.mark_bad(at(1, 8), key(), NeedleDefect::Corrupt("why".to_owned()));
        book.mark_bad(at(1, 64), key(), NeedleDefect::Unreadable(String::new()));
        assert_eq!(book.reason_to_refuse(at(1, 8)).as_deref(), Some("why"));
        assert_eq!(book.reason_to_refuse(at(1, 64)), None, "the disk may give it after all");
        assert_eq!(book.reason_to_refuse(at(2, 8)), None, "another file");
        book.keep_revision(2);
        assert!(!book.has_bad_needles());
    }

    #[test]
    fn tracked_bad_needles_are_bounded_and_can_be_cleared() {
        let book = ScrubBook::default();
        for offset in 0..=MAX_BAD as u64 {
            book.mark_bad(at(0, offset), key(), NeedleDefect::Unreadable(String::new()));
        }
        for offset in 0..MAX_BAD as u64 {
            assert!(book.has_bad_needles());
            book.clear(at(0, offset));
        }
        assert!(!book.has_bad_needles());
    }
}
