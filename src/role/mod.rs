//! The roles a process can have, each from its flags to its ready line.

mod coding_args;
mod disks;
mod fid_api;
mod lifetime;
mod listening;
mod master;
mod mounts;
mod raft_args;
mod ready;
mod server;
mod volume;

pub(crate) use coding_args::CodingArgs;
pub(crate) use fid_api::FidApiArgs;
pub(crate) use lifetime::{Running, Signals, run};
pub(crate) use listening::{from_args, url};
pub(crate) use master::run_master;
pub(crate) use raft_args::RaftArgs;
pub(crate) use ready::ReadyText;
pub(crate) use server::run_server;
pub(crate) use volume::run_volume;
