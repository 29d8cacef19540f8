//! Measures whether the leader's work advances, so that "in progress" means progress.
//!
//! - `needs`: the copies that one volume needs now.
//! - `copies`: the bytes left, their rate, and the copies that fail or stall.
//! - `servers`: the servers that are lost again and again, and the disks that stay stalled.
//! - `observer`: the loop, which publishes the results.
//!
//! Nothing here is replicated, so a new leader counts afresh.

mod copies;
mod needs;
mod observer;
mod servers;

#[cfg(test)]
pub(crate) use observer::ProgressObserver;
pub(crate) use observer::run;
