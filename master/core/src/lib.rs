//! The master's data path and control loops.
//!
//! The layers, top first. Each imports only those below it.
//!
//! - `testing`: fixtures for the tests, also those of the crates above.
//! - `assembly`: builds the layers below, and starts their loops.
//! - `gauges` and `graphs`: the metrics, and the history for the pages.
//! - `http`: the routes for clients and servers, and the status as JSON.
//! - `health`: the assessment that every page, command and metric shows.
//! - `catalog_service`: serves the embedded catalog from the leader.
//! - `assign`: assigns fids.
//! - `convergence`: raises replication, and moves data to free capacity.
//! - `coding`: schedules erasure coding and the repair of shards.
//! - `control`: heartbeats, failure detection, failover, repair and volume growth.
//! - `cluster`: the handle to the replicated state, the topology and the layouts.
//! - `plan`: the leader's decisions, as pure functions.
//! - `volume_layout`: where each volume is, and which are writable.
//! - `placement`: chooses servers for replicas.
//! - `topology`: what the volume servers report.

pub mod assembly;
pub mod assign;
pub mod catalog_service;
pub mod cluster;
pub mod coding;
pub mod config;
pub mod control;
pub mod convergence;
mod gauges;
mod graphs;
pub mod health;
pub mod http;
pub mod placement;
pub mod plan;
#[cfg(test)]
mod simulation;
pub mod testing;
pub mod topology;
pub mod volume_layout;
