//! Lines on stdout and errors on stderr.

use std::io::Write;

use dulse_client::error::ClientError;
use serde::Serialize;

/// Prints a line to stdout. Unlike `println!`, this returns an error if the pipe is closed.
pub(super) fn data(line: &str) -> Result<(), ClientError> {
    let mut stdout = std::io::stdout().lock();
    let written = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
    written.map_err(|source| ClientError::Sink { name: "standard output".to_owned(), source })
}

pub(super) fn json(value: &impl Serialize) -> Result<(), ClientError> {
    let line = serde_json::to_string(value).map_err(|error| ClientError::Sink {
        name: "standard output".to_owned(),
        source: error.into(),
    })?;
    data(&line)
}

/// Prints a command's result: `value` if the user asked for JSON, else `text`.
pub(crate) fn result(is_json: bool, value: &impl Serialize, text: &str) -> Result<(), ClientError> {
    if is_json { json(value) } else { data(text) }
}

/// Reports an error after which the command continues.
pub(super) fn error(error: &ClientError) {
    eprintln!("error: {error}");
}
