//! The error of opening a volume.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
};

/// Why a volume cannot be opened, and what to do about it. Other volumes are unaffected.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct OpenError {
    path: PathBuf,
    pub reason: String,
    is_damage: bool,
}

impl OpenError {
    /// Returns a function that converts any error into an `OpenError` about `path`.
    pub fn at<E: Display>(path: &Path) -> impl FnOnce(E) -> Self {
        let path = path.to_owned();
        move |reason| Self { path, reason: reason.to_string(), is_damage: false }
    }

    pub(super) fn with_damage(self, is_damage: bool) -> Self {
        Self { is_damage, ..self }
    }

    /// Whether parts of the files are destroyed, so that no later attempt can succeed.
    pub(super) fn is_damage(&self) -> bool {
        self.is_damage
    }
}
