//! Verifies the identity tokens of OpenID Connect providers. No error quotes a token or its signature.

pub(crate) mod claims;
pub(crate) mod discovery;
pub(crate) mod key_cache;
pub(crate) mod key_set;
pub(crate) mod token;
pub(crate) mod web_identity;
