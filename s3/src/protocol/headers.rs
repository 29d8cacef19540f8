//! The headers that carry an object's metadata, and how they spell text.

use std::borrow::Cow;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use percent_encoding::percent_decode_str;

pub(crate) const METADATA_PREFIX: &str = "x-amz-meta-";
pub(crate) const REDIRECT: &str = "x-amz-website-redirect-location";
/// Returned as they were sent.
pub(crate) const STORED_HEADERS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    REDIRECT,
];
/// RFC 2047 limits an encoded word to 75 characters.
const WORD_BYTES: usize = 45;
/// Up to this length a value is one word all the same, as `s3s` encodes it.
const SINGLE_WORD_BYTES: usize = 47;

/// UTF-8, or else Latin-1, in which Node.js and browsers send headers.
pub(crate) fn text_of(bytes: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(bytes)
        .map_or_else(|_| bytes.iter().copied().map(char::from).collect(), Cow::Borrowed)
}

/// Text that is not printable ASCII is sent as RFC 2047's encoded words, as AWS does.
pub(crate) fn encoded_words(mut text: &str) -> Cow<'_, str> {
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

/// Reverses [`encoded_words`]. None unless the text consists of valid encoded words in UTF-8.
pub(crate) fn decoded_words(text: &str) -> Option<String> {
    let mut bytes = Vec::new();
    for word in text.split_ascii_whitespace() {
        let fields = word.strip_prefix("=?")?.strip_suffix("?=")?;
        let (charset, rest) = fields.split_once('?')?;
        match rest.split_once('?').filter(|_| charset.eq_ignore_ascii_case("UTF-8"))? {
            ("B" | "b", encoded) => bytes.extend(BASE64.decode(encoded).ok()?),
            ("Q" | "q", encoded) => {
                let escaped = encoded.replace('%', "%25").replace('=', "%").replace('_', " ");
                bytes.extend(percent_decode_str(&escaped));
            }
            _ => return None,
        }
    }
    String::from_utf8(bytes).ok()
}
