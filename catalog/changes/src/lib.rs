//! The log of changed keys, with which a copy of the catalog is updated at a cost proportional to
//! the changes.
//!
//! Back ends write it with [`log`] and export it with [`Walk`]. Copies follow it with a [`Reader`].
//! `README.md` has the format and the protocol.
//!
//! Internal: it has no stable API.

pub mod log;
mod memory;
mod reader;
#[cfg(test)]
mod simulation;
mod slots;
mod trim;
mod walk;

pub use memory::LoggedCatalog;
pub use reader::{Change, Cut, Position, Reader, Snapshot};
pub use slots::drop_all_slots;
pub use trim::trim;
pub use walk::{Step, Walk};
