//! How a step of a backup or restore ends the command.

use std::error::Error;

use crate::exit::{Exit, one_line};

pub(super) fn failed(error: impl Error) -> Exit {
    Exit::Failed(one_line(&error))
}
