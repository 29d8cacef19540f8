//! What a volume server does to its volumes in the background, one thing at a time on each disk.

mod metrics;
pub(crate) mod purge;
mod schedule;
mod scrub_file;
mod scrub_job;
mod server;
mod vacuum_job;
mod vacuum_schedule;
mod worker;

pub use server::Maintenance;

pub use crate::config::Routine;
