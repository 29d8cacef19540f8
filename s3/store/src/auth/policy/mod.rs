//! AWS's policy language: parsing a document, and matching its statements against a request. This
//! module does no I/O.
//!
//! A document is accepted only if every element of it is implemented.

pub mod action;
mod action_set;
pub mod arn;
mod condition;
pub mod document;
mod foreign_actions;
mod json;
pub mod key;
pub mod minio_actions;
pub mod minio_adoption;
pub mod minio_bucket;
pub mod minio_dialect;
pub mod minio_differences;
mod pattern;
mod prefix_index;
pub(crate) mod query;
pub(crate) mod statement;
#[cfg(test)]
mod tests;
pub mod trust;
mod trust_validation;
pub(crate) mod validation;
pub mod work;
