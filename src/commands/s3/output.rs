//! The standard output of the S3 commands.

use std::io::Write;

/// Prints a line. A closed pipe is no error.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
