//! Erasure coding on a volume server: the work that the masters order, and the shards that it serves.
//!
//! - `service`: polls and orders. `jobs`: what runs, and how it ended.
//! - `encode`, `verify`, `rebuild`, `convert`: one kind of job each.
//! - `routes`, `remote`: the two ends of shard traffic between servers.
//! - `shard_store`: the shards in this server's data directories.

mod convert;
mod encode;
mod jobs;
mod rebuild;
mod remote;
mod routes;
mod service;
mod shard_store;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use routes::routes;
pub(crate) use service::CodingService;
