//! What the servers know of deleted files, merged by fid and stamp. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use dulse_shared::{
    id::{Fid, Ts, VolumeId},
    wire::undelete::{Period, RecordPlace, SearchLine, Version},
};

use crate::time_range::TimeRange;

/// A server's position in the list of all.
pub(super) type ServerNumber = usize;

/// The place by which a server finds a needle's live record.
const LIVE_RECORD: RecordPlace = RecordPlace { saved_at: None, offset: 0 };

#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) histories: BTreeMap<Fid, History>,
    /// For each volume, the time up to which versions may be lost.
    pub(super) lapses: BTreeMap<VolumeId, Ts>,
    /// The periods that the current search has read without an error.
    periods: BTreeMap<VolumeId, Vec<Period>>,
    /// For each volume, the stamp after which every search so far has seen all ends.
    complete_after: BTreeMap<VolumeId, Ts>,
    pub(super) members: BTreeMap<VolumeId, BTreeMap<ServerNumber, Member>>,
    /// The servers that have not completed a search, each with the reason.
    pub(super) silent: BTreeMap<ServerNumber, String>,
    /// The servers that have left out a part of their trash, each with the reason.
    pub(super) unread: BTreeSet<(ServerNumber, String)>,
    /// The volumes that have a TTL.
    pub(super) expiring: BTreeSet<VolumeId>,
    /// The longest `--keep-deleted` of any server.
    pub(super) keep_deleted: Option<Duration>,
}

pub(super) struct Member {
    pub(super) device: u64,
    pub(super) problem: Option<String>,
    pub(super) newest_stamp: Ts,
}

/// The known versions of one fid.
#[derive(Default)]
pub(crate) struct History {
    /// In the order of their stamps. A version ends again after its volume is restored from a backup.
    pub(crate) ended: Vec<EndedVersion>,
    /// The newest version that a member has reported as live. Its end is [`Period::PRESENT`].
    reported_live: Option<EndedVersion>,
}

pub(crate) struct EndedVersion {
    pub(crate) version: Version,
    pub(crate) ended: Ts,
    /// Whether any copy knows that an overwrite has ended it.
    pub(super) is_overwritten: bool,
    pub(super) copies: Vec<(ServerNumber, RecordPlace)>,
}

impl Findings {
    pub(super) fn add(&mut self, server: ServerNumber, line: SearchLine) {
        match line {
            SearchLine::Ended { version, ended, place, is_overwritten } => {
                let history = self.histories.entry(version.needle.fid).or_default();
                history.add_ended(version, ended, is_overwritten, (server, place));
            }
            SearchLine::Live(version) => {
                let live = &mut self.histories.entry(version.needle.fid).or_default().reported_live;
                if live
                    .as_ref()
                    .is_none_or(|known| known.version.needle.stamp < version.needle.stamp)
                {
                    let copies = vec![(server, LIVE_RECORD)];
                    *live = Some(EndedVersion {
                        version,
                        ended: Period::PRESENT,
                        is_overwritten: false,
                        copies,
                    });
                }
            }
            SearchLine::Member { volume, device, problem, newest_stamp } => {
                let members = self.members.entry(volume).or_default();
                // A problem in any of a member's searches may have hidden a version.
                let problem = problem.or(members.remove(&server).and_then(|known| known.problem));
                members.insert(server, Member { device, problem, newest_stamp });
            }
            SearchLine::Searched { volume, period } => {
                self.periods.entry(volume).or_default().push(period)
            }
            SearchLine::Lapse { volume, until } => {
                let known = self.lapses.entry(volume).or_default();
                *known = until.max(*known);
            }
            SearchLine::KeepDeleted(secs) => {
                self.keep_deleted = self.keep_deleted.max(Some(Duration::from_secs(secs)))
            }
            SearchLine::Unread(reason) => drop(self.unread.insert((server, reason))),
            SearchLine::Failed(reason) => drop(self.silent.insert(server, reason)),
            SearchLine::End => {}
        }
    }

