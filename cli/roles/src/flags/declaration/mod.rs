//! Reads a declaration of buckets, identities and targets, for `dulse s3 apply` and for a gateway's start.

mod file;
mod target;

pub use file::{DECLARATION_VARIABLE, DeclarationFile};
