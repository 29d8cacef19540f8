//! The servers that are refused because they run on a copy of another server's directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_master_raft::cluster_state::roster::{Claim, RosterEntry};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::Heartbeat,
};

use super::{server::entry_of, ticks::Ticks};

/// A refused server tries again every second.
const SILENCE_LIMIT: Duration = Duration::from_secs(4);
/// Further ones are refused too, but not listed.
const MAX_COPIES: usize = 64;

/// What a server says about its directories, so that a refusal can name the right remedy.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct DirectoryFacts {
    pub(crate) is_beside_master: bool,
    /// If there are any, only their files are older, and not the whole directory.
    pub(crate) outdated_volumes: Vec<VolumeId>,
    /// Those of which a member has every record.
    pub(crate) redundant_volumes: BTreeSet<VolumeId>,
    pub(crate) set_aside: BTreeSet<VolumeId>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct RefusedCopy {
    pub server: ServerId,
    /// What the roster would have if it were accepted.
    pub entry: RosterEntry,
    pub(crate) claim: Claim,
    /// The paths of its data directories.
    pub dirs: Vec<String>,
    pub(crate) facts: DirectoryFacts,
    /// Those of which it has files, unless they are known to be empty. A refused server sends only full reports.
    pub volumes: BTreeSet<VolumeId>,
    last_seen: BootTime,
}

/// Two running directories of one server. Each may have files that the other would deny, so neither is served.
pub(crate) struct Fork<'a> {
    /// The one with the roster's token.
    pub(crate) recorded: &'a RefusedCopy,
    pub(crate) other: &'a RefusedCopy,
}

/// By address.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RefusedCopies(BTreeMap<String, RefusedCopy>);

impl RefusedCopy {
    pub fn of(heartbeat: &Heartbeat, claim: &Claim, facts: DirectoryFacts, now: BootTime) -> Self {
        let written =
            heartbeat.volumes.iter().filter(|it| heartbeat.since == 0 && !it.was_never_written());
        let mut volumes = facts.set_aside.clone();
        volumes.extend(written.map(|report| report.id));
        volumes.extend(heartbeat.foreign.iter().map(|file| file.id));
        volumes.extend(heartbeat.unserved.iter().map(|file| file.id));
        Self {
            volumes,
            server: heartbeat.server,
            entry: entry_of(heartbeat, claim),
            claim: claim.clone(),
            dirs: heartbeat.dirs.iter().map(|dir| dir.dir.clone()).collect(),
            facts,
            last_seen: now,
        }
    }
}

impl RefusedCopies {
    pub(crate) fn note(&mut self, copy: RefusedCopy) {
        if self.0.len() < MAX_COPIES || self.0.contains_key(&copy.entry.url) {
            self.0.insert(copy.entry.url.clone(), copy);
        }
    }

    /// The server at this address was accepted.
    pub(super) fn clear(&mut self, url: &str) {
        self.0.remove(url);
    }

    pub(super) fn expire(&mut self, ticks: Ticks) {
        self.0.retain(|_, copy| !ticks.is_silent(copy.last_seen, SILENCE_LIMIT));
    }

    /// Another copy of the same directory that has more of its history.
    pub(crate) fn newer_than(&self, copy: &RefusedCopy) -> Option<&RefusedCopy> {
        // Outdated volumes hide the generation.
        let generation =
            Some(copy.claim.generation).filter(|_| copy.facts.outdated_volumes.is_empty())?;
        self.iter().find(|other| other.server == copy.server && other.claim.generation > generation)
    }

    /// `copy` and another directory of its server, if they have diverged.
    pub(crate) fn fork<'a>(
        &'a self,
        copy: &'a RefusedCopy,
        known: &RosterEntry,
    ) -> Option<Fork<'a>> {
        let is_rival =
            |other: &&RefusedCopy| other.server == copy.server && other.entry.url != copy.entry.url;
        let pairs = self.iter().filter(is_rival).flat_map(|other| [(copy, other), (other, copy)]);
        let mut forks = pairs.map(|(recorded, other)| Fork { recorded, other });
        forks.find(|fork| known.has_diverged(&fork.recorded.claim, &fork.other.claim))
    }

    pub fn iter(&self) -> impl Iterator<Item = &RefusedCopy> {
        self.0.values()
    }
}
