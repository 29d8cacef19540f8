//! Simulates copies that follow a catalog through rollbacks, failed calls, crashes and an
//! overflowing log.
//!
//! Invariant: after every run, a copy equals the catalog at the instant of that run's snapshot.

mod fixture;
mod run;
mod seeds;
mod world;
