//! Erasure coding on a master. Every master polls the volume servers, and the leader acts on what they report.
//! The safety decisions are in [`crate::plan::coding`].
//!
//! - `poll`, `board`: what is known. `status`, `metrics`: what is shown.
//! - `sites`: codes and places for shards. `begin`: the first step of an encoding or decoding.
//! - `schedule`, `repair`, `balance`: what is due. `operator`: what is asked for.
//! - `coordinator`: the loop.

mod balance;
mod begin;
mod board;
mod coordinator;
mod metrics;
mod operator;
mod poll;
mod repair;
mod schedule;
mod sites;
mod status;

pub(crate) use balance::balance_shards;
pub(crate) use board::CodingBoard;
pub(crate) use coordinator::Coordinator;
pub(crate) use metrics::register_metrics;
pub(crate) use operator::change_coding;
pub(crate) use sites::needs_narrower_code;
pub(crate) use status::{coding_status, findings, notices};
