//! The conversion of errors into the failure of a command.

use std::error::Error;

use crate::wire::Problem;

use crate::process::{Exit, one_line};

pub fn failed(error: impl Error) -> Exit {
    Exit::Failed(one_line(&error))
}

pub fn request_failed(problem: Problem) -> Exit {
    Exit::Failed(problem.message)
}

/// Converts the error about a missing or corrupt backup file into a failure that explains the
/// remedy.
pub fn damaged(error: impl Error) -> Exit {
    Exit::Failed(format!(
        "the backup is damaged: {}. Replace that file from another copy and repeat the command, or \
         recover what is intact by starting a new `dulse server --dir` on a copy of the backup",
        one_line(&error)
    ))
}
