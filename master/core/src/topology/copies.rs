//! The servers that are refused because they run on a copy of another server's directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_master_raft::{
    cluster_state::roster::{RosterEntry, TokenClaim},
    finding::named,
};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::Heartbeat,
};

use super::{server::entry_of, ticks::Ticks};

/// How long a refused server stays listed after its last heartbeat. It retries every second.
const SILENCE_LIMIT: Duration = Duration::from_secs(4);
/// The maximum number of refused servers that are listed. Further ones are refused too.
const MAX_COPIES: usize = 64;

/// What a server reports about its data directories, so that a refusal can name the right remedy.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct DirectoryFacts {
    pub(crate) is_beside_master: bool,
    /// The volumes whose files are older than those that the server last had. If there are any, the
    /// rest of the directory is not outdated.
    pub(crate) outdated_volumes: Vec<VolumeId>,
    /// The volumes whose records are all on a member too.
    pub(crate) redundant_volumes: BTreeSet<VolumeId>,
    pub(crate) set_aside: BTreeSet<VolumeId>,
}

#[derive(Clone, PartialEq, Debug)]
pub struct RefusedCopy {
    pub server: ServerId,
    /// The roster entry that the server would get if it were accepted.
    pub entry: RosterEntry,
    pub(crate) claim: TokenClaim,
    /// The paths of the refused server's data directories.
    pub dirs: Vec<String>,
    pub(crate) facts: DirectoryFacts,
    /// The volumes of which the refused server has files, except those known to be empty. A refused
    /// server sends only full reports.
    pub volumes: BTreeSet<VolumeId>,
    last_seen: BootTime,
}

/// The volume servers that are refused for running on a copy of a directory, by address.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RefusedCopies(BTreeMap<String, RefusedCopy>);

impl RefusedCopy {
    /// The command that puts this copy in service.
    pub(crate) fn accept_command(&self) -> ShellCommand {
        ShellCommand::new("dulse cluster accept-copy").arg(&self.entry.url)
    }

    /// The refusal message for a copy that is older than the directory in the roster.
    pub(crate) fn outdated_message(&self, known: &RosterEntry) -> String {
        let url = &self.entry.url;
        let original = &known.url;
        format!(
            "the data directory of {url} is a copy or a part of the one that last ran at {original}. Stop \
             this server, and use the original. If that is lost, run `{}`. For a disk that was \
             moved, see `dulse status`",
            self.accept_command()
        )
    }

    /// The refusal message for a server in which only some volumes are outdated copies. `None` if it
    /// reports no such volume.
    pub(crate) fn older_files_message(&self) -> Option<String> {
        let url = &self.entry.url;
        let volumes = &self.facts.outdated_volumes;
        (!volumes.is_empty()).then(|| {
            format!(
                "volume server {url} is refused, because its files of {} are older than those that it had: \
                 stop it and put the newer ones back, or run `{}` if they are \
                 permanently lost",
                named(volumes.clone()),
                self.accept_command()
            )
        })
    }

    pub fn of(
        heartbeat: &Heartbeat,
        claim: &TokenClaim,
        facts: DirectoryFacts,
        now: BootTime,
    ) -> Self {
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

    /// Removes the entry for `url`, because the server at that address was accepted.
    pub(super) fn clear(&mut self, url: &str) {
        self.0.remove(url);
    }

    pub(super) fn expire(&mut self, ticks: Ticks) {
        self.0.retain(|_, copy| !ticks.is_silent(copy.last_seen, SILENCE_LIMIT));
    }

    /// Finds another copy of the same directory that has more of its history than `copy`.
    pub(crate) fn newer_than(&self, copy: &RefusedCopy) -> Option<&RefusedCopy> {
        // A copy with outdated volumes does not report its true roster generation.
        if !copy.facts.outdated_volumes.is_empty() {
            return None;
        }
        let generation = copy.claim.generation;
        self.iter().find(|other| other.server == copy.server && other.claim.generation > generation)
    }

    pub fn iter(&self) -> impl Iterator<Item = &RefusedCopy> {
        self.0.values()
    }
}
