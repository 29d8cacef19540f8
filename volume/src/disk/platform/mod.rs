//! Direct I/O, non-blocking reads and page cache hints, which only Linux has.
//!
//! `portable` has fallbacks with the same names. The feature `portable-io` selects it on Linux too,
//! so that it can be tested there.

#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod linux;
#[cfg(any(not(target_os = "linux"), feature = "portable-io"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
pub(super) use linux::*;
#[cfg(any(not(target_os = "linux"), feature = "portable-io"))]
pub(super) use portable::*;
