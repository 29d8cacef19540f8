//! The host names that are endpoints, at which a request's path begins with its bucket.
//!
//! Path-style and virtual-hosted requests sign the same bytes, so a single request does not show
//! its style. A host is *doubtful* if it begins with the name of an existing bucket and a dot, and
//! is not known to be an endpoint.

pub mod known;
pub mod recorded;
