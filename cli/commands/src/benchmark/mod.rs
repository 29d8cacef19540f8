//! `dulse benchmark`: writes objects to a running cluster, reads them back, deletes them, and reports
//! throughput and latency.
//!
//! The cluster may hold real data. A run writes only under fids that were assigned to it or into a bucket
//! that it created, and deletes only those.

mod args;
mod command;

pub(crate) use args::BenchmarkArgs;
