//! The public port of a volume server: needles and status pages.
//!
//! `router` dispatches. Pure functions parse a request (`needle_path`, `query`, `content_headers`),
//! `read`, `write` and `delete` act on it, and `forward` hands it to another server. `error`
//! converts the errors of the lower layers. `archive` serves the same reads from a backup's files.

pub mod archive;
mod audience;
mod byte_ranges;
mod changes;
mod charset;
mod chunk_deletes;
mod content_headers;
mod delete;
mod directory;
mod epoch_change;
mod error;
mod failover;
mod forward;
mod holders;
mod holding;
mod hung_disk;
mod json_lines;
mod link;
mod listing;
mod local;
mod manifest;
mod manifest_json;
mod manifest_locks;
mod manifest_upload;
mod needle_path;
mod pages;
mod pair_headers;
#[cfg(test)]
mod properties;
mod read;
mod read_access;
mod read_retry;
mod replaced;
mod responder;
pub mod reupload;
mod router;
mod s3_guard;
mod small_reads;
mod source;
mod startup;
mod state;
mod status;
mod stored_copy;
#[cfg(test)]
mod tests;
mod thumbnail;
mod tokens;
mod trust;
mod tus;
mod undelete;
mod upload;
mod write;
mod write_options;

use dulse_shared::net::query;
pub use holding::Holding;
pub(crate) use listing::routes as listing_routes;
pub(crate) use small_reads::routes as small_read_routes;
pub use state::{HttpSettings, PublicPort};
pub(crate) use undelete::routes as undelete_routes;
