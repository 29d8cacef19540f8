//! A running master: opens the ports and Raft, assembles the layers below and starts their loops.

mod damaged;
mod error;
mod master;
mod several_disks;
#[cfg(test)]
mod tests;

pub use error::MasterStartError;
pub use master::{BoundMaster, Master};
