//! Runs background tasks, and the threads that serve connections.

pub(crate) mod connection_threads;
pub(crate) mod tasks;
