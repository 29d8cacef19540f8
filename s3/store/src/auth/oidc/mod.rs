//! Verifies the identity tokens of OpenID Connect providers. No error quotes a token or its signature.

pub(crate) mod claims;
pub(crate) mod discovery;
pub mod key_cache;
pub mod key_set;
pub mod token;
pub mod web_identity;
