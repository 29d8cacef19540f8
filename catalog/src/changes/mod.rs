//! The log of changed keys, with which a copy of the catalog is updated at a cost proportional to
//! the changes.
//!
//! Back ends write it with [`log`] and export it with [`Walk`]. Copies follow it with a [`Reader`],
//! or with a [`CopyUpdate`], which avoids long snapshots. `README.md` has the format and the protocol.

mod copy_update;
pub mod log;
mod memory;
mod paged_read;
mod reader;
#[cfg(test)]
mod simulation;
mod slots;
mod trim;
mod walk;

pub use copy_update::CopyUpdate;
pub use memory::LoggedCatalog;
pub use reader::{Change, Cut, Position, Reader, Snapshot};
pub use slots::drop_all_slots;
pub use trim::{Trimmer, trim};
pub use walk::{Step, Walk};
