//! Text for people to read. Anyone can choose a name, so no name may control a terminal, reorder or
//! begin a line, or pass for an advised command.
//!
//! The escapes are those of JSON, so an escaped line of JSON keeps its values.

use std::{
    fmt::{self, Display, Write},
    io::{self, Write as _},
};

/// Whether a character controls a terminal, ends a line, or changes the direction of text.
pub fn is_hidden(character: char) -> bool {
    let is_direction = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    character.is_control() || is_direction || matches!(character, '\u{2028}' | '\u{2029}')
}

/// Escapes the hidden characters of a line or a column, including newlines and tabs.
pub fn escaped(text: impl Display) -> impl Display {
    Escaped { text, needs_escape: is_hidden }
}

/// Escapes the hidden characters of a report, except its newlines. The names in it must have been
/// [`escaped`].
pub fn escaped_lines(text: impl Display) -> impl Display {
    Escaped { text, needs_escape: |character| character != '\n' && is_hidden(character) }
}

/// Escapes a name or another program's error for a message, in which backticks mark commands.
pub fn prose(text: impl Display) -> impl Display {
    Escaped { text, needs_escape: |character| character == '`' || is_hidden(character) }
}

/// Like `std`'s macro, for one [`escaped`] line. It does not panic if standard error is a closed pipe.
#[macro_export]
macro_rules! eprintln {
    ($($format:tt)+) => {
        $crate::terminal::print_message(::std::format_args!($($format)+))
    };
}

/// Prints one [`escaped`] line to standard error.
pub fn print_message(message: fmt::Arguments<'_>) {
    let line = format!("{}\n", escaped(message));
    // There is nowhere to report that standard error is gone.
    drop(io::stderr().write_all(line.as_bytes()));
}

struct Escaped<T> {
    text: T,
    needs_escape: fn(char) -> bool,
}

impl<T: Display> Display for Escaped<T> {
    fn fmt(&self, output: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(Escaper { output, needs_escape: self.needs_escape }, "{}", self.text)
    }
}

struct Escaper<W> {
    output: W,
    needs_escape: fn(char) -> bool,
}

impl<W: Write> Write for Escaper<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // Letters and digits are most of any text, and save the indirect call.
        let needs_escape = |it: char| !it.is_ascii_alphanumeric() && (self.needs_escape)(it);
        let mut written = 0;
        for (at, character) in text.char_indices().filter(|(_, it)| needs_escape(*it)) {
            self.output.write_str(&text[written..at])?;
            match character {
                '\n' | '\r' | '\t' => write!(self.output, "{}", character.escape_default())?,
                _ => write!(self.output, "\\u{:04x}", u32::from(character))?,
            }
            written = at + character.len_utf8();
        }
        self.output.write_str(&text[written..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_characters_are_escaped_and_letters_are_not() {
        let name = "é\u{202e}שלום\n`\u{1b}[2J\u{9b}";
        assert_eq!(escaped(name).to_string(), r"é\u202eשלום\n`\u001b[2J\u009b");
        assert_eq!(prose(name).to_string(), r"é\u202eשלום\n\u0060\u001b[2J\u009b");
        assert_eq!(escaped_lines("a\r\n\tb").to_string(), "a\\r\n\\tb");
    }

    #[test]
    fn escaped_json_has_the_same_values() {
        let text: String = (char::MIN..=char::MAX).filter(|it| is_hidden(*it)).collect();
        let value = serde_json::json!([format!("\\{text}\\")]);
        let line = escaped(&value).to_string();
        assert!(line.is_ascii());
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), value);
    }
}
