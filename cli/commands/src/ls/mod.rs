//! `dulse ls`: lists the files that are stored by fid, or compares them with an application's list.
//!
//! Each volume's listing is spooled to disk. Chunks and the listed fids are then joined with one volume
//! at a time, so the memory does not grow with the number of volumes.

mod buckets;
mod command;
mod deleted;
mod errors;
mod fetch;
mod join;
mod output;
mod scratch;
mod spool;
mod wanted;

pub use command::LsArgs;
