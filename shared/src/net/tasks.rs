//! Background tasks that stop with their server.

pub use crate::runtime::tasks::*;
