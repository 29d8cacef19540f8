//! The client's calls to masters and volume servers. This crate is internal and has no stable API.

#![cfg_attr(not(feature = "commands"), allow(dead_code, reason = "the commands use the rest"))]

pub mod admin;
pub mod error;
pub mod files;
pub mod retry;
