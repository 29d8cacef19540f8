//! How the masters, the volume servers and a database detect that one of them was rolled back or
//! cloned.
//!
//! A store extends its own [`Lineage`](dulse_shared::wire::Lineage), and another store keeps a copy
//! of it. A store whose lineage does not include that copy has lost history. To *anchor* a store is
//! to extend its lineage and have the copy stored: a rollback to any earlier time is then detected.
//! Nothing is deleted without an anchor.
//!
//! This module has the parts that the masters and the gateways share. They have no clock or
//! randomness of their own, so that they can be simulated.

mod link;
mod receipt;
mod renewal;
mod rounds;
mod row;
mod witnesses;

pub use link::{LINK_KEY, Link, LinkEnd};
pub use receipt::{ReceiptSweeper, commit_anchored, commit_anchored_lazily};
pub use renewal::{RENEWAL_KEY, is_renewal};
pub use rounds::SharedRounds;
pub use row::{marker_revision, marker_row};
pub use witnesses::{VolumeServers, Witnesses};
