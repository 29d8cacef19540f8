//! AWS's policy language: parsing a document, and matching its statements against a request. Pure.
//!
//! A document is accepted only if every element of it is implemented.

pub(crate) mod action;
mod action_set;
pub(crate) mod arn;
mod condition;
pub(crate) mod document;
mod foreign_actions;
mod json;
pub(crate) mod key;
pub(crate) mod minio_actions;
mod minio_dialect;
pub(crate) mod minio_differences;
mod pattern;
mod prefix_index;
pub(crate) mod query;
pub(crate) mod statement;
#[cfg(test)]
mod tests;
pub(crate) mod trust;
mod trust_validation;
pub(crate) mod validation;
pub(crate) mod work;
