//! The volume engine, over [`crate::disk`]: each volume is a log of records and a map of where its
//! live needles are.
//!
//! - [`volume`]: a volume's parts. `published`: what readers see of it.
//! - [`log`]: how writes become durable, by the volume's own thread.
//! - [`open`]: from files to a volume, after whatever happened to them.
//! - [`map`]: where needles are, in memory. [`records`]: walking a volume file.
//! - [`compact`], [`scrub`], [`check`]: what is done to a volume while it is served.
//! - `base`: what is erasure-coded of a volume.
//! - `space`: the claim of a new replica, and uploads that another replica has no space for.
//! - [`salvage`]: repairs from a replica that is being replaced or is in the trash.

pub(crate) mod base;
pub mod check;
pub mod clock_trust;
pub mod compact;
pub mod counters;
pub mod expiry;
pub mod findings;
pub mod lease;
pub mod log;
pub mod map;
pub mod metrics;
pub(crate) mod needle_data;
mod obstacle;
pub mod open;
mod published;
pub mod records;
pub mod salvage;
pub mod scrub;
pub(crate) mod space;
pub mod verified;
pub mod volume;
