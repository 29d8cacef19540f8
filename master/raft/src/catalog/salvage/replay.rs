//! Replays logged commits on an incomplete catalog without ever deciding one differently.
//!
//! A lost row looks absent, so a commit that once conflicted could now hold, and release live needles.
//! Here a commit is applied only if all its conditions are known to hold. If its outcome is unknown, so
//! is every row that it writes: those rows are dropped, and count as lost for later commits.

use std::{io, ops::Range};

use dulse_shared::wire::Commit;

use super::extract::Gap;
use crate::catalog::state::{Change, Changes, State, between, changes_of};

/// The parts of the salvaged file that may differ from the undamaged catalog.
pub(super) enum Unknown {
    Gaps(Vec<Gap>),
    /// Any row may differ, because the file is missing or outdated, or the damage cannot be
    /// located.
    WholeFile,
}

enum Decision {
    Held,
    Conflicted,
    Unknown,
}

pub(super) struct Replay<'a> {
    state: &'a mut State,
    unknown: Unknown,
    /// A deletion for each row that was last written by a commit whose outcome is unknown.
    dropped: Changes,
}

impl<'a> Replay<'a> {
    pub(super) fn new(state: &'a mut State, unknown: Unknown) -> Self {
        Self { state, unknown, dropped: Changes::new() }
    }

    /// Replays the backlog's entries with indexes in `entries`. Returns the number of commits
    /// dropped because their outcome is unknown.
    pub(super) fn run(mut self, entries: Range<u64>) -> io::Result<u64> {
        let mut commits_dropped = 0;
        let backlog = std::mem::take(&mut self.state.backlog);
        for (entry, commits) in backlog.iter().filter(|(entry, _)| entries.contains(entry)) {
            for commit in commits {
                let changes = changes_of(commit, *entry);
                match self.decide(commit)? {
                    Decision::Conflicted => {}
                    Decision::Held => {
                        for (key, change) in changes {
                            let change = self.state.summed(&key, change, &self.dropped)?;
                            self.dropped.remove(&key);
                            self.state.changed.insert(key, change);
                        }
                    }
                    Decision::Unknown => {
                        commits_dropped += 1;
                        let deletion = Change { revision: *entry, value: None };
                        self.dropped.extend(changes.map(|(key, _)| (key, deletion.clone())));
                    }
                }
            }
        }
        self.state.changed.extend(self.dropped);
        Ok(commits_dropped)
    }

    fn decide(&self, commit: &Commit) -> io::Result<Decision> {
        let mut decision = Decision::Held;
        for (key, revision) in &commit.expect {
            if !self.knows_key(key) {
                decision = Decision::Unknown;
            } else if self.state.revision(key, &self.dropped)? != *revision {
                return Ok(Decision::Conflicted);
            }
        }
        for (from, to) in commit.expect_none.iter().filter(|(from, to)| from < to) {
            let has_rows = self.state.has_rows(from, to, &self.dropped)?;
            if has_rows && matches!(self.unknown, Unknown::Gaps(_)) {
                return Ok(Decision::Conflicted);
            }
            if !self.file_knows(from, to) || between(&self.dropped, from, to).next().is_some() {
                decision = Decision::Unknown;
            }
        }
        Ok(decision)
    }

    fn knows_key(&self, key: &str) -> bool {
        !self.dropped.contains_key(key)
            && (self.state.changed.contains_key(key) || self.file_knows(key, &format!("{key}\0")))
    }

    fn file_knows(&self, from: &str, to: &str) -> bool {
        let overlaps =
            |gap: &Gap| *gap.from < *to && gap.to.as_deref().is_none_or(|end| from < end);
        matches!(&self.unknown, Unknown::Gaps(gaps) if !gaps.iter().any(overlaps))
    }
}
