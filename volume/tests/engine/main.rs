//! The volume engine on real files: what is acknowledged is read back, whatever happened between.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests are free to")]

mod compaction;
mod complaints;
mod compressed;
mod deletion;
mod expiry;
mod export;
mod faults;
mod harness;
mod large;
mod maintenance;
mod mending;
mod missing;
mod model;
mod offline;
mod offline_damage;
mod old_formats;
mod recovery;
mod reference;
mod replacement;
mod scrub;
mod sequence;
mod steps;
mod store;
mod troubled_disk;
mod worn;
