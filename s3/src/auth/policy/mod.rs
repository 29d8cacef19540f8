//! AWS's policy language: parsing a document, and matching its statements against a request. Pure.
//!
//! A document is accepted only if every element of it is implemented.

pub(crate) mod action;
mod condition;
pub(crate) mod document;
mod json;
pub(crate) mod key;
mod pattern;
pub(crate) mod statement;
#[cfg(test)]
mod tests;
