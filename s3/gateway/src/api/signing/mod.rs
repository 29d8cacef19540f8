//! Authentication by SigV4 and SigV2.
//!
//! `s3s` gets requests only after this. Its own verification refuses regions, dates and chunk sizes that
//! clients use, and leaves no way to normalize a request after its signature was checked.

pub mod authenticate;
mod sigv2;
pub mod sigv4;
#[cfg(test)]
mod tests;
mod validity;
