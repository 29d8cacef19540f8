//! Background work on a server's volumes: scrubs and vacuums, one job at a time per disk, and
//! purges of the trash.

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
