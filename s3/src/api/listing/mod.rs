//! The listings of objects, versions and multipart uploads.
//!
//! They bypass `s3s`, whose model has versions and delete markers in separate lists.

mod document;
mod metadata;
mod objects;
mod query;
mod uploads;
mod versions;

pub(super) use objects::{list_v1, list_v2};
pub(super) use uploads::list_uploads;
pub(super) use versions::list_versions;
