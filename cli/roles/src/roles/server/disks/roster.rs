//! The disk roster, `disks.json`, which lists a server's disks and says which of them hold its
//! masters. This file does no I/O.
//!
//! Every disk has a copy, and among the copies of one owner the highest roster generation wins. The
//! roster tells a missing mount from a new directory, and a master's current directory from one
//! that it has left.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use dulse_shared::id::ServerId;
use serde::{Deserialize, Serialize};

pub(super) const ROSTER_FILE: &str = "disks.json";
/// The roster format without an owner and mount points. It is written until the cluster's upgrade
/// is finalized.
const FIRST_VERSION: u32 = 1;
const VERSION: u32 = 2;

/// The list of a server's disks, and of those that hold its masters. A disk is identified by the id
/// of its volume server, wherever it is mounted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct DiskRoster {
    version: u32,
    /// A random id of the server that these disks belong to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<ServerId>,
    pub(super) generation: u64,
    /// The disk that was last seen at each directory.
    disks: BTreeMap<String, ServerId>,
    /// The disk of each master, in the order of their ports.
    masters: Vec<ServerId>,
    /// The disks that were replaced. Each stays here until the cluster has forgotten it and
    /// refilled its replacement.
    replaced: BTreeSet<ServerId>,
    /// Where the disk of each directory was last mounted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    mount_points: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

impl DiskRoster {
    pub(super) fn new(masters: Vec<ServerId>) -> Self {
        let (owner, disks, replaced, mount_points) = Default::default();
        let version = FIRST_VERSION;
        let mut roster =
            Self { version, owner, generation: 0, disks, masters, replaced, mount_points };
        roster.require_owner();
        roster
    }

    /// Records that the server has gained or lost its master.
    pub(super) fn set_masters(&mut self, masters: Vec<ServerId>) {
        self.masters = masters;
        self.generation += 1;
        self.require_owner();
    }

    /// Gives a roster without masters an owner, because nothing else would match its copies.
    fn require_owner(&mut self) {
        if self.masters.is_empty() {
            self.upgrade(ServerId::random());
        }
    }

    /// Upgrades the roster to the current format, with `owner` as the server's id. Does nothing if
    /// it already has an owner.
    pub(super) fn upgrade(&mut self, owner: ServerId) {
        if self.owner.is_none() {
            (self.version, self.owner) = (VERSION, Some(owner));
            self.generation += 1;
        }
    }

    /// Whether two rosters belong to the same server. Without owner ids, each must list a disk that
    /// holds one of the other's masters. Any shared disk is not enough, because a server also lists
    /// disks that it took over from another.
    pub(super) fn has_same_owner(&self, other: &Self) -> bool {
        let knows_master = |one: &Self, other: &Self| other.masters.iter().any(|id| one.lists(*id));
        match self.owner.zip(other.owner) {
            Some((own, others)) => own == others,
            None => knows_master(self, other) && knows_master(other, self),
        }
    }

    /// Replaces this roster with `stored` if that is a newer copy from the same owner, as on a disk
    /// that was absent at the start.
    pub(super) fn catch_up(&mut self, stored: &Self) {
        if stored.generation > self.generation
            && stored.masters.len() == self.masters.len()
            && stored.has_same_owner(self)
        {
            let owner = std::mem::replace(self, stored.clone()).owner;
            owner.into_iter().for_each(|owner| self.upgrade(owner));
        }
    }

    /// Parses a stored roster. `None` if the file is corrupt, in which case another disk's copy
    /// replaces it. Fails on a newer format.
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

    pub(super) fn disks(&self) -> impl Iterator<Item = ServerId> {
        self.disks.values().copied()
    }

    pub(super) fn lists(&self, disk: ServerId) -> bool {
        self.disks().any(|id| id == disk)
            || self.masters.contains(&disk)
            || self.replaced.contains(&disk)
    }

    pub(super) fn mount_point(&self, dir: &str) -> Option<&Path> {
        self.mount_points.get(dir).map(Path::new)
    }

    pub(super) fn masters(&self) -> &[ServerId] {
        &self.masters
    }

    pub(super) fn replaced(&self) -> &BTreeSet<ServerId> {
        &self.replaced
    }

    /// Records that `disk` is at `dir`. A different disk that was there before counts as replaced,
    /// unless it is now at another directory.
    pub(super) fn note_disk(&mut self, dir: &str, disk: ServerId) {
        let before = self.disks.insert(dir.to_owned(), disk);
        if before != Some(disk) {
            self.replaced.extend(before);
            self.replaced.retain(|id| !self.disks.values().any(|present| present == id));
            self.generation += 1;
        }
    }

