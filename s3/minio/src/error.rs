//! Why something on a drive cannot be read.

use std::{io, path::Path};

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The data is corrupt, missing or inaccessible.
    #[error("{0}")]
    Damaged(String),
    /// dulse cannot read the data, although MinIO itself may be able to.
    #[error("{0}")]
    Unsupported(String),
}

impl Error {
    pub(crate) fn damaged(cause: impl ToString) -> Self {
        Self::Damaged(cause.to_string())
    }

    pub(crate) fn unsupported(cause: impl ToString) -> Self {
        Self::Unsupported(cause.to_string())
    }

    /// Prefixes the error's message with the path of the affected file.
    pub(crate) fn at(mut self, path: &Path) -> Self {
        let (Self::Damaged(text) | Self::Unsupported(text)) = &mut self;
        *text = format!("{path:?}: {text}");
        self
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::damaged("it is missing"),
            io::ErrorKind::UnexpectedEof => Self::damaged("it is truncated"),
            _ => Self::damaged(error),
        }
    }
}
