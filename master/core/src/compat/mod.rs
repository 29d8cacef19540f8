//! The rules of old feature levels.

pub mod level_4;
