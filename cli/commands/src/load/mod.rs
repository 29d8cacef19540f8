//! The load generator of `dulse benchmark`.

pub mod fid_target;
mod histogram;
pub mod measurement;
mod payload;
mod report;
pub mod s3_target;
mod statistics;
mod target;
pub mod workload;
