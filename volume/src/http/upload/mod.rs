//! Receives an upload from a multipart form or a raw body, within a budget, and checksums it as it
//! arrives.
//!
//! The result is complete, and within the needle size limit. The caller decides whether and where
//! to store it.

mod budget;
mod inspect;
mod multipart;
mod raw;
mod receive;
mod replay;

pub(super) use budget::UploadBudget;
pub(super) use receive::{Upload, receive};
pub(super) use replay::replay;