    /// Ends a search of `volumes`, which all servers have answered or failed.
    pub(super) fn end_search(&mut self, volumes: impl Iterator<Item = VolumeId>) {
        let mut periods = std::mem::take(&mut self.periods);
        for id in volumes {
            let after = joined_after(periods.remove(&id).unwrap_or_default());
            let known = self.complete_after.entry(id).or_default();
            *known = after.max(*known);
        }
    }

    /// The stamp after which all ends of a volume are known. `None` if no replica with a period was read.
    pub(super) fn complete_after(&self, id: VolumeId) -> Option<Ts> {
        self.complete_after.get(&id).copied().filter(|after| *after != Period::PRESENT)
    }

    /// Why no member of a volume was searched without a problem.
    pub(crate) fn unsearched(&self, id: VolumeId) -> Option<&str> {
        let members = || self.members.get(&id).into_iter().flat_map(BTreeMap::values);
        if members().any(|member| member.problem.is_none()) {
            return None;
        }
        Some(
            members()
                .find_map(|member| member.problem.as_deref())
                .unwrap_or("no replica has responded"),
        )
    }

    /// The fids that any known manifest lists.
    pub(crate) fn chunks(&self) -> HashSet<Fid> {
        let versions = self.histories.values().flat_map(History::versions);
        let listed = versions.flat_map(|Version { needle, .. }| {
            needle.chunks.iter().filter(|chunk| **chunk != needle.fid)
        });
        listed.copied().collect()
    }
}

impl EndedVersion {
    /// The stamp of this version, if it is live.
    pub(super) fn live_stamp(&self) -> Option<Ts> {
        (self.ended == Period::PRESENT).then_some(self.version.needle.stamp)
    }
}

impl History {
    fn add_ended(
        &mut self,
        version: Version,
        ended: Ts,
        is_overwritten: bool,
        copy: (ServerNumber, RecordPlace),
    ) {
        let times = |known: &EndedVersion| (known.version.needle.stamp, known.ended);
        match self.ended.binary_search_by_key(&(version.needle.stamp, ended), times) {
            Ok(at) => {
                let known = &mut self.ended[at];
                known.is_overwritten |= is_overwritten;
                if !known.copies.contains(&copy) {
                    known.copies.push(copy);
                }
            }
            Err(at) => self
                .ended
                .insert(at, EndedVersion { version, ended, is_overwritten, copies: vec![copy] }),
        }
    }

    /// The live version. One member may report it while another already knows of its end. A saved file
    /// proves no end, because it may be older than a restore of the volume.
    pub(crate) fn live(&self) -> Option<&Version> {
        self.live_record().map(|live| &live.version)
    }

    /// The live version with its place, from which it can be written again.
    pub(super) fn live_record(&self) -> Option<&EndedVersion> {
        let has_ended = |live: &Version| {
            let ends = self.ended.iter().filter(|it| it.version.needle.stamp == live.needle.stamp);
            ends.flat_map(|it| &it.copies).any(|(_, place)| place.saved_at.is_none())
        };
        self.reported_live.as_ref().filter(|live| !has_ended(&live.version))
    }

    /// Whether the live version is the same as one that has ended.
    pub(super) fn is_live_as_before(&self) -> bool {
        let is_live =
            |known: &EndedVersion| self.live().is_some_and(|live| is_same(live, &known.version));
        self.ended.is_empty() || self.ended.iter().any(is_live)
    }

    pub(super) fn last_ended(&self) -> Option<&EndedVersion> {
        self.ended.iter().max_by_key(|known| known.ended)
    }

    pub(super) fn last_ended_in(&self, range: TimeRange) -> Option<&EndedVersion> {
        self.ended
            .iter()
            .filter(|known| range.contains(known.ended))
            .max_by_key(|known| known.ended)
    }

    pub(super) fn first_ended_in(&self, range: TimeRange) -> Option<&EndedVersion> {
        self.ended
            .iter()
            .filter(|known| range.contains(known.ended))
            .min_by_key(|known| known.ended)
    }

