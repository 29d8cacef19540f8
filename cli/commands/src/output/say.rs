//! The standard output of all commands. Results go there, and messages go to standard error.
//!
//! Text is printed by [`verbatim`], which never panics. The functions above it escape what they
//! print. If a result cannot be printed, its command ends. A command that must not stop halfway
//! prints with [`log`] instead, and [`check_logged`] reports the failure at its end.

use std::{
    fmt::Display,
    fs::File,
    io::{self, ErrorKind, Write},
    os::fd::AsFd,
    sync::OnceLock,
};

use dulse_shared::{
    eprintln,
    process::Exit,
    terminal::{escaped, escaped_lines},
};
use serde::Serialize;

/// The end of a command whose reader has closed the pipe, as `head` does. The signal SIGPIPE ends
/// other programs in the same way: without a message, and with exit code 141.
pub(crate) const CLOSED_PIPE: Exit = Exit::Interrupted(13);

/// The first error of [`log`], other than a closed pipe.
static LOG_ERROR: OnceLock<PrintError> = OnceLock::new();

/// Standard output did not take what a command printed.
#[derive(Debug, thiserror::Error)]
#[error("cannot write standard output: {0}")]
pub struct PrintError(io::Error);

impl From<PrintError> for Exit {
    fn from(error: PrintError) -> Self {
        match error.0.kind() {
            ErrorKind::BrokenPipe => CLOSED_PIPE,
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// Prints one line.
pub(crate) fn line(line: &str) -> Result<(), PrintError> {
    verbatim(&format!("{}\n", escaped(line)))
}

/// Prints one line about work that goes on, or counts as done, even if nobody reads the line.
pub(crate) fn log(text: &str) {
    defer_error(line(text));
}

/// Like [`log`], for a table. Prints `when_empty` if the table has no rows.
pub(crate) fn log_table(table: &str, when_empty: &str) {
    defer_error(report(if table.is_empty() { when_empty } else { table.trim() }));
}

/// Keeps the error of a line for [`check_logged`], so that the command can go on.
pub(crate) fn defer_error(printed: Result<(), PrintError>) {
    if let Err(error) = printed
        && error.0.kind() != ErrorKind::BrokenPipe
    {
        LOG_ERROR.get_or_init(|| error);
    }
}

/// Fails if output of the finished command was lost, as on a full disk.
pub fn check_logged() -> Result<(), Exit> {
    LOG_ERROR
        .get()
        .map_or(Ok(()), |error| Err(Exit::Failed(format!("the command finished, but {error}"))))
}

/// Prints several lines. The names in them must have been escaped, as a table's are.
pub(crate) fn report(text: &str) -> Result<(), PrintError> {
    verbatim(&format!("{}\n", escaped_lines(text)))
}

/// Prints a line of columns that tabs separate.
pub(crate) fn columns(columns: &[&dyn Display]) -> Result<(), PrintError> {
    let columns: Vec<String> = columns.iter().map(|it| escaped(it).to_string()).collect();
    verbatim(&format!("{}\n", columns.join("\t")))
}

/// Prints `value` as one line of JSON.
pub(crate) fn json(value: &impl Serialize) -> Result<(), PrintError> {
    line(&serde_json::to_string(value).map_err(|error| PrintError(error.into()))?)
}

/// Prints a command's result: `value` if the user asked for JSON, else the [`report`] `text`.
pub(crate) fn result(is_json: bool, value: &impl Serialize, text: &str) -> Result<(), PrintError> {
    if is_json { json(value) } else { report(text) }
}

/// Prints text that needs no escapes, and adds no newline.
pub fn verbatim(text: &str) -> Result<(), PrintError> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()).map_err(PrintError)
}

/// Standard output as a file without a buffer, for a command that streams data to it, or needs its
/// metadata.
pub(crate) fn stdout_file() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

/// Reports on standard error a failure after which the command continues.
pub(crate) fn error(error: &impl Display) {
    eprintln!("error: {error}");
}
