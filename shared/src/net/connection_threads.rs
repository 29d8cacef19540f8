//! The threads that serve connections.

pub use crate::runtime::connection_threads::*;
