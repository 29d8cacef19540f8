//! Runs background tasks, and the threads that serve connections.

pub(crate) mod connection_threads;
pub mod dedicated;
pub(crate) mod tasks;
