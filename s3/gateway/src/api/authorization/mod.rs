//! Who may do what: the authorization of each request, and the operations on ACLs and policies.

pub(super) mod access;
pub(super) mod acl;
pub(super) mod bucket_access;
pub(super) mod condition_keys;
pub mod denial;
pub(super) mod grants;
mod minio_keys;
