//! Clusters whose disks have bad sectors and rotten blocks.
//!
//! The volume servers run in this process, on simulated disks. The master and the commands are the
//! real program. With `RUST_LOG` set, the volume servers log to the standard error.

mod advice;
mod cases;
mod cluster;
mod commands;
mod cookies;
mod damage;
mod discards;
mod double_faults;
mod failed_disks;
mod gaps;
mod histories;
mod read_errors;
mod records;
mod server;
mod unreadable;
mod verification;
mod volume;
