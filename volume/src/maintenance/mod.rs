//! Background work on a server's volumes: scrubs and vacuums, one job at a time per disk, and
//! purges of the trash.

mod metrics;
pub(crate) mod purge;
mod scrub_file;
mod scrub_job;
mod scrub_schedule;
mod server;
mod vacuum_job;
mod vacuum_schedule;
mod worker;

pub use server::Maintenance;

pub use crate::config::Routine;
