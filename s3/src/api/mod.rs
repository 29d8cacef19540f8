//! The S3 protocol: validation, one file per family of operations, and error mapping. Only this uses `s3s`.

mod access;
mod acl;
mod attributes;
mod buckets;
mod checksums;
mod chunked;
mod conditions;
mod cors;
mod delete;
mod errors;
mod fields;
mod headers;
mod lifecycle;
mod listing;
mod multipart;
mod object_lock;
mod operations;
mod payload;
mod port;
mod put;
mod query;
mod read;
mod settings;
mod signature;
mod tagging;
mod xml_body;

pub use port::S3Port;
