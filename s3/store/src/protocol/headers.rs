//! The headers that carry an object's metadata, and how text is encoded in them.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};

pub const METADATA_PREFIX: &str = "x-amz-meta-";
pub const REDIRECT: &str = "x-amz-website-redirect-location";
pub const TAGGING: &str = "x-amz-tagging";
pub const LOCK_MODE: &str = "x-amz-object-lock-mode";
pub const RETAIN_UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub const LEGAL_HOLD: &str = "x-amz-object-lock-legal-hold";
/// The content type of an object that was stored without one.
pub const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";
/// The headers that are stored with an object, and returned as they were sent.
pub const STORED_HEADERS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    REDIRECT,
];
/// The number of bytes per encoded word, which keeps it within RFC 2047's limit of 75 characters.
const WORD_BYTES: usize = 45;
/// The longest value that is still encoded as a single word, as every release has done.
const SINGLE_WORD_BYTES: usize = 47;

/// Returns the header name for a user metadata name, capitalized as Go does it.
pub fn capitalized(name: &str) -> String {
    name.chars().fold("X-Amz-Meta-".to_owned(), |mut text, char| {
        text.push(if text.ends_with('-') { char.to_ascii_uppercase() } else { char });
        text
    })
}

/// Decodes a header value as UTF-8, or else as Latin-1, in which Node.js and browsers send headers.
pub fn text_of(bytes: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(bytes)
        .map_or_else(|_| bytes.iter().copied().map(char::from).collect(), Cow::Borrowed)
}

/// Encodes text for a header. As on AWS, anything other than printable ASCII is sent as RFC 2047
/// encoded words.
pub fn encoded_words(mut text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.into();
    }
    let longest = if text.len() <= SINGLE_WORD_BYTES { text.len() } else { WORD_BYTES };
    let mut words = Vec::new();
    while !text.is_empty() {
        let word;
        (word, text) = text.split_at(text.floor_char_boundary(longest));
        words.push(format!("=?UTF-8?B?{}?=", BASE64.encode(word)));
    }
    words.join(" ").into()
}

/// Reverses [`encoded_words`]. Returns `None` unless the text consists of valid encoded words in
/// UTF-8.
pub(crate) fn decoded_words(text: &str) -> Option<String> {
    decoded_words_in(text, |charset| charset.eq_ignore_ascii_case("UTF-8"))
}

/// Decodes RFC 2047 encoded words whose charset `accepts` allows, or returns `None`. The bytes are
/// always read as UTF-8, whichever charset a word names.
pub fn decoded_words_in(text: &str, accepts: fn(&str) -> bool) -> Option<String> {
    let mut bytes = Vec::new();
    let mut rest = text.trim_ascii();
    while !rest.is_empty() {
        let (charset, fields) = rest.strip_prefix("=?")?.split_once('?')?;
        let (encoding, fields) = fields.split_once('?').filter(|_| accepts(charset))?;
        let (encoded, after) = fields.split_once("?=")?;
        match encoding {
            "B" | "b" => bytes.extend(BASE64.decode(encoded).ok()?),
            "Q" | "q" => bytes.extend(decoded_q(encoded)?),
            _ => return None,
        }
        rest = after.trim_ascii_start();
    }
    String::from_utf8(bytes).ok()
}

fn decoded_q(encoded: &str) -> Option<Vec<u8>> {
    let mut input = encoded.bytes();
    let mut bytes = Vec::new();
    while let Some(byte) = input.next() {
        let mut digit = || char::from(input.next()?).to_digit(16);
        bytes.push(match byte {
            b'=' => u8::try_from(digit()? * 16 + digit()?).ok()?,
            b'_' => b' ',
            _ => byte,
        });
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_words_are_decoded_whole_or_not_at_all() {
        let long = "é€".repeat(30);
        assert_eq!(decoded_words(&encoded_words(&long)), Some(long));
        assert_eq!(decoded_words("=?utf-8?q?=C3=A9_a b%?=").as_deref(), Some("é a b%"));
        for text in ["=?UTF-8?Q?a?= b =?UTF-8?Q?c?=", "=?UTF-8?Q?=ZZ?=", "=?UTF-8?X?a?=", "=?a?="] {
            assert_eq!(decoded_words(text), None, "{text}");
        }
    }
}
