//! The XML documents that requests carry: how they are read, and which elements they may have.

pub(super) mod schema;
pub(super) mod xml_body;
