//! Receiving an upload: bounded, summed as it arrives, from a multipart form or as a raw body.
//!
//! What leaves here was received whole and is no larger than a needle may be. Storing it, and
//! which volume takes it, is decided by the caller.

mod budget;
mod disposition;
mod form_fields;
mod form_parser;
mod headers;
mod inspect;
mod multipart;
mod raw;
mod receive;

#[cfg(test)]
pub(super) use self::headers::FileInfo;
pub(super) use budget::UploadBudget;
pub(super) use headers::{excerpt, pairs};
pub(super) use receive::{Upload, receive};
