//! Copies a MinIO's users, groups, policies and service accounts, with their secret keys.
//!
//! Nothing that clients have used is changed, and no key may do more than it did. What only allows is left out if it
//! cannot be copied. Whoever depends on anything else that was not copied arrives disabled.

mod archive;
mod copy;
mod directory;
mod reduction;

pub(crate) use copy::import;
