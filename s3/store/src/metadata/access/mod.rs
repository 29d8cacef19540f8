//! The rows that access decisions read: identities, their keys, policies and ACLs.

pub mod access_keys;
pub mod acl;
pub mod bucket_policies;
pub mod declared_policies;
pub mod from_variables;
pub mod generations;
pub mod identity;
pub mod permissions;
pub mod revoked_secrets;
pub mod root_keys;
pub mod session_salt;
