//! Buckets, identities and targets as an operator declares them, and bringing the catalog to that state.
//!
//! A whole declaration is checked before anything changes. Each entry is then applied on
//! its own, so a run that was interrupted is completed by the next.

mod apply;
mod bucket;
mod declared;
mod diff;
mod entity;
mod identities;
pub mod minio_webhook;
mod origins;
mod provider;
mod rules;
mod target;
mod user;

pub(crate) use apply::{apply, apply_and_log};
pub(crate) use bucket::adapt_to_start;
pub use declared::{
    Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    DeclaredTarget, DeclaredUser,
};
pub use rules::default_cors;
pub(crate) use target::{find_target, validate_target};
pub(crate) use user::MAX_PERMISSIONS;
