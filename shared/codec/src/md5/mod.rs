//! MD5's compression function (RFC 1321) on several independent streams at once.
//!
//! Each step of MD5 waits for the one before it, so a single stream leaves most of a core idle.
//! Buffering and padding are left to the caller.

mod dispatch;
mod interleaved;
mod steps;
#[cfg(target_arch = "x86_64")]
mod x86;

pub use dispatch::compress;
