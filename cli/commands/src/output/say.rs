//! Lines on stdout and errors on stderr.

use std::{fmt::Display, io::Write};

use dulse_client::error::ClientError;
use dulse_shared::{
    eprintln,
    terminal::{escaped, escaped_lines},
};
use serde::Serialize;

/// Prints a line to stdout.
pub(super) fn data(line: &str) -> Result<(), ClientError> {
    write_line(escaped(line))
}

/// Prints several lines to stdout. The names in them must have been escaped, as a table's are.
pub(super) fn report(text: &str) -> Result<(), ClientError> {
    write_line(escaped_lines(text))
}

/// Prints a line of columns that tabs separate.
pub(super) fn columns(columns: &[&dyn Display]) -> Result<(), ClientError> {
    write_line(Vec::from_iter(columns.iter().map(|it| escaped(it).to_string())).join("\t"))
}

/// Unlike `println!`, this returns an error if the pipe is closed.
fn write_line(line: impl Display) -> Result<(), ClientError> {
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

/// Prints a command's result: `value` if the user asked for JSON, else the [`report`] `text`.
pub(crate) fn result(is_json: bool, value: &impl Serialize, text: &str) -> Result<(), ClientError> {
    if is_json { json(value) } else { report(text) }
}

/// Reports an error after which the command continues.
pub(super) fn error(error: &ClientError) {
    eprintln!("error: {error}");
}
