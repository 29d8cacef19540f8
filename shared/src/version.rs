//! The version that this process reports. The program sets it, because only its build knows the commit.

use std::sync::OnceLock;

static BUILD: OnceLock<Build> = OnceLock::new();

/// What only the program's own build knows.
pub struct Build {
    pub version: &'static str,
    pub is_optimized: bool,
}

/// Sets the version that this process reports. Only the first call has an effect.
pub fn set(build: Build) {
    BUILD.get_or_init(|| build);
}

pub fn is_optimized() -> bool {
    BUILD.get().is_none_or(|build| build.is_optimized)
}

/// The version that this process reports, for example `0.1.0 (1a2b3c4d)`.
pub fn current() -> &'static str {
    BUILD.get().map_or(env!("CARGO_PKG_VERSION"), |build| build.version)
}
