//! Background work on a server's volumes: scrubs and vacuums, one job at a time per disk,
//! purges of the trash, and restoring removed files.

mod expired_garbage;
pub(crate) mod listing_pace;
mod metrics;
pub(crate) mod presence;
pub(crate) mod purge;
mod retry_schedule;
mod scrub_file;
mod scrub_job;
mod scrub_schedule;
mod server;
mod vacuum_job;
mod vacuum_schedule;
mod verification_job;
mod verifications;
mod wear;
mod wear_watch;
mod worker;

pub use server::Maintenance;

pub use crate::config::Routine;
