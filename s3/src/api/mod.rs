//! The S3 protocol. `pipeline` is the path of a request, `routes` lists the operations, and each family
//! of them has its file.

mod absent_settings;
mod access;
#[cfg(test)]
mod access_tests;
mod accounts;
mod acl;
mod attributes;
mod bucket_access;
mod bucket_encryption;
mod buckets;
mod checksums;
mod condition_keys;
mod conditions;
mod context;
mod cors;
mod delete;
mod delete_objects;
mod encryption;
mod error_codes;
mod errors;
mod fields;
pub(crate) mod foreign;
mod grants;
mod handler;
mod headers;
mod lifecycle;
mod listen;
mod listing;
mod minio_admin;
mod minio_keys;
mod multipart;
mod notifications;
mod object_lock;
mod pipeline;
mod port;
mod post;
mod probes;
mod put;
mod quota;
mod read;
mod replication;
mod reports;
mod request;
mod response;
mod routes;
mod schema;
mod settings;
mod signing;
mod tagging;
mod xml_body;

pub use port::{PortConfig, S3Port};
pub use request::{head::check_bucket_name, proxies::TrustedProxies};
pub use response::access_log::AccessLog;
