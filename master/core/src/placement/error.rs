//! Why a volume cannot be placed.

use dulse_shared::{id::ReplicaPlacement, shell::ShellCommand};

use super::LocationFilter;

/// The start of a client's error when a layout cannot grow.
pub(crate) const NO_WRITABLE_VOLUMES: &str = "no writable volumes: ";

/// Why no volume can be placed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{}{}", self.prefix(), self.cause())]
pub enum PlacementError {
    NoServer,
    /// No server accepts volumes, and this one would if its access settings were the master's.
    OtherAccess(String),
    NoSuchDisk(String),
    /// Every server has run out of volume slots or is low on space.
    Full,
    /// Every server in the requested location has run out of volume slots or is low on space.
    FullThere(LocationFilter),
    /// Servers have capacity, but not in enough racks or data centers.
    TooClose(Shortage),
    /// Enough servers have capacity, but they share machines.
    TooFewMachines(Shortage),
}

/// A placement for which the servers with capacity are too few, or in the wrong places.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortage {
    pub(super) placement: ReplicaPlacement,
    /// Whether the cluster has other racks that the placement's last digit may use.
    pub(super) may_span_racks: bool,
    /// A placement with as many replicas that is possible, in more data centers.
    pub(super) alternative: Option<ReplicaPlacement>,
}

impl PlacementError {
    /// What a client's error says before the cause.
    pub(crate) fn prefix(&self) -> &'static str {
        match self {
            Self::NoServer | Self::OtherAccess(_) | Self::NoSuchDisk(_) => "",
            _ => NO_WRITABLE_VOLUMES,
        }
    }

    /// The cause and its remedy.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::NoServer => "no volume server is connected: start one with `dulse volume --dir \
                               DIR --master HOST:PORT`, using this master's address"
                .to_owned(),
            Self::OtherAccess(url) => format!(
                "volume server {url} gets no volumes, because its signing keys or --s3-only differ \
                 from the master's: restart it with the same settings"
            ),
            Self::NoSuchDisk(disk) => format!(
                "no volume server has a disk of type {disk:?}: start one with `{}`, or omit the \
                 `disk` parameter",
                ShellCommand::new("dulse volume").option("--dir", format!("DIR:{disk}"))
            ),
            Self::Full => "every volume server is full; add one or free disk space".to_owned(),
            Self::FullThere(location) => format!(
                "every volume server with {location} is full; add one there, free disk space, or \
                 request a different location"
            ),
            Self::TooClose(shortage) => format!(
                "replication {} needs {}, all with free capacity; add servers, or request {} \
                 (`dulse status` lists the servers)",
                shortage.placement,
                shortage.need(),
                shortage.way_out()
            ),
            Self::TooFewMachines(shortage) => format!(
                "replication {} needs {} machines in one rack{}, but too few are up and have free \
                 capacity; start the others or free disk space, or remove the servers of a lost \
                 machine with `dulse cluster forget`",
                shortage.placement,
                shortage.placement.same_rack() + 1,
                shortage.beyond_rack()
            ),
        }
    }
}

impl Shortage {
    fn need(self) -> String {
        let placement = self.placement;
        let mut need = format!("{} volume servers in one rack", placement.same_rack() + 1);
        need += self.beyond_rack();
        if placement.other_racks() > 0 {
            need += &format!(", one in each of {} other racks", placement.other_racks());
        }
        if placement.other_data_centers() > 0 {
            need +=
                &format!(", one in each of {} other data centers", placement.other_data_centers());
        }
        need
    }

    const fn beyond_rack(self) -> &'static str {
        if self.may_span_racks && self.placement.same_rack() > 0 {
            " (or, if that rack has fewer, in its data center)"
        } else {
            ""
        }
    }

    fn way_out(self) -> String {
        match self.alternative {
            Some(wider) => format!("replication={wider} for replicas in other data centers"),
            None => "replication=000 for a single replica".to_owned(),
        }
    }
}
