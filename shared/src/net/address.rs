//! The addresses of servers, which the wire types contain too.

pub use crate::address::*;
