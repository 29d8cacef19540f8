//! Stands in for the crate `chrono-tz`, patched in by the workspace's `Cargo.toml`.
//!
//! openraft's `display-more` depends on it, and uses none of its items. The real crate compiles the time zone
//! database in a build script, which needs a second build of `regex`. If a later version uses an item, the build fails.
