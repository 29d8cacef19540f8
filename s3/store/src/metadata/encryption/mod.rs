//! The keys of server-side encryption, and what rows store about them. `data::encryption` encrypts the bytes.

pub mod activation;
pub mod bucket_default;
pub mod digests;
pub mod envelope;
pub mod key_file;
pub mod keyring;
pub mod secret;
pub mod secret_keys;
