//! A server's role for the volume that a request names, for a process that chooses among several
//! servers.

use dulse_shared::id::VolumeId;

use super::{
    needle_path::{self, NeedlePath},
    state::PublicPort,
};
use crate::engine::marks::stale_in;

/// A server's role for a volume. The variants are ordered from the most to the least useful for
/// serving a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Holding {
    /// The server has a current replica, and orders the volume's writes itself.
    Primary,
    /// The server has a current replica, and forwards writes to the primary.
    Replica,
    /// The server has no current replica.
    None,
}

/// The number of waiting reads by which another disk must be less busy, to be worth a miss in the page
/// cache.
const BACKLOG_STEP: usize = 4;

/// How unsuited a replica's disk is for another read. The lowest is preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ReadLoad {
    has_read_errors: bool,
    backlog: usize,
}

impl PublicPort {
    pub fn read_load(&self, id: VolumeId) -> ReadLoad {
        let Some(volume) = self.settings.store.volume(id) else { return ReadLoad::default() };
        let dir = volume.dir();
        ReadLoad {
            has_read_errors: dir.bad_sectors.has_any(),
            backlog: dir.reads.pending() / BACKLOG_STEP,
        }
    }

    /// Parses the volume id from the path of a needle request. `None` if the path names no needle.
    pub fn volume_in(path: &str) -> Option<VolumeId> {
        let path = needle_path::decode(path).ok()?;
        Some(NeedlePath::parse(&path).ok()?.fid.volume)
    }

    /// This server's role for a volume. A stale replica counts as none.
    pub fn holding(&self, id: VolumeId) -> Holding {
        let store = &self.settings.store;
        match store.volume(id).filter(|volume| stale_in(volume).is_none()) {
            Some(volume) if store.neighbours().primary(&volume).is_none() => Holding::Primary,
            Some(_) => Holding::Replica,
            None => Holding::None,
        }
    }
}
