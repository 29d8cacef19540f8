//! Decides which versions each file gets. Pure.

use std::collections::BTreeSet;

use dulse_shared::{
    id::{Fid, Ts},
    protocol::undelete::Version,
};

use super::history::{EndedVersion, Findings, History, is_same};
use crate::time_range::{TimeRange, stamp_text};

#[derive(Clone, Copy)]
pub(super) enum Selection {
    /// The last version of each fid.
    Last,
    /// What each fid held before its first delete or overwrite in the range.
    Range { range: TimeRange, may_overwrite: bool },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Restored,
    Replaced,
    /// The file is there already.
    Unchanged,
    /// The fid has other content.
    Differs,
    /// The fid was written or deleted after the range, or during the run.
    ChangedLater,
    Failed(String),
}

/// The writes that bring back one file.
pub(super) struct FilePlan<'a> {
    pub(super) fid: Fid,
    pub(super) chunks: Vec<&'a EndedVersion>,
    /// `None` if the manifest is live, and lacks only chunks.
    pub(super) file: Option<&'a EndedVersion>,
    /// The stamp of the version that is live now.
    pub(super) live: Option<Ts>,
}

impl FilePlan<'_> {
    pub(super) fn versions(&self) -> impl Iterator<Item = &EndedVersion> {
        self.chunks.iter().copied().chain(self.file)
    }

    /// The stamps of the chosen version, and of the live one.
    pub(super) fn stamps(&self) -> (Option<Ts>, Option<Ts>) {
        (self.file.map(|file| file.version.needle.stamp), self.live)
    }

    pub(super) fn success(&self) -> Outcome {
        if self.file.is_some() && self.live.is_some() {
            Outcome::Replaced
        } else {
            Outcome::Restored
        }
    }
}

/// The files with a version that ended in the range. A chunk is part of its file, if that has such a
/// version too.
pub(super) fn files_in(findings: &Findings, range: TimeRange) -> BTreeSet<Fid> {
    let chunks = findings.chunks();
    let histories = findings.histories.iter();
    let files = histories
        .filter(|(fid, history)| history.first_ended_in(range).is_some() && !chunks.contains(fid));
    files.map(|(fid, _)| *fid).collect()
}

/// The error is the outcome for a file of which nothing is to be written.
pub(super) fn plan(
    findings: &Findings,
    fid: Fid,
    selection: Selection,
) -> Result<FilePlan<'_>, Outcome> {
    let not_found = || {
        Outcome::Failed(match findings.gaps.get(&fid.volume) {
            Some(until) => format!(
                "no deleted version was found, and its volume has not kept all files that were deleted \
                 until {}: try `dulse restore`",
                stamp_text(*until)
            ),
            None => {
                "no deleted version was found: it never existed, had a TTL, was deleted before \
                     --keep-deleted, or was on a lost disk; try `dulse restore`"
                    .to_owned()
            }
        })
    };
    let history = findings.histories.get(&fid).ok_or_else(not_found)?;
    let live = history.live();
    let file = match selection {
        Selection::Last if live.is_some() => None,
        Selection::Last => Some(history.last_ended().ok_or_else(not_found)?),
        Selection::Range { range, may_overwrite } => {
            let first = history.first_ended_in(range).ok_or_else(not_found)?;
            if live.is_some_and(|live| is_same(live, &first.version)) {
                None
            } else if history.has_changed_since(range.until) {
                return Err(Outcome::ChangedLater);
            } else if live.is_some() && !may_overwrite {
                return Err(Outcome::Differs);
            } else {
                Some(first)
            }
        }
    };
    let Version { needle, .. } = file.map(|file| &file.version).or(live).ok_or_else(not_found)?;
    let listed: BTreeSet<Fid> =
        needle.chunks.iter().copied().filter(|chunk| *chunk != fid).collect();
    let mut chunks = Vec::new();
    for chunk in listed {
        let wanted = chunk_version(findings.histories.get(&chunk), file.map(|file| file.ended));
        chunks.extend(wanted.map_err(|why| Outcome::Failed(format!("its chunk {chunk} {why}")))?);
    }
    if file.is_none() && chunks.is_empty() {
        return Err(Outcome::Unchanged);
    }
    Ok(FilePlan { fid, chunks, file, live: live.map(|live| live.needle.stamp) })
}

/// The version of a chunk that a manifest had when it `ended`, or `None` if that is live.
fn chunk_version(
    history: Option<&History>,
    ended: Option<Ts>,
) -> Result<Option<&EndedVersion>, &'static str> {
    const LOST: &str = "was not found";
    let history = history.ok_or(LOST)?;
    let is_early = |version: &Version| ended.is_none_or(|ended| version.needle.stamp < ended);
    let mut earlier = history.ended.iter().filter(|known| is_early(&known.version));
    match (history.live(), earlier.next_back().or(history.ended.first())) {
        (Some(live), Some(wanted)) if !is_early(live) && !is_same(live, &wanted.version) => {
            Err("has other content now")
        }
        (Some(_), _) => Ok(None),
        (None, wanted) => wanted.ok_or(LOST).map(Some),
    }
}
