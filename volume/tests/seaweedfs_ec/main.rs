//! The import of SeaweedFS's erasure-coded volumes, in memory and with small blocks.
//! `scripts/check import-ec` tests it on the files of the real program.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests are free to")]

mod corruption;
mod fixture;
mod metadata;
mod output;
