//! Seven properties of access, over seeded histories of administration.
//!
//! `generator` draws each step, `history` performs it on a gateway, and `ledger` records what it granted. Then
//! `properties` compares a sample of `probes` with the `bound` of those grants, with each other and with `minio`.

mod actions;
mod bound;
mod credentials;
mod generator;
mod history;
mod import;
mod interfaces;
mod ledger;
mod mc;
mod minio;
mod policies;
mod probes;
mod properties;
mod rows;
mod runs;
mod steps;
mod website;
