//! The S3 protocol as clients speak it, one file per feature.

mod access_log;
mod acls;
mod addressing;
mod bucket_settings;
mod checksums;
mod chunked;
mod contention;
mod copies;
mod late_checksums;
mod limits;
mod listings;
mod minio;
mod post_uploads;
mod presigned;
mod proxies;
mod ranges;
mod spellings;
pub mod store;
mod stored_headers;
mod unimplemented;
mod unknown_length;
mod unusual_input;
mod website;
