//! Rollbacks and clones of the masters, the volume servers and the database, under running gateways.
//!
//! The comparisons and anchors are those of [`dulse_catalog::lineage`]. Without a fork nothing may pause, and
//! after one no version may lose its data unless a client or a rule in force has deleted it.

mod backends;
mod oracle;
mod run;
mod seeds;
mod stores;
