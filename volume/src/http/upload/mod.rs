//! Receiving an upload: bounded, summed as it arrives, from a multipart form or as a raw body.
//!
//! What leaves here was received whole and is no larger than a needle may be. Storing it, and
//! which volume takes it, is decided by the caller.

mod budget;
mod collector;
mod disposition;
mod form_fields;
mod form_parser;
mod headers;
mod inspect;
mod large_buffer;
mod multipart;
mod raw;
mod receive;
mod spooler;
#[cfg(test)]
mod test_dir;

#[cfg(test)]
pub(super) use self::{headers::FileInfo, test_dir::test_dir};
pub(super) use budget::{Room, UploadBudget};
pub(crate) use collector::Collector;
pub(super) use headers::{excerpt, pairs};
pub(super) use receive::{Upload, receive};
