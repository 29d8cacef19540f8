//! A deterministic simulation of several gateways: the real `metadata`, `data` and `workers` code on an
//! in-memory catalog and needle store, under a seeded scheduler, against a reference model of S3.

mod backends;
mod events;
mod forks;
mod invariants;
mod ledger;
mod model;
mod rebuilds;
mod replication;
mod requests;
mod runs;
mod scenarios;
mod scheduler;
mod sharing;
mod world;
