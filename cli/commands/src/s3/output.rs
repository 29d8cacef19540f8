//! The standard output of the S3 commands.

use std::io::Write;

/// Prints a line to standard output, and ignores write errors such as a closed pipe.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
