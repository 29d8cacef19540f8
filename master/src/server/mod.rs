//! A running master: opens the ports and Raft, assembles the layers below and starts their loops.

mod assembly;
mod error;
mod gauges;
mod graphs;
mod master;
mod several_disks;
#[cfg(test)]
mod tests;

pub use error::MasterStartError;
pub use master::Master;
