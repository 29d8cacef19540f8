//! Buckets, users and policies as an operator declares them, and bringing the catalog to that state.
//!
//! A whole declaration is checked before anything changes. Each bucket and user is then applied on
//! its own, so a run that was interrupted is completed by the next.

mod apply;
mod bucket;
mod declared;
mod user;

pub(crate) use apply::apply;
pub use declared::{Declaration, DeclaredBucket, DeclaredUser};