    /// When the last version ended that came after `earlier` and has other data.
    pub(super) fn superseded_until(&self, earlier: &EndedVersion) -> Option<Ts> {
        let others = self.ended.iter().filter(|it| it.version.checksum != earlier.version.checksum);
        others.map(|it| it.ended).max().filter(|ended| *ended > earlier.ended)
    }

    /// Whether the fid was written or deleted at `time` or later. The undelete of its last version does not
    /// count, so that a run with `--overwrite` can follow one without.
    pub(super) fn has_changed_since(&self, time: Ts) -> bool {
        let is_undeleted =
            |live| self.last_ended().is_some_and(|last| is_same(live, &last.version));
        self.ended.iter().any(|known| known.ended >= time)
            || self.live().is_some_and(|live| live.needle.stamp >= time && !is_undeleted(live))
    }

    fn versions(&self) -> impl Iterator<Item = &Version> {
        self.ended.iter().chain(&self.reported_live).map(|known| &known.version)
    }
}

/// The start of the longest time up to the present that the periods cover together.
fn joined_after(mut periods: Vec<Period>) -> Ts {
    periods.sort_unstable_by_key(|period| period.until);
    let join = |after: Ts, period: &Period| {
        if period.until >= after { after.min(period.after) } else { after }
    };
    periods.iter().rev().fold(Period::PRESENT, join)
}

/// Whether two versions have the same data and metadata.
pub(super) fn is_same(one: &Version, other: &Version) -> bool {
    let a = &one.needle;
    let b = &other.needle;
    one.checksum == other.checksum
        && (a.size, &a.name, &a.mime, &a.metadata) == (b.size, &b.name, &b.mime, &b.metadata)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::undelete::testing::{deleted, ended, fid, found, version};

    const PRESENT: u64 = Period::PRESENT.0;

    fn complete_after(searches: &[&[(u64, u64)]]) -> Option<u64> {
        let volume = fid(1).volume;
        let mut findings = Findings::default();
        for periods in searches {
            for &(after, until) in *periods {
                findings.add(
                    0,
                    SearchLine::Searched {
                        volume,
                        period: Period { after: Ts(after), until: Ts(until) },
                    },
                );
            }
            findings.end_search([volume].into_iter());
        }
        findings.complete_after(volume).map(|after| after.0)
    }

    #[test]
    fn a_search_is_complete_as_far_back_as_its_periods_join_up() {
        assert_eq!(complete_after(&[&[(0, 10), (30, PRESENT), (10, 30)]]), Some(0));
        assert_eq!(complete_after(&[&[(0, 10), (30, PRESENT), (11, 30)]]), Some(11));
        assert_eq!(
            complete_after(&[&[(5, 25), (30, PRESENT), (20, PRESENT)]]),
            Some(5),
            "two replicas"
        );
        assert_eq!(complete_after(&[&[(0, 30)]]), None, "no replica");
    }

    #[test]
    fn one_search_does_not_make_up_for_what_another_has_missed() {
        assert_eq!(complete_after(&[&[(30, PRESENT)], &[(0, 30), (30, PRESENT)]]), Some(30));
        assert_eq!(complete_after(&[&[(0, PRESENT)], &[]]), None);
    }

    #[test]
    fn only_a_replica_proves_that_a_live_version_has_ended() {
        let is_live = |end| {
            found([SearchLine::Live(version(1, 5, 1)), end]).histories[&fid(1)].live().is_some()
        };
        assert!(!is_live(deleted(version(1, 5, 1), 9)));
        assert!(is_live(ended(version(1, 5, 1), 9, false, Some(10))));
    }

    #[test]
    fn an_overwrite_is_known_although_a_saved_file_does_not_record_it() {
        let findings = found(
            [true, false].map(|knows| ended(version(1, 5, 1), 9, knows, (!knows).then_some(10))),
        );
        let [only] = &findings.histories[&fid(1)].ended[..] else { panic!("it has ended once") };
        assert!(only.is_overwritten && only.copies.len() == 2);
    }
}
