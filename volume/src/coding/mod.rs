//! Erasure coding on a volume server: the work that the masters order, and the shards that it serves.
//!
//! - `service`: polls and orders. `jobs`: what runs, and how it ended.
//! - `encode`, `verify`, `rebuild`, `convert`: one kind of job each.
//! - `routes`, `remote`: the two ends of shard traffic between servers.

mod convert;
mod encode;
mod jobs;
mod rebuild;
mod remote;
mod routes;
mod service;
mod verify;

pub(crate) use routes::routes;
pub(crate) use service::CodingService;
#[cfg(test)]
pub(crate) use verify::Verifier;
