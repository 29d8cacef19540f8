//! Deprecated routes and fields, and the rules of old feature levels.

pub(crate) mod event_cursor;
pub mod fields;
pub mod level_4;
pub(crate) mod long_poll;
pub(crate) mod volume_map;
