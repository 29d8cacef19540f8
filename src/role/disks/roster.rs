//! `disks.json`: the disks of a server, and which of them hold its masters. Pure.
//!
//! Every disk has a copy, and the highest generation counts. It tells a missing mount from a new directory,
//! and a master's current directory from one that it has left.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::ServerId;
use serde::{Deserialize, Serialize};

pub(super) const ROSTER_FILE: &str = "disks.json";
const VERSION: u32 = 1;

/// A disk is known by the id of its volume server, wherever it is mounted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Roster {
    version: u32,
    pub(super) generation: u64,
    /// The disk that was last seen at each directory.
    disks: BTreeMap<String, ServerId>,
    /// The disk of each master, in the order of their ports.
    masters: Vec<ServerId>,
    /// Disks whose place another one took, until the cluster has forgotten them and refilled that one.
    replaced: BTreeSet<ServerId>,
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

impl Roster {
    pub(super) fn new(masters: Vec<ServerId>) -> Self {
        let (disks, replaced) = Default::default();
        Self { version: VERSION, generation: 0, disks, masters, replaced }
    }

    /// `None` for a damaged file, which another disk's copy replaces.
    pub(super) fn decode(bytes: &[u8]) -> Result<Option<Self>, String> {
        match serde_json::from_slice(bytes) {
            Ok(Header { version }) if version > VERSION => Err(format!(
                "{ROSTER_FILE} has format {version}, but this version supports only format \
                 {VERSION}: install a newer dulse"
            )),
            _ => Ok(serde_json::from_slice(bytes).ok()),
        }
    }

    pub(super) fn knows(&self, dir: &str) -> bool {
        self.disks.contains_key(dir)
    }

    pub(super) fn masters(&self) -> &[ServerId] {
        &self.masters
    }

    pub(super) fn replaced(&self) -> &BTreeSet<ServerId> {
        &self.replaced
    }

    /// Records which disk is at a directory. One that was there before, and is at no other, was replaced.
    pub(super) fn note_disk(&mut self, dir: &str, disk: ServerId) {
        let before = self.disks.insert(dir.to_owned(), disk);
        if before != Some(disk) {
            self.replaced.extend(before);
            self.replaced.retain(|id| !self.disks.values().any(|present| present == id));
            self.generation += 1;
        }
    }

    /// Drops the directories that the server is no longer started with.
    pub(super) fn keep_only(&mut self, dirs: &[String]) {
        let before = self.disks.len();
        self.disks.retain(|dir, _| dirs.contains(dir));
        self.generation += u64::from(self.disks.len() != before);
    }

    pub(super) fn move_master(&mut self, master: usize, disk: ServerId) {
        self.masters[master] = disk;
        self.generation += 1;
    }

    pub(super) fn finish_replacements(&mut self, done: &BTreeSet<ServerId>) {
        self.replaced.retain(|id| !done.contains(id));
        self.generation += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster() -> Roster {
        let mut roster = Roster::new(vec![1.into()]);
        roster.note_disk("/a", 1.into());
        roster.note_disk("/b", 2.into());
        roster
    }

    #[test]
    fn disks_that_swap_their_mount_points_are_not_replaced() {
        let mut roster = roster();
        roster.note_disk("/a", 2.into());
        roster.note_disk("/b", 1.into());
        assert!(roster.replaced().is_empty());
        roster.note_disk("/b", 3.into());
        assert_eq!(*roster.replaced(), [1.into()].into());
    }

    #[test]
    fn format_1_is_read_and_a_newer_one_refused() {
        let stored = include_str!("../../../tests/fixtures/disks-format-1.json");
        let mut expected = roster();
        expected.note_disk("/b", 3.into());
        assert_eq!(Roster::decode(stored.as_bytes()), Ok(Some(expected.clone())));
        assert_eq!(serde_json::to_string_pretty(&expected).unwrap(), stored.trim_end());
        assert!(Roster::decode(br#"{"version":2}"#).unwrap_err().contains("newer dulse"));
        assert_eq!(Roster::decode(b"{"), Ok(None));
    }
}
