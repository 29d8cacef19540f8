//! Between the servers of a volume: what its members tell each other, and what the leading master tells
//! them.
//!
//! What the members say is decided by [`crate::replica`]. It goes in order, over one connection for each
//! volume and direction; when that breaks, something is lost and the masters begin another epoch.

mod exhausted;
mod frame;
mod receive;
mod repair;
mod restore;
mod send;
mod transfer;

pub use self::send::Replicator;
pub(crate) use self::{exhausted::warn_primaries, receive::routes};
