//! The keys of server-side encryption, and what rows store about them. `data::encryption` encrypts the bytes.

pub(crate) mod activation;
pub(crate) mod bucket_default;
pub(crate) mod digests;
pub(crate) mod envelope;
pub(crate) mod key_file;
pub(crate) mod keyring;
pub(crate) mod secret;
pub(crate) mod secret_keys;
