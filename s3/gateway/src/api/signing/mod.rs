//! Authentication by SigV4 and SigV2.
//!
//! A signature is verified on the request as it was sent, before normalization. Verification
//! accepts the regions, date formats and chunk sizes that real clients use.

pub mod authenticate;
mod sigv2;
pub mod sigv4;
#[cfg(test)]
mod tests;
mod validity;
