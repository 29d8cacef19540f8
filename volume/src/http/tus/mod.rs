//! Uploads that resume, by the protocol tus 1.0 and its extension `creation`.
//!
//! Until its last byte, the fid of an upload link holds a `draft`. Every step is a conditional write to
//! that one key, so finishing and cleaning up cannot both succeed. `create` writes the first draft, and
//! `patch` adds `chunks` to it. `reminders` delete the drafts of expired links.

mod chunks;
mod create;
mod draft;
mod headers;
mod patch;
mod reminders;
mod requests;

pub(super) use headers::{add_headers, is_tus};
pub(super) use reminders::{GRACE_SECS, end_abandoned_uploads};
pub(super) use requests::{authorize, serve};
