//! Erasure-coded volumes in clusters of real processes.

mod cluster;
mod damage;
mod fixture;
mod lifecycle;
mod machines;
mod offline;
mod rollbacks;
mod s3;
mod servers;
