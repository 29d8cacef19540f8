//! Decides which versions each file gets. Pure.

use std::collections::BTreeSet;

use dulse_shared::{
    id::{Fid, Ts},
    wire::undelete::Version,
};

use super::history::{EndedVersion, Findings, History, is_same};
use crate::{
    event::Outcome,
    time_range::{TimeRange, stamp_text},
};

#[derive(Clone, Copy)]
pub(super) enum Selection {
    /// The last version of each fid, if a delete has ended it.
    Last,
    /// The last version of each file that was deleted in the range. With `may_overwrite`, what each fid
    /// held before its first delete or overwrite in the range.
    Range { range: TimeRange, may_overwrite: bool },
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

/// The files with a version that ended in the range. A marked chunk is none, and neither is one that a
/// known manifest lists.
pub(super) fn files_in(findings: &Findings, range: TimeRange) -> BTreeSet<Fid> {
    let chunks = findings.chunks();
    let histories = findings.histories.iter();
    let is_file = |known: &EndedVersion| known.version.needle.chunk_of.is_none();
    let files = histories.filter(|(fid, history)| {
        history.last_ended_in(range).is_some_and(is_file) && !chunks.contains(fid)
    });
    files.map(|(fid, _)| *fid).collect()
}

/// The error is the outcome for a file of which nothing is to be written.
pub(super) fn plan(
    findings: &Findings,
    fid: Fid,
    selection: Selection,
) -> Result<FilePlan<'_>, Outcome> {
    let not_found = || not_found(findings, fid);
    let history = findings.histories.get(&fid).ok_or_else(not_found)?;
    let live = history.live();
    let (wanted, may_overwrite) = match selection {
        Selection::Last => (history.last_ended(), false),
        Selection::Range { range, may_overwrite: false } => (history.last_ended_in(range), false),
        Selection::Range { range, may_overwrite: true } => (history.first_ended_in(range), true),
    };
    let wanted = wanted.filter(|wanted| live.is_none_or(|live| !is_same(live, &wanted.version)));
    let file = match (wanted, selection) {
        (Some(_), Selection::Range { range, .. }) if history.has_changed_since(range.until) => {
            return Err(Outcome::ChangedLater);
        }
        (Some(wanted), _) if may_overwrite || (live.is_none() && !wanted.is_overwritten) => {
            Some(wanted)
        }
        // A named file that is live may still lack a chunk.
        (Some(_), Selection::Last) if live.is_some() => None,
        (Some(_), _) => return Err(Outcome::Differs),
        (None, _) => None,
    };
    let Version { needle, .. } = file.map(|file| &file.version).or(live).ok_or_else(not_found)?;
    let listed: BTreeSet<Fid> =
        needle.chunks.iter().copied().filter(|chunk| *chunk != fid).collect();
    let mut chunks = Vec::new();
    for chunk in listed {
        let history = findings.histories.get(&chunk);
        let ended = chunk_version(history, file.map(|file| file.ended));
        let ended = ended.map_err(|why| Outcome::Failed(format!("its chunk {chunk} {why}")))?;
        // A live chunk would expire before the manifest, whose TTL starts again.
        let is_renewed = file.is_some() && findings.expiring.contains(&chunk.volume);
        chunks.extend(ended.or(history.filter(|_| is_renewed).and_then(History::live_record)));
    }
    if file.is_none() && chunks.is_empty() {
        return Err(if wanted.is_some() { Outcome::Differs } else { Outcome::Unchanged });
    }
    Ok(FilePlan { fid, chunks, file, live: live.map(|live| live.needle.stamp) })
}

