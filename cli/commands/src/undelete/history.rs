//! What the servers know of deleted files, merged by fid and stamp. Pure.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    time::Duration,
};

use dulse_shared::{
    id::{Fid, Ts, VolumeId},
    protocol::undelete::{RecordPlace, SearchLine, Version},
};

use crate::time_range::TimeRange;

/// A server's position in the list of all.
pub(super) type ServerNumber = usize;

#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) histories: BTreeMap<Fid, History>,
    /// For each volume, the time up to which versions may be lost.
    pub(super) gaps: BTreeMap<VolumeId, Ts>,
    pub(super) members: BTreeMap<VolumeId, BTreeMap<ServerNumber, Member>>,
    /// The servers that have not completed a search, each with the reason.
    pub(super) silent: BTreeMap<ServerNumber, String>,
    /// The servers that have left out a part of their trash, each with the reason.
    pub(super) unread: BTreeSet<(ServerNumber, String)>,
    /// The longest `--keep-deleted` of any server.
    pub(super) period: Option<Duration>,
}

pub(super) struct Member {
    pub(super) device: u64,
    pub(super) problem: Option<String>,
}

/// The known versions of one fid.
#[derive(Default)]
pub(crate) struct History {
    /// In the order of their stamps. A version ends again after its volume is restored from a backup.
    pub(super) ended: Vec<EndedVersion>,
    /// The newest version that a member has reported as live.
    reported_live: Option<Version>,
}

pub(crate) struct EndedVersion {
    pub(crate) version: Version,
    pub(crate) ended: Ts,
    pub(super) copies: Vec<(ServerNumber, RecordPlace)>,
}

impl Findings {
    pub(super) fn add(&mut self, server: ServerNumber, line: SearchLine) {
        match line {
            SearchLine::Ended { version, ended, place } => {
                let history = self.histories.entry(version.needle.fid).or_default();
                history.add_ended(version, ended, (server, place));
            }
            SearchLine::Live(version) => {
                let live = &mut self.histories.entry(version.needle.fid).or_default().reported_live;
                if live.as_ref().is_none_or(|known| known.needle.stamp < version.needle.stamp) {
                    *live = Some(version);
                }
            }
            SearchLine::Member { volume, device, problem } => {
                let members = self.members.entry(volume).or_default();
                // A problem in any of a member's searches may have hidden a version.
                let problem = problem.or(members.remove(&server).and_then(|known| known.problem));
                members.insert(server, Member { device, problem });
            }
            SearchLine::Gap { volume, until } => {
                let known = self.gaps.entry(volume).or_default();
                *known = until.max(*known);
            }
            SearchLine::Period(secs) => {
                self.period = self.period.max(Some(Duration::from_secs(secs)))
            }
            SearchLine::Unread(reason) => drop(self.unread.insert((server, reason))),
            SearchLine::Failed(reason) => drop(self.silent.insert(server, reason)),
            SearchLine::End => {}
        }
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

impl History {
    fn add_ended(&mut self, version: Version, ended: Ts, copy: (ServerNumber, RecordPlace)) {
        let times = |known: &EndedVersion| (known.version.needle.stamp, known.ended);
        match self.ended.binary_search_by_key(&(version.needle.stamp, ended), times) {
            Ok(at) => {
                let known = &mut self.ended[at];
                if !known.copies.contains(&copy) {
                    known.copies.push(copy);
                }
            }
            Err(at) => self.ended.insert(at, EndedVersion { version, ended, copies: vec![copy] }),
        }
    }

    /// The live version. One member may report it while another already knows of its end. A saved file
    /// proves no end, because it may be older than a restore of the volume.
    pub(crate) fn live(&self) -> Option<&Version> {
        let has_ended = |live: &Version| {
            let ends = self.ended.iter().filter(|it| it.version.needle.stamp == live.needle.stamp);
            ends.flat_map(|it| &it.copies).any(|(_, place)| place.saved_at.is_none())
        };
        self.reported_live.as_ref().filter(|live| !has_ended(live))
    }

    /// Whether the live version is the same as one that has ended.
    pub(super) fn is_live_as_before(&self) -> bool {
        let is_live =
            |known: &EndedVersion| self.live().is_some_and(|live| is_same(live, &known.version));
        self.ended.is_empty() || self.ended.iter().any(is_live)
    }

    pub(crate) fn last_ended(&self) -> Option<&EndedVersion> {
        self.ended.iter().max_by_key(|known| known.ended)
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

    /// Whether the fid was written or deleted at `time` or later.
    pub(super) fn has_changed_since(&self, time: Ts) -> bool {
        self.ended.iter().any(|known| known.ended >= time)
            || self.live().is_some_and(|live| live.needle.stamp >= time)
    }

    fn versions(&self) -> impl Iterator<Item = &Version> {
        self.ended.iter().map(|known| &known.version).chain(&self.reported_live)
    }
}

/// Whether two versions have the same data and metadata.
pub(super) fn is_same(one: &Version, other: &Version) -> bool {
    let a = &one.needle;
    let b = &other.needle;
    one.checksum == other.checksum
        && (a.size, &a.name, &a.mime, &a.metadata) == (b.size, &b.name, &b.mime, &b.metadata)
}
