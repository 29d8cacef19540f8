//! Brings the catalog to the state that an operator declares for buckets, identities and targets.
//!
//! A whole declaration is validated before anything changes. Each entry is then applied separately,
//! so the next run completes an interrupted one.

mod apply;
mod bucket;
mod declared;
mod diff;
mod documents;
mod entity;
mod identities;
pub mod minio_webhook;
mod origins;
mod provider;
mod target;
mod user;
mod withdrawal;

pub(crate) use apply::{apply, apply_and_log, apply_file};
pub(crate) use bucket::adapt_to_start;
pub use declared::{
    Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    DeclaredTarget, DeclaredUser,
};
pub use documents::default_cors;
pub(crate) use target::{find_target, validate_target};
pub(crate) use user::MAX_PERMISSIONS;
