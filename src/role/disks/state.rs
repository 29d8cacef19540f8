//! What the process knows of its disks, and on which of them each master runs. Pure.
//!
//! A master whose disk is gone starts empty on a spare one, and rejoins like any master that lost its
//! directory. The roster follows only once it has a vote, so a disk that returns before then still counts.

use dulse_shared::id::{ClusterId, ServerId};

use super::roster::Roster;

/// A working disk at a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Mount {
    pub(super) server: ServerId,
    pub(super) device: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Condition {
    #[default]
    Unexamined,
    Working(Mount),
    Failed(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct DiskState {
    pub(super) condition: Condition,
    /// Why its volume server ended, until the next one runs.
    pub(super) volume_failure: Option<String>,
    pub(super) master_failure: Option<String>,
    pub(super) has_volume_server: bool,
    /// The master that runs on it, or is about to.
    master: Option<usize>,
}

/// Where a role runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Seat {
    pub(super) disk: usize,
    pub(super) mount: Mount,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) roster: Roster,
    /// Once a disk has joined one.
    pub(super) cluster: Option<ClusterId>,
    /// In the order of `--dir`.
    pub(super) disks: Vec<DiskState>,
}

impl State {
    pub(super) fn new(roster: Roster, cluster: Option<ClusterId>, disks: usize) -> Self {
        Self { roster, cluster, disks: vec![DiskState::default(); disks] }
    }

    /// `None` unless the disk works.
    pub(super) fn seat(&self, disk: usize) -> Option<Seat> {
        match self.disks[disk].condition {
            Condition::Working(mount) => Some(Seat { disk, mount }),
            Condition::Unexamined | Condition::Failed(_) => None,
        }
    }

    pub(super) fn seats(&self) -> impl Iterator<Item = Seat> {
        (0..self.disks.len()).filter_map(|disk| self.seat(disk))
    }

    pub(super) fn is_examined(&self) -> bool {
        self.disks.iter().all(|disk| disk.condition != Condition::Unexamined)
    }

    /// The disk that has a master's state, if it works.
    pub(super) fn home_of(&self, master: usize) -> Option<Seat> {
        self.seats().find(|seat| seat.mount.server == self.roster.masters()[master])
    }

    /// Whether a role may still write to the disk's directory.
    pub(super) fn is_in_use(&self, disk: usize) -> bool {
        let disk = &self.disks[disk];
        matches!(disk.condition, Condition::Working(_))
            || disk.has_volume_server
            || disk.master.is_some()
    }

    /// Reserves a disk for its volume server, which has ended if there was one.
    pub(super) fn seat_volume_server(&mut self, disk: usize) -> Option<Seat> {
        let seat = self.seat(disk);
        self.disks[disk].has_volume_server = seat.is_some();
        seat
    }

    /// Reserves a disk for a master: its own, or else one that no other master has.
    pub(super) fn seat_master(&mut self, master: usize) -> Option<Seat> {
        for disk in self.disks.iter_mut().filter(|disk| disk.master == Some(master)) {
            disk.master = None;
        }
        let is_free = |seat: &Seat| self.disks[seat.disk].master.is_none();
        let is_spare =
            |seat: &Seat| self.is_examined() && !self.roster.masters().contains(&seat.mount.server);
        let seat = match self.home_of(master) {
            Some(home) => Some(home).filter(is_free),
            None => self.seats().filter(is_free).find(is_spare),
        }?;
        self.disks[seat.disk].master = Some(master);
        Some(seat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn working(server: u128) -> Condition {
        Condition::Working(Mount { server: server.into(), device: 0 })
    }

    #[test]
    fn a_master_takes_a_spare_disk_only_while_its_own_is_known_to_be_gone() {
        let mut state = State::new(Roster::new([1, 2, 3].map(Into::into).into()), None, 4);
        let seated = |state: &mut State, master| state.seat_master(master).map(|seat| seat.disk);
        (state.disks[2].condition, state.disks[3].condition) = (working(3), working(4));
        assert_eq!(seated(&mut state, 0), None, "its disk may work");
        state.disks[0].condition = Condition::Failed(String::new());
        state.disks[1].condition = Condition::Failed(String::new());
        assert_eq!([0, 1, 2].map(|master| seated(&mut state, master)), [Some(3), None, Some(2)]);
        state.disks[1].condition = working(1);
        assert_eq!([0, 1].map(|master| seated(&mut state, master)), [Some(1), Some(3)]);
    }
}