fn not_found(findings: &Findings, fid: Fid) -> Outcome {
    let incomplete_until =
        findings.complete_after(fid.volume).or(findings.lapses.get(&fid.volume).copied());
    Outcome::Failed(match incomplete_until.filter(|until| *until > Ts(0)) {
        _ if findings.histories.get(&fid).is_some_and(|history| !history.ended.is_empty()) => {
            "it was deleted at another time: see `dulse ls --deleted`".to_owned()
        }
        Some(until) => format!(
            "no deleted version was found, and its volume has not kept all files that were deleted \
             until {}: try `dulse restore`",
            stamp_text(until)
        ),
        None => {
            "no deleted version was found: it never existed, had a short TTL, was deleted before \
                 --keep-deleted, or was on a lost disk; try `dulse restore`"
                .to_owned()
        }
    })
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

#[cfg(test)]
mod tests {
    use dulse_shared::wire::{chunk_mark::UploadId, undelete::SearchLine};

    use super::*;
    use crate::undelete::testing::{deleted, fid, found, overwritten, version};

    const RANGE: TimeRange = TimeRange { since: Ts(10), until: Ts(50) };
    const DELETES: Selection = Selection::Range { range: RANGE, may_overwrite: false };
    const OVERWRITES: Selection = Selection::Range { range: RANGE, may_overwrite: true };

    /// The stamps of the versions that fid 1 gets, its chunks first.
    fn written(findings: &Findings, selection: Selection) -> Result<Vec<u64>, Outcome> {
        let plan = plan(findings, fid(1), selection)?;
        Ok(plan.versions().map(|it| it.version.needle.stamp.0).collect())
    }

    fn manifest(stamp: u64, chunks: &[u8]) -> Version {
        let mut manifest = version(1, stamp, 100);
        manifest.needle.chunks = chunks.iter().copied().map(fid).collect();
        manifest
    }

    #[test]
    fn a_deleted_file_gets_its_last_version_and_not_its_draft() {
        let findings = found([overwritten(version(1, 15, 1), 20), deleted(version(1, 20, 2), 30)]);
        assert_eq!(written(&findings, Selection::Last), Ok(vec![20]));
        assert_eq!(written(&findings, DELETES), Ok(vec![20]));
        assert_eq!(written(&findings, OVERWRITES), Ok(vec![15]));
    }

    #[test]
    fn an_overwritten_version_returns_only_on_request_even_if_its_successor_is_gone() {
        for live in [Some(SearchLine::Live(version(1, 20, 2))), None] {
            let findings = found([overwritten(version(1, 5, 1), 20)].into_iter().chain(live));
            assert_eq!(written(&findings, Selection::Last), Err(Outcome::Differs));
            assert_eq!(written(&findings, DELETES), Err(Outcome::Differs));
            assert_eq!(written(&findings, OVERWRITES), Ok(vec![5]));
        }
    }

    #[test]
    fn a_repeat_changes_nothing_and_a_later_change_wins() {
        let after = |checksum| {
            found([deleted(version(1, 5, 1), 20), SearchLine::Live(version(1, 60, checksum))])
        };
        for selection in [Selection::Last, DELETES, OVERWRITES] {
            assert_eq!(written(&after(1), selection), Err(Outcome::Unchanged));
        }
        assert_eq!(written(&after(2), OVERWRITES), Err(Outcome::ChangedLater));
    }

    #[test]
    fn a_delete_before_the_range_is_not_undone() {
        let findings = found([deleted(version(1, 5, 1), 9)]);
        assert!(files_in(&findings, RANGE).is_empty());
        assert!(matches!(written(&findings, OVERWRITES), Err(Outcome::Failed(_))));
    }

    #[test]
    fn a_large_file_returns_with_the_chunks_that_it_lacks_or_not_at_all() {
        let lines = || [deleted(version(2, 3, 1), 21), SearchLine::Live(version(3, 4, 1))];
        let mut whole = found(lines().into_iter().chain([deleted(manifest(5, &[2, 3]), 20)]));
        assert_eq!(files_in(&whole, RANGE), BTreeSet::from([fid(1)]));
        assert_eq!(written(&whole, DELETES), Ok(vec![3, 5]));
        whole.expiring.insert(fid(3).volume);
        assert_eq!(written(&whole, DELETES), Ok(vec![3, 4, 5]), "every TTL starts again");
        let broken = found(lines().into_iter().chain([deleted(manifest(5, &[2, 3, 4]), 20)]));
        assert!(matches!(written(&broken, DELETES), Err(Outcome::Failed(_))));
    }

    #[test]
    fn a_marked_chunk_is_no_file() {
        let mut chunk = version(2, 3, 1);
        chunk.needle.chunk_of = Some(UploadId::random());
        assert!(files_in(&found([deleted(chunk, 20)]), RANGE).is_empty());
    }
}
