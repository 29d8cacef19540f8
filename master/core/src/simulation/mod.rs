//! Seeded random histories of a cluster, which check the masters' decisions against invariants.
//!
//! The pure layers run unchanged: cluster state, topology, placement, layouts and plans. The volume
//! servers, their network to two masters, and time are simulated. Consensus, clients and disks are
//! not. A failing seed is printed, and replays exactly.

mod filling;
mod flaw;
mod invariants;
mod life_cycle;
mod plans;
mod runs;
mod steps;
mod volume_server;
mod world;
