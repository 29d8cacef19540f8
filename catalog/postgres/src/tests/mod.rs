//! Selection and migration on back ends in memory, and the database back end on a real server.

mod backend;
mod database;
mod lineage;
mod link;
mod migration;
mod readiness;
mod selection;
