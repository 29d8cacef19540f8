//! The operations on objects and multipart uploads, and the headers that they share.

pub(super) mod attributes;
pub(super) mod checksums;
mod conditions;
pub(super) mod delete;
pub(super) mod delete_objects;
pub(super) mod encryption;
pub(super) mod get;
pub(super) mod headers;
pub(super) mod multipart;
pub(super) mod object_lock;
pub(super) mod post;
pub(super) mod put;
pub(super) mod read;
pub(super) mod tagging;
mod thumbnail;
