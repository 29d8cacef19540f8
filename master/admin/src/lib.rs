//! The master's operator interface: commands, recovery and admin pages. This crate is internal, and
//! has no stable API.
//!
//! The layers, top first. Each imports only those below it.
//!
//! - `http`: the pages, and the routes of the commands.
//! - `recovery`: continues a cluster after its masters have lost their quorum.
//! - `commands`: operator commands, such as drain, move and repair.

pub mod commands;
pub mod http;
pub mod recovery;
