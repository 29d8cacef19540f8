//! The embedded catalog as a service: any master accepts a call, and the leader serves it from
//! [`dulse_master_raft::catalog`].
//!
//! - `service`: the calls. `routes`: their routes on the cluster port.
//! - `forwarder`: sends a follower's calls to the leader.
//! - `commit_queue`: batches commits into log entries. `renewal_queue`: collects renewals first.
//! - `lineage`: detects a catalog that was rolled back or cloned.

mod call_threads;
mod commit_queue;
mod forwarder;
mod lineage;
mod offer_deadlines;
mod renewal_queue;
mod routes;
mod service;

pub use service::CatalogService;
