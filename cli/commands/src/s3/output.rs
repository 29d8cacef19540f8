//! The standard output of the S3 commands.

use std::io::Write;

use dulse_shared::terminal::escaped;

/// Prints a line to standard output, and ignores write errors such as a closed pipe.
pub(super) fn print_line(line: &str) {
    let _ = writeln!(std::io::stdout(), "{}", escaped(line));
}

/// Prints a table, or `when_empty` if it has no rows.
pub(super) fn print_table(table: &str, when_empty: &str) {
    let text = if table.is_empty() { when_empty } else { table.trim() };
    text.lines().for_each(print_line);
}