    pub(super) fn note_mount_point(&mut self, dir: &str, mount_point: String) {
        if self.version > FIRST_VERSION && self.mount_points.get(dir) != Some(&mount_point) {
            self.mount_points.insert(dir.to_owned(), mount_point);
            self.generation += 1;
        }
    }

    /// Drops the directories that the server is no longer started with.
    pub(super) fn keep_only(&mut self, dirs: &[String]) {
        let before = self.disks.len();
        self.disks.retain(|dir, _| dirs.contains(dir));
        self.mount_points.retain(|dir, _| dirs.contains(dir));
        self.generation += u64::from(self.disks.len() != before);
    }

    pub(super) fn move_master(&mut self, master: usize, disk: ServerId) {
        self.masters[master] = disk;
        self.generation += 1;
    }

    /// Assigns each master whose disk has left the server to a disk that has none. Masters in
    /// `--master-dir` do not run on their disks, but return to them if the flag is dropped.
    pub(super) fn reassign_masters(&mut self) {
        for master in 0..self.masters.len() {
            let is_listed = self.disks().any(|disk| disk == self.masters[master]);
            let spare = self.disks().find(|disk| !self.masters.contains(disk));
            if let Some(spare) = spare.filter(|_| !is_listed) {
                self.move_master(master, spare);
            }
        }
    }

    pub(super) fn finish_replacements(&mut self, done: &BTreeSet<ServerId>) {
        self.replaced.retain(|id| !done.contains(id));
        self.generation += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster() -> DiskRoster {
        let mut roster = DiskRoster::new(vec![1.into()]);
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
    fn a_master_is_reassigned_only_once_its_disk_has_left() {
        let mut roster = roster();
        roster.reassign_masters();
        assert_eq!(roster.masters(), [1.into()]);
        roster.note_disk("/a", 3.into());
        roster.reassign_masters();
        assert_eq!(roster.masters(), [3.into()]);
    }

    #[test]
    fn only_a_newer_copy_of_the_same_owner_is_taken_over() {
        let mut own = roster();
        let mut newer = roster();
        own.upgrade(8.into());
        newer.note_disk("/c", 3.into());
        newer.note_disk("/d", 4.into());
        let mut foreign = newer.clone();
        foreign.upgrade(9.into());
        own.catch_up(&foreign);
        assert!(!own.knows("/c"));
        own.catch_up(&newer);
        assert!(own.knows("/c") && own.owner == Some(8.into()));
    }

    #[test]
    fn a_roster_without_a_master_has_an_owner_from_the_start() {
        let mut own = DiskRoster::new(Vec::new());
        own.note_disk("/a", 1.into());
        assert!(own.has_same_owner(&own) && !own.has_same_owner(&DiskRoster::new(Vec::new())));
        let stored = include_str!("../../../../../../tests/fixtures/disks-no-master.json");
        own.owner = Some(9.into());
        assert_eq!(serde_json::to_string_pretty(&own).unwrap(), stored.trim_end());
        assert_eq!(DiskRoster::decode(stored.as_bytes()), Ok(Some(own)));

        let mut former = roster();
        former.set_masters(Vec::new());
        assert!(former.has_same_owner(&former));
    }

    #[test]
    fn formats_1_and_2_are_read_and_written_and_a_newer_one_refused() {
        let assert_stored = |expected: &DiskRoster, stored: &str| {
            assert_eq!(DiskRoster::decode(stored.as_bytes()), Ok(Some(expected.clone())));
            assert_eq!(serde_json::to_string_pretty(expected).unwrap(), stored.trim_end());
        };
        let mut roster = roster();
        roster.note_disk("/b", 3.into());
        roster.note_mount_point("/a", "/a".to_owned());
        assert_stored(
            &roster,
            include_str!("../../../../../../tests/fixtures/disks-format-1.json"),
        );
        roster.upgrade(9.into());
        roster.note_mount_point("/a", "/a".to_owned());
        assert_stored(
            &roster,
            include_str!("../../../../../../tests/fixtures/disks-format-2.json"),
        );
        assert!(DiskRoster::decode(br#"{"version":3}"#).unwrap_err().contains("newer dulse"));
        assert_eq!(DiskRoster::decode(b"{"), Ok(None));
    }
}
