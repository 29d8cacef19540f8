//! The listings of objects, versions and multipart uploads.

mod document;
mod metadata;
mod objects;
mod query;
mod uploads;
mod versions;

pub(super) use objects::{list_v1, list_v2};
pub(super) use uploads::list_uploads;
pub(super) use versions::list_versions;
