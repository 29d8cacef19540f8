//! Buckets and identities as an operator declares them, and bringing the catalog to that state.
//!
//! A whole declaration is checked before anything changes. Each entry is then applied on
//! its own, so a run that was interrupted is completed by the next.

mod apply;
mod bucket;
mod declared;
mod entity;
mod identities;
mod user;

pub(crate) use apply::apply;
pub use declared::{
    Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    DeclaredUser,
};
