//! Routes and fields of release 9d282af, as adapters over the master's current state.

pub(super) mod event_cursor;
pub mod fields;
pub(super) mod long_poll;
pub(super) mod volume_map;
