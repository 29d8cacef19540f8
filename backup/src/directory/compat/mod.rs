//! Readers of formats that are no longer written.

pub(crate) mod manifest_1;
