//! The construction of responses: XML, headers, errors, keep-alive, logging and metrics.

pub mod access_log;
pub(super) mod additions;
pub(super) mod credentials;
pub mod error_document;
pub(super) mod error_messages;
pub(super) mod keep_alive;
mod log_writer;
pub(super) mod object_headers;
pub(super) mod observation;
pub mod xml;
