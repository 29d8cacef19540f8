//! The version that this process reports. The program sets it, because only its build knows the commit.

use std::sync::OnceLock;

static VERSION: OnceLock<&'static str> = OnceLock::new();

/// Sets the version that this process reports. Only the first call has an effect.
pub fn set(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// The version that this process reports, for example `0.1.0 (1a2b3c4d)`.
pub fn current() -> &'static str {
    VERSION.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}
