//! How the program reports a failure: one line on stderr, and an exit code.

use std::{
    error::Error,
    io::{self, Write},
    process::ExitCode,
};

use clap::error::{ContextKind, ContextValue};

use crate::terminal::{escaped, escaped_lines, print_message};

/// Why the program ends without success.
#[derive(Debug)]
pub enum Exit {
    /// A request for help or a command-line parse error, which clap formats.
    Clap(clap::Error),
    /// The flags, environment or configuration file are invalid: exit code 2.
    Usage(String),
    /// The command failed: exit code 1.
    Failed(String),
    /// The command failed and has already printed its errors: exit code 1.
    Reported,
    /// The signal with this number interrupted the command: exit code 128 plus the number.
    Interrupted(i32),
}

impl Exit {
    /// Prints the reason, and returns the exit code.
    pub fn report(self) -> ExitCode {
        match self {
            Self::Clap(error) if error.use_stderr() => {
                let text = without_urls(&with_escaped_input(error).to_string());
                // There is nowhere to report that the terminal is gone.
                drop(write!(io::stderr(), "{}", escaped_lines(text)));
                ExitCode::from(2)
            }
            Self::Clap(error) => {
                let code = u8::try_from(error.exit_code()).unwrap_or(2);
                // There is nowhere to report that the terminal is gone.
                drop(error.print());
                ExitCode::from(code)
            }
            Self::Usage(reason) => {
                print_message(format_args!("error: {}", without_urls(&reason)));
                ExitCode::from(2)
            }
            Self::Failed(reason) => {
                print_message(format_args!("error: {reason}"));
                ExitCode::FAILURE
            }
            Self::Reported => ExitCode::FAILURE,
            Self::Interrupted(signal) => ExitCode::from(128 + signal as u8),
        }
    }
}

/// Escapes the argument that a usage error repeats, whose newlines would pass for clap's own.
fn with_escaped_input(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidSubcommand, ContextKind::InvalidValue]
    {
        if let Some(ContextValue::String(input)) = error.get(kind) {
            let shown = escaped(input).to_string();
            error.insert(kind, ContextValue::String(shown));
        }
    }
    error
}

/// Redacts PostgreSQL URLs that may contain a password, because a usage error quotes a misplaced
/// catalog URL in full. The placeholder URLs of examples are kept.
fn without_urls(text: &str) -> String {
    let hide = |word: &str| match word.split_once("://") {
        Some((before, url))
            if before.contains("postgres")
                && !url.starts_with("USER")
                && url.contains(['@', '?']) =>
        {
            let end = url.trim_end_matches(['\'', ':', ' ', '\n']).len();
            format!("{before}://…{}", url.get(end..).unwrap_or_default())
        }
        _ => word.to_owned(),
    };
    text.split_inclusive([' ', '\n']).map(hide).collect()
}

/// Formats an error and its chain of causes as one line. Omits a cause whose text the line already
/// contains.
pub fn one_line(error: &dyn Error) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        if !line.contains(&text) {
            line = format!("{line}: {text}");
        }
        cause = error.source();
    }
    line.replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Layer {
        text: &'static str,
        #[source]
        source: Option<Box<Layer>>,
    }

    #[test]
    fn an_error_is_one_line_with_every_cause_once() {
        let inner = Layer { text: "no such file", source: None };
        let middle = Layer { text: "cannot read a: no such file", source: Some(Box::new(inner)) };
        let outer = Layer { text: "cannot\nstart", source: Some(Box::new(middle)) };
        assert_eq!(one_line(&outer), "cannot start: cannot read a: no such file");
    }
}
