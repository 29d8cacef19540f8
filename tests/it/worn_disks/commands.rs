//! Runs the operator's commands on a volume, and requires each to end.
//!
//! A command may fail while a replica is repaired or a server starts, so it is repeated.

use std::{collections::BTreeSet, path::Path};

use super::{
    cluster::{Cluster, Progress},
    records::COOKIE,
    volume::{Stopped, Volume},
};

/// How a command has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Done,
    /// The command has failed because some live records have no intact copy.
    Refused,
}

impl Volume {
    /// Repeats `dulse WORDS` until `judge` accepts its end.
    pub(super) fn repeat<T>(
        &self,
        cluster: &Cluster,
        words: &str,
        mut judge: impl FnMut(&Progress) -> Option<T>,
    ) -> Result<T, Stopped> {
        let mut running = None;
        let mut last_text = String::new();
        self.wait(cluster, &format!("`dulse {words}` ends as it should"), || {
            let progress = running.get_or_insert_with(|| cluster.spawn(words)).progress();
            if progress.is_success.is_none() {
                return Err(format!("{last_text}\nstill running: {}", progress.text()));
            }
            running = None;
            last_text = progress.text();
            judge(&progress).ok_or_else(|| progress.text())
        })
    }

    /// Repeats `dulse WORDS` until it succeeds. Returns all that it printed then.
    pub(super) fn complete(&self, cluster: &Cluster, words: &str) -> Result<String, Stopped> {
        self.repeat(cluster, words, |end| (end.is_success == Some(true)).then(|| end.text()))
    }

    /// Runs `dulse WORDS` once, which must fail. Returns all that it printed.
    pub(super) fn fail(&self, cluster: &Cluster, words: &str) -> String {
        let (is_success, text) =
            self.repeat(cluster, words, |end| Some((end.is_success, end.text()))).unwrap();
        assert_eq!(is_success, Some(false), "{}: {text}", self.label);
        text
    }

    /// Repeats `dulse WORDS` until it succeeds, or names only needles that have no intact copy.
    pub(super) fn complete_or_refuse(
        &self,
        cluster: &Cluster,
        words: &str,
    ) -> Result<Outcome, Stopped> {
        self.repeat(cluster, words, |end| {
            if end.is_success == Some(true) {
                return Some(Outcome::Done);
            }
            let keys = named_keys(&end.text());
            let is_justified = !keys.is_empty() && keys.iter().all(|key| self.is_lost(*key));
            is_justified.then_some(Outcome::Refused)
        })
    }

    /// Repeats a drain until it releases its server, or names files that have no intact copy. Returns
    /// all that it printed then.
    pub(super) fn drain(&self, cluster: &Cluster, server: usize) -> Result<String, Stopped> {
        self.repeat(cluster, &drain_words(cluster, server), |end| {
            (end.is_success == Some(true) || self.names_unrepaired_files(end)).then(|| end.text())
        })
    }

    /// Whether a drain or a move has failed because files are lost.
    fn names_unrepaired_files(&self, end: &Progress) -> bool {
        self.has_losses() && end.is_success == Some(false) && end.stderr.contains("????????")
    }

    /// Repeats a command that sets the replication, and waits until the volume has that many members. A
    /// volume with lost files may refuse.
    pub(super) fn set_replicas(
        &self,
        cluster: &Cluster,
        words: &str,
        replicas: usize,
    ) -> Result<Outcome, Stopped> {
        let outcome = self.repeat(cluster, words, |end| match end.is_success {
            Some(true) => Some(Outcome::Done),
            _ => self.has_losses().then_some(Outcome::Refused),
        })?;
        self.wait(cluster, &format!("the volume has {replicas} members"), || {
            let members = self.members(cluster);
            let is_set = members.len() == replicas || outcome == Outcome::Refused;
            is_set.then_some(outcome).ok_or_else(|| format!("{members:?}"))
        })
    }

    /// Repeats a move until it ends, or says that an earlier one's source is kept for lost files.
    pub(super) fn move_or_refuse(
        &self,
        cluster: &Cluster,
        from: usize,
        to: usize,
    ) -> Result<Outcome, Stopped> {
        self.repeat(cluster, &self.move_words(cluster, from, to), |end| {
            // The target of an interrupted move keeps its replica too, while files are lost.
            let is_kept = end.stderr.contains("keeps its replica from an earlier move")
                || (end.stderr.contains("still has an old replica")
                    && !self.dat(cluster, to).bytes.is_empty());
            if self.has_losses() && is_kept {
                return Some(Outcome::Refused);
            }
            // A repair overtakes the move if a member's restart takes longer than the repair delay.
            let members = self.members(cluster);
            let is_overtaken =
                !members.contains(&from) || end.stderr.contains("already has a replica");
            let has_ended = end.is_success == Some(true) || self.names_unrepaired_files(end);
            (has_ended || is_overtaken).then_some(Outcome::Done)
        })
    }

    /// Scrubs the volume, whatever that finds. Returns the report.
    pub(super) fn scrub(&self, cluster: &Cluster) -> Result<String, Stopped> {
        self.repeat(cluster, &self.scrub_words(), |end| {
            self.scrubs_in(cluster, &end.stdout).map(|_| end.text())
        })
    }

    pub(super) fn scrub_words(&self) -> String {
        format!("volume scrub --json --volume {}", self.id)
    }

    pub(super) fn vacuum_words(&self) -> String {
        format!("volume vacuum --volume {} --garbage-threshold 0", self.id)
    }

    pub(super) fn encode_words(&self) -> String {
        format!("volume encode {} --code 2+1", self.id)
    }

    pub(super) fn move_words(&self, cluster: &Cluster, from: usize, to: usize) -> String {
        let from = cluster.address(from);
        format!("volume move {} --from {from} --to {}", self.id, cluster.address(to))
    }
}

pub(super) fn drain_words(cluster: &Cluster, server: usize) -> String {
    format!("cluster drain {}", cluster.address(server))
}

pub(super) fn backup_words(dir: &Path) -> String {
    format!("backup create {}", dir.display())
}

/// The keys that a message names, as `needle KEY` or by their fids.
fn named_keys(text: &str) -> BTreeSet<u64> {
    let words: Vec<&str> = text.split(|it: char| !it.is_ascii_alphanumeric()).collect();
    let cookie = format!("{COOKIE:08x}");
    let keys = words.windows(2).filter_map(|pair| {
        if pair[0] == "needle" { Some(pair[1]) } else { pair[1].strip_suffix(&cookie) }
    });
    keys.filter_map(|key| u64::from_str_radix(key, 16).ok()).collect()
}
