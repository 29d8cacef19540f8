//! The S3 gateway: objects are needles, and rows of the masters' catalog say which.
//!
//! An upload first goes into needles, and then into the catalog by one commit that checks its conditions: what
//! is not in the catalog is not there. The protocol itself is the crate `s3s`'s.

mod about;
mod access;
mod api;
mod arriving;
mod attributes;
mod buckets;
mod change;
mod check;
mod chunked;
mod cluster;
mod completion;
mod conditions;
mod cors;
mod errors;
mod expiry;
mod fids;
mod gateway;
mod identities;
mod leftovers;
mod listing;
mod lock;
mod needles;
mod parts;
mod port;
mod put;
mod query;
mod read;
mod rebuild;
mod record;
mod rows;
mod settings;
mod sums;
mod upload;
mod versions;
mod walk;
mod xml;
mod xml_body;

pub use check::{Orphans, check_rows};
pub use cluster::{Catalog, Cluster, Door};
pub use fids::COLLECTION;
pub use gateway::{Gateway, GatewaySettings};
pub use identities::{
    Identity, Keys, Right, gateway_on_duty, identities, remove_identity, set_identity,
};
pub use port::S3Port;
pub use rebuild::Rebuild;
