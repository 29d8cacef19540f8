//! A server's role for the volume that a request names, for a process that chooses among several
//! servers.

use dulse_shared::id::VolumeId;

use super::{
    needle_path::{self, NeedlePath},
    state::PublicPort,
};
use crate::engine::marks::stale_in;

/// What a server has of a volume, the most useful first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Holding {
    /// A replica whose writes no other server orders.
    Primary,
    /// A replica that forwards writes.
    Replica,
    /// Nothing.
    None,
}

impl PublicPort {
    /// The volume in the path of a request for a needle.
    pub fn volume_in(path: &str) -> Option<VolumeId> {
        let path = needle_path::decode(path).ok()?;
        Some(NeedlePath::parse(&path).ok()?.fid.volume)
    }

    /// What this server has of a volume.
    pub fn holding(&self, id: VolumeId) -> Holding {
        let store = &self.settings.store;
        match store.volume(id).filter(|volume| stale_in(volume).is_none()) {
            Some(volume) if store.neighbours().primary(&volume).is_none() => Holding::Primary,
            Some(_) => Holding::Replica,
            None => Holding::None,
        }
    }
}
