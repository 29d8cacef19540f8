//! The commands that messages advise an operator to paste into a shell.
//!
//! A command's fixed words are literals of the program, and every other word is quoted. Its text
//! has no backtick and no [hidden](crate::terminal::is_hidden) character, so it can stand between
//! the backticks of a message, and reaches a terminal or a page unchanged.

use std::{ffi::OsStr, fmt, os::unix::ffi::OsStrExt};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::terminal::is_hidden;

/// A command line from which a POSIX shell reads exactly the arguments that it was built with.
#[derive(Clone)]
pub struct ShellCommand {
    text: String,
    /// The offset of the `--` that precedes an argument with a leading dash. Options go before it.
    options_end: Option<usize>,
}

impl ShellCommand {
    /// Begins a command with its fixed words, such as `dulse cluster drain`.
    pub fn new(words: &'static str) -> Self {
        Self { text: words.to_owned(), options_end: None }
    }

    /// Only an option and its value, for the advice to add them to a command.
    pub fn only_option(name: &'static str, value: impl AsRef<OsStr>) -> Self {
        Self { text: option_text(name, value.as_ref()), options_end: None }
    }

    /// Only a positional argument, for the advice to use it in a command.
    pub fn only_arg(value: impl AsRef<OsStr>) -> Self {
        Self { text: quoted(value.as_ref()), options_end: None }
    }

    /// Adds a positional argument.
    #[must_use]
    pub fn arg(mut self, value: impl AsRef<OsStr>) -> Self {
        let value = value.as_ref();
        if has_leading_dash(value) && self.options_end.is_none() {
            self.options_end = Some(self.text.len());
            self.text += " --";
        }
        self.text += &format!(" {}", quoted(value));
        self
    }

    /// Adds a long option with a value.
    #[must_use]
    pub fn option(self, name: &'static str, value: impl AsRef<OsStr>) -> Self {
        self.with_option(&option_text(name, value.as_ref()))
    }

    /// Adds fixed options, such as `--yes`.
    #[must_use]
    pub fn flag(self, words: &'static str) -> Self {
        self.with_option(words)
    }

    /// Adds a variable's assignment, as an argument of `export`.
    #[must_use]
    pub fn assign(mut self, name: &'static str, value: impl AsRef<OsStr>) -> Self {
        self.text += &format!(" {name}={}", quoted(value.as_ref()));
        self
    }

    /// Redirects the standard input from a file.
    #[must_use]
    pub fn input(mut self, path: impl AsRef<OsStr>) -> Self {
        self.text += &format!(" < {}", quoted(path.as_ref()));
        self
    }

    /// Adds a command that runs if this one succeeds.
    #[must_use]
    pub fn and(self, words: &'static str) -> Self {
        Self { text: format!("{} && {words}", self.text), options_end: None }
    }

    /// The command as it is typed.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    fn with_option(mut self, text: &str) -> Self {
        let text = format!(" {text}");
        self.text.insert_str(self.options_end.unwrap_or(self.text.len()), &text);
        self.options_end = self.options_end.map(|end| end + text.len());
        self
    }
}

impl fmt::Display for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

impl PartialEq for ShellCommand {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for ShellCommand {}

impl PartialEq<&str> for ShellCommand {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

impl Serialize for ShellCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

/// Reads a command that another master has built.
impl<'de> Deserialize<'de> for ShellCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self { text: String::deserialize(deserializer)?, options_end: None })
    }
}

fn has_leading_dash(value: &OsStr) -> bool {
    value.as_bytes().starts_with(b"-")
}

fn option_text(name: &str, value: &OsStr) -> String {
    let separator = if has_leading_dash(value) { '=' } else { ' ' };
    format!("{name}{separator}{}", quoted(value))
}

fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_-+.,:/@=".contains(character)
}

/// Whether a character may stand between single quotes. In fish, a backslash there is an escape.
fn is_quotable(character: char) -> bool {
    !is_hidden(character) && !matches!(character, '`' | '\\')
}

fn quoted(value: &OsStr) -> String {
    match value.to_str() {
        // zsh expands a word that begins with `=`.
        Some(text) if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) => {
            text.to_owned()
        }
        Some(text) if text.chars().all(is_quotable) => format!("'{}'", text.replace('\'', r"'\''")),
        _ => printed(value.as_bytes()),
    }
}

/// Spells a word in octal escapes for `printf`, because Debian's `sh` lacks `$'...'`. Only final
/// newlines need that notation: a command substitution drops them.
fn printed(bytes: &[u8]) -> String {
    let newlines = bytes.iter().rev().take_while(|byte| **byte == b'\n').count();
    let spell = |byte: &u8| match char::from(*byte) {
        // `printf` would take a leading dash for an option.
        character if is_plain(character) && character != '-' => character.to_string(),
        _ => format!("\\{byte:03o}"),
    };
    let format: String = bytes[..bytes.len() - newlines].iter().map(spell).collect();
    format!("\"$(printf '{format}')\"{}", r"$'\n'".repeat(newlines))
}

#[cfg(test)]
mod tests {
    use std::{ffi::OsString, os::unix::ffi::OsStringExt, process::Command};

    use proptest::prelude::*;

    use super::*;

    /// What `shell` prints for the command.
    fn output_of(shell: &str, command: &ShellCommand) -> Vec<u8> {
        let dir = tempfile::tempdir().unwrap();
        let run = Command::new(shell).args(["-c", command.as_str()]).current_dir(&dir).output();
        run.unwrap().stdout
    }

    #[test]
    fn only_words_that_need_it_are_quoted() {
        let command = ShellCommand::new("dulse x").arg("10.0.0.1:8080").arg("").arg("a'; rm $x");
        assert_eq!(command, r"dulse x 10.0.0.1:8080 '' 'a'\''; rm $x'");
    }

    #[test]
    fn a_leading_dash_makes_no_option() {
        let command = ShellCommand::new("dulse x").arg("a").arg("--yes").option("--to", "-b");
        assert_eq!(command.flag("--all").arg("-c"), "dulse x a --to=-b --all -- --yes -c");
    }

    fn word() -> impl Strategy<Value = Vec<u8>> {
        let text =
            "[-a1 =~!%$()`'\"\\\\*\n\t\u{1b}\u{9b}\u{202e}é]{0,8}".prop_map(String::into_bytes);
        prop_oneof![4 => text, 1 => prop::collection::vec(1..=u8::MAX, 0..8)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn a_shell_reads_the_words_that_were_given(words in prop::collection::vec(word(), 20)) {
            for shell in ["bash", "sh"] {
                let mut command = ShellCommand::new(r"printf '%s\0'");
                let mut expected = Vec::new();
                for word in words.iter().filter(|word| shell == "bash" || !word.ends_with(b"\n")) {
                    command = command.assign("word", OsString::from_vec(word.clone()));
                    expected.extend([b"word=", &word[..], b"\0"].concat());
                }
                prop_assert!(!command.as_str().contains(|it| is_hidden(it) || it == '`'));
                prop_assert_eq!(output_of(shell, &command), expected, "{}", command);
            }
        }
    }
}
