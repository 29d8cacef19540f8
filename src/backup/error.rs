//! How a step of a backup or restore ends the command.

use std::error::Error;

use crate::exit::{Exit, one_line};

pub(super) fn failed(error: impl Error) -> Exit {
    Exit::Failed(one_line(&error))
}

/// For a file of the backup that is missing or does not verify.
pub(super) fn damaged(error: impl Error) -> Exit {
    Exit::Failed(format!(
        "the backup is damaged: {}. Replace that file from another copy and repeat the command, or \
         recover what is intact by starting a new `dulse server --dir` on a copy of the backup",
        one_line(&error)
    ))
}
