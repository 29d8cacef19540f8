//! What the process knows about its disks, and on which disk each master runs. This file does no
//! I/O.
//!
//! A master whose disk is gone or drained starts empty on a spare disk, and rejoins like any master
//! that lost its directory. The roster records the move only once the master is a voter, so a disk
//! that returns before then is still its home.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::id::{ClusterId, ServerId};

use super::roster::DiskRoster;

/// The identity of the working disk at a directory: its volume server's id and its device number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Mount {
    pub(super) server: ServerId,
    pub(super) device: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum DiskCondition {
    #[default]
    Unexamined,
    Working(Mount),
    Failed(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct DiskState {
    pub(super) condition: DiskCondition,
    /// Whether the disk's volume server finds that it is slow or hangs.
    pub(super) is_stalled: bool,
    /// Why the disk's volume server failed. Cleared when it next starts.
    pub(super) volume_failure: Option<String>,
    pub(super) master_failure: Option<String>,
    /// Whether a role has failed on the disk since its monitor last tested it.
    pub(super) is_suspect: bool,
    pub(super) has_volume_server: bool,
    /// The disk of each master, according to the copy of the roster on this disk.
    pub(super) stored_masters: Vec<ServerId>,
    /// Whether a master that was leaving a drained disk failed on this disk.
    pub(super) has_refused_master: bool,
    /// The index of the master that runs on this disk, or is about to.
    master: Option<usize>,
}

/// A working disk, with its index in `--dir`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct MountedDisk {
    pub(super) disk: usize,
    pub(super) mount: Mount,
}

#[derive(Debug)]
pub(super) struct MachineState {
    pub(super) roster: DiskRoster,
    /// The cluster's id, known once any disk has joined a cluster.
    pub(super) cluster: Option<ClusterId>,
    /// The state of each disk, in the order of `--dir`.
    pub(super) disks: Vec<DiskState>,
    /// The cluster's volume servers that are drained, or being drained.
    pub(super) drained: BTreeSet<ServerId>,
    /// The index of the master that has the leader's permission to leave its drained disk.
    pub(super) departing: Option<usize>,
    /// Why a master cannot run in its `--master-dir`, by the master's index.
    pub(super) master_dir_failures: BTreeMap<usize, String>,
}

impl MachineState {
    pub(super) fn new(roster: DiskRoster, cluster: Option<ClusterId>, disks: usize) -> Self {
        let disks = vec![DiskState::default(); disks];
        Self {
            roster,
            cluster,
            disks,
            drained: BTreeSet::new(),
            departing: None,
            master_dir_failures: BTreeMap::new(),
        }
    }

    /// The disk with this index in `--dir`. `None` unless it is working.
    pub(super) fn mounted(&self, disk: usize) -> Option<MountedDisk> {
        match self.disks[disk].condition {
            DiskCondition::Working(mount) => Some(MountedDisk { disk, mount }),
            DiskCondition::Unexamined | DiskCondition::Failed(_) => None,
        }
    }

    pub(super) fn mounted_disks(&self) -> impl Iterator<Item = MountedDisk> {
        (0..self.disks.len()).filter_map(|disk| self.mounted(disk))
    }

    pub(super) fn is_examined(&self) -> bool {
        self.disks.iter().all(|disk| disk.condition != DiskCondition::Unexamined)
    }

    /// The disk on which the roster places a master. None unless that disk is working.
    pub(super) fn home_of(&self, master: usize) -> Option<MountedDisk> {
        self.mounted_disks().find(|mounted| mounted.mount.server == self.roster.masters()[master])
    }

    /// Whether a role may still write to the disk's directory.
    pub(super) fn is_in_use(&self, disk: usize) -> bool {
        let disk = &self.disks[disk];
        matches!(disk.condition, DiskCondition::Working(_))
            || disk.has_volume_server
            || disk.master.is_some()
    }

    /// Marks a disk as used by its volume server, and returns it. If the disk is not working,
    /// releases it and returns None. Any previous volume server must have stopped.
    pub(super) fn reserve_for_volume_server(&mut self, disk: usize) -> Option<MountedDisk> {
        let mounted = self.mounted(disk);
        self.disks[disk].has_volume_server = mounted.is_some();
        mounted
    }

    /// Reserves a disk for a master: its own disk, or a spare one if its own is gone or it is
    /// leaving it. None if no disk is available.
    pub(super) fn reserve_for_master(&mut self, master: usize) -> Option<MountedDisk> {
        for disk in self.disks.iter_mut().filter(|disk| disk.master == Some(master)) {
            disk.master = None;
        }
        let target = self.target().filter(|_| self.departing == Some(master));
        if target.is_none() {
            self.end_departure(master);
        }
        let mounted = target.or_else(|| match self.home_of(master) {
            Some(home) => Some(home).filter(|home| self.disks[home.disk].master.is_none()),
            None => self.target().or_else(|| self.spares().next()),
        })?;
        self.disks[mounted.disk].master = Some(master);
        Some(mounted)
    }

    pub(super) fn end_departure(&mut self, master: usize) {
        self.departing.take_if(|departing| *departing == master);
    }

    /// The working disks that no master uses or is assigned to.
    fn spares(&self) -> impl Iterator<Item = MountedDisk> {
        self.mounted_disks().filter(|mounted| {
            self.is_examined()
                && self.disks[mounted.disk].master.is_none()
                && !self.roster.masters().contains(&mounted.mount.server)
        })
    }

    /// A spare disk on which a master can stay: one that is not drained or stalled, and on which no
    /// moving master has failed.
    fn target(&self) -> Option<MountedDisk> {
        self.spares().find(|mounted| {
            let disk = &self.disks[mounted.disk];
            !(self.drained.contains(&mounted.mount.server)
                || disk.has_refused_master
                || disk.is_stalled)
        })
    }

    /// The index of a master whose disk is drained. None if there is no such master, or no spare
    /// disk for it.
    pub(super) fn master_to_move(&self) -> Option<usize> {
        let is_drained = |mounted: MountedDisk| self.drained.contains(&mounted.mount.server);
        self.target()?;
        (0..self.roster.masters().len())
            .find(|master| self.home_of(*master).is_some_and(is_drained))
    }

    /// The index of the master that runs on `disk`, or that a restart would look for there.
    pub(super) fn master_needing(&self, disk: ServerId) -> Option<usize> {
        let masters = self.roster.masters();
        let is_recorded = |master: &usize| {
            let stored = |home: MountedDisk| self.disks[home.disk].stored_masters.get(*master);
            masters[*master] == disk || self.home_of(*master).and_then(stored) == Some(&disk)
        };
        let mounted = self.mounted_disks().find(|mounted| mounted.mount.server == disk);
        (0..masters.len()).find(is_recorded).or_else(|| self.disks[mounted?.disk].master)
    }

    /// Whether a master that needs `disk` already runs on another disk, or has a spare disk to move
    /// to.
    pub(super) fn can_leave(&self, master: usize, disk: ServerId) -> bool {
        let has_other = |mounted: MountedDisk| {
            mounted.mount.server != disk && self.disks[mounted.disk].master == Some(master)
        };
        self.target().is_some() || self.mounted_disks().any(has_other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn working(server: u128) -> DiskCondition {
        DiskCondition::Working(Mount { server: server.into(), device: 0 })
    }

    #[test]
    fn a_master_takes_a_spare_disk_only_while_its_own_is_known_to_be_gone() {
        let mut state =
            MachineState::new(DiskRoster::new([1, 2, 3].map(Into::into).into()), None, 4);
        let reserved = |state: &mut MachineState, master| {
            state.reserve_for_master(master).map(|mounted| mounted.disk)
        };
        (state.disks[2].condition, state.disks[3].condition) = (working(3), working(4));
        assert_eq!(reserved(&mut state, 0), None, "its disk may work");
        state.disks[0].condition = DiskCondition::Failed(String::new());
        state.disks[1].condition = DiskCondition::Failed(String::new());
        assert_eq!([0, 1, 2].map(|master| reserved(&mut state, master)), [Some(3), None, Some(2)]);
        state.disks[1].condition = working(1);
        assert_eq!([0, 1].map(|master| reserved(&mut state, master)), [Some(1), Some(3)]);
    }

    #[test]
    fn a_drained_disk_is_needed_until_the_new_one_has_stored_the_move() {
        let mut state = MachineState::new(DiskRoster::new(vec![1.into()]), None, 3);
        for (disk, server) in state.disks.iter_mut().zip(1..) {
            (disk.condition, disk.stored_masters) = (working(server), vec![1.into()]);
        }
        state.drained = [1, 2].map(Into::into).into();
        let reserved =
            |state: &mut MachineState| state.reserve_for_master(0).map(|mounted| mounted.disk);
        assert_eq!((reserved(&mut state), state.master_to_move()), (Some(0), Some(0)));
        state.departing = Some(0);
        assert_eq!(reserved(&mut state), Some(2), "the other spare disk is drained too");
        assert!(state.can_leave(0, 1.into()));
        state.roster.move_master(0, 3.into());
        assert_eq!(state.master_needing(1.into()), Some(0));
        state.disks[2].stored_masters = vec![3.into()];
        assert_eq!(state.master_needing(1.into()), None);
        assert!(!state.can_leave(0, 3.into()));
    }

    #[test]
    fn a_master_returns_to_its_drained_disk_if_no_other_takes_it() {
        let mut state = MachineState::new(DiskRoster::new(vec![1.into()]), None, 2);
        (state.disks[0].condition, state.disks[1].condition) = (working(1), working(2));
        (state.drained, state.departing) = ([1.into()].into(), Some(0));
        state.disks[1].has_refused_master = true;
        assert_eq!(state.reserve_for_master(0).map(|mounted| mounted.disk), Some(0));
        assert_eq!((state.departing, state.master_to_move()), (None, None));
    }
}
