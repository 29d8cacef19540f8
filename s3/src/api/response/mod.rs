//! What happens to a response after its operation: additions, keep-alive, logging and metrics.

pub(super) mod access_log;
pub(super) mod additions;
pub(super) mod keep_alive;
pub(super) mod object_headers;
pub(super) mod observation;
pub(super) mod xml_document;
