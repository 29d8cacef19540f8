//! The storage engine, over [`crate::disk`]: each volume is a log of records, and an in-memory map
//! of its live needles.
//!
//! - [`volume`]: one open volume. `published`: what readers see of it. `tracked`: notices changes
//!   of its report.
//! - [`log`]: the commit path. `needle_data`: the data of a write.
//! - [`open`]: creation and crash recovery.
//! - [`map`]: needle locations in memory. [`records`]: scans of a volume file.
//! - [`compact`], [`scrub`], [`check`], [`expiry`]: vacuum, verification and expiry.
//! - [`tombstones`], `key_floor`: what a volume remembers of deleted keys. `wrong_cookies`: guessed links.
//! - [`salvage`]: repairs from a replica that is being replaced or is in the trash.
//! - `wear`: repairs of bad sectors, and of a damaged index or header.
//! - `displaced`: files that were removed or replaced while they were open.
//! - `marks`: whether a replica is stale, and what may become of its files.
//! - `move_order`, `moving`, `staged_files`: the order, source and files of a move's staged copy.
//! - `base`: the erasure-coded part of a volume.
//! - `space`: the claim of a new replica, and uploads that another replica has no space for.

pub(crate) mod base;
pub mod check;
pub mod clock_trust;
pub mod compact;
pub mod counters;
pub(crate) mod deleted;
pub(crate) mod displaced;
pub mod expiry;
pub mod findings;
mod key_floor;
pub mod lease;
pub mod log;
pub mod map;
pub(crate) mod marks;
pub mod metrics;
mod move_order;
pub(crate) mod moving;
pub mod needle_data;
mod obstacle;
pub mod open;
mod published;
pub mod records;
pub mod retention;
pub mod salvage;
pub mod scrub;
pub(crate) mod space;
pub(crate) mod staged_files;
pub mod tombstones;
mod tracked;
pub mod verified;
pub mod volume;
pub mod wear;
mod wrong_cookies;
