//! The parameters of `Content-Disposition` and `Content-Type`, as clients really write them. Pure.
//!
//! Values are bytes: a name in an undeclared legacy encoding, such as GBK, is kept as it was sent.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use percent_encoding::percent_decode;

use crate::form::text::{excerpt, latin1};

/// Why the file name in a `Content-Disposition` cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum InvalidFileName {
    #[error("the file name has no first section")]
    NoFirstSection,
    #[error("expected filename*=UTF-8''NAME, found {0:?}")]
    NoCharset(String),
}

/// The `name=value` pairs of a header, unquoted.
#[derive(Debug)]
pub struct Parameters<'a>(Vec<(&'a [u8], Vec<u8>)>);

impl<'a> Parameters<'a> {
    /// Parses a header's parameters. Tolerates a missing type, semicolon or closing quote, and
    /// unescaped quotes and backslashes.
    pub fn parse(header: &'a [u8]) -> Self {
        let mut rest = header;
        let mut parameters = Vec::new();
        while let Some(equals) = memchr::memchr(b'=', rest) {
            let mut words = rest[..equals].trim_ascii_end().rsplit(|byte| !is_name_byte(*byte));
            let name = words.next().unwrap_or_default();
            let after = rest[equals + 1..].trim_ascii_start();
            let value;
            (value, rest) = after.strip_prefix(b"\"").map_or_else(|| bare(after), quoted);
            parameters.push((name, value));
        }
        Self(parameters)
    }

    pub fn value(&self, name: &str) -> Option<&[u8]> {
        let found = self.0.iter().find(|(known, _)| known.eq_ignore_ascii_case(name.as_bytes()));
        found.map(|(_, value)| value.as_slice())
    }

    /// The boundary in a form's `Content-Type`. `None` if it is missing or empty.
    pub fn boundary(&self) -> Option<&[u8]> {
        self.value("boundary").filter(|boundary| !boundary.is_empty())
    }

    /// Whether the header has a non-empty `filename` parameter in any form, even an invalid one.
    pub fn names_a_file(&self) -> bool {
        self.0.iter().any(|(name, value)| {
            let stem = name.split(|byte| *byte == b'*').next().unwrap_or_default();
            stem.eq_ignore_ascii_case(b"filename") && !value.is_empty()
        })
    }

    /// The decoded file name, including any path before it. Empty if there is none.
    pub fn file_name(&self) -> Result<Vec<u8>, InvalidFileName> {
        let plain = self.value("filename").filter(|name| !name.is_empty());
        let plain = plain.map(|name| decode_mime_word(name).unwrap_or_else(|| name.to_vec()));
        let Some(extended) = self.value("filename*").filter(|name| !name.is_empty()) else {
            return plain.map_or_else(|| self.continued_name(), Ok);
        };
        // RFC 6266 makes `filename` the fallback for a `filename*` that is not understood.
        match (split_charset(extended), plain) {
            (Ok((charset, name)), _) => Ok(transcode(charset, percent_decode(name).collect())),
            (Err(_), Some(plain)) => Ok(plain),
            (Err(error), None) => Err(error),
        }
    }

    /// Joins a file name that is split into RFC 2231 sections: `filename*0`, `filename*1*` and so
    /// on.
    fn continued_name(&self) -> Result<Vec<u8>, InvalidFileName> {
        let mut name = Vec::new();
        let mut charset = &b""[..];
        for number in 0..MAX_SECTIONS {
            if let Some(section) = self.value(&format!("filename*{number}")) {
                name.extend_from_slice(section);
            } else if let Some(mut section) = self.value(&format!("filename*{number}*")) {
                if number == 0 {
                    (charset, section) = split_charset(section)?;
                }
                name.extend(percent_decode(section));
            } else if name.is_empty() && self.names_a_file() {
                return Err(InvalidFileName::NoFirstSection);
            } else {
                break;
            }
        }
        Ok(transcode(charset, name))
    }
}

/// The maximum number of RFC 2231 sections in a file name. More would make a name that is too long
/// to store.
const MAX_SECTIONS: usize = 256;

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'*' | b'-' | b'_')
}

/// Whether `rest` is empty, or begins with a semicolon or with the next parameter.
fn ends_value(rest: &[u8]) -> bool {
    // The lookahead is bounded, because this runs at every space and quote of a header.
    let mut ahead = rest.iter().take(64).skip_while(|byte| matches!(byte, b' ' | b'\t' | b','));
    match ahead.next() {
        None | Some(b';') => true,
        Some(first) => {
            first.is_ascii_alphabetic() && ahead.find(|byte| !is_name_byte(**byte)) == Some(&b'=')
        }
    }
}

/// Splits off an unquoted value, and returns it with the remaining text.
fn bare(text: &[u8]) -> (Vec<u8>, &[u8]) {
    let is_end = |at: &usize| matches!(text[*at], b';' | b' ' | b'\t') && ends_value(&text[*at..]);
    let (value, rest) = text.split_at((0..text.len()).find(is_end).unwrap_or(text.len()));
    (value.to_vec(), rest)
}

/// Splits off a quoted value up to its closing quote, and returns it with the remaining text.
/// Windows paths come without escapes, so a backslash escapes only a quote or another backslash.
fn quoted(mut rest: &[u8]) -> (Vec<u8>, &[u8]) {
    let mut value = Vec::new();
    loop {
        let byte;
        (byte, rest) = match rest {
            [] => return (value, rest),
            [b'"', after @ ..] if ends_value(after) => return (value, after),
            [b'\\', b'"'] => (b'\\', &rest[1..]),
            [b'\\', escaped @ (b'"' | b'\\'), after @ ..] => (*escaped, after),
            [byte, after @ ..] => (*byte, after),
        };
        value.push(byte);
    }
}

/// Splits `charset'language'percent-encoded` into its charset and its encoded text.
fn split_charset(extended: &[u8]) -> Result<(&[u8], &[u8]), InvalidFileName> {
    let mut fields = extended.splitn(3, |byte| *byte == b'\'');
    fields.next().zip(fields.nth(1)).ok_or_else(|| InvalidFileName::NoCharset(excerpt(extended)))
}

/// Decodes a MIME encoded word, `=?charset?B?base64?=`, which .NET uses for non-ASCII names.
fn decode_mime_word(name: &[u8]) -> Option<Vec<u8>> {
    let mut fields = name.strip_prefix(b"=?")?.strip_suffix(b"?=")?.splitn(3, |byte| *byte == b'?');
    let charset = fields.next()?;
    let encoding = fields.next()?;
    let text = fields.next()?;
    let decoded = BASE64.decode(text).ok().filter(|_| encoding.eq_ignore_ascii_case(b"b"))?;
    Some(transcode(charset, decoded))
}

fn transcode(charset: &[u8], name: Vec<u8>) -> Vec<u8> {
    if charset.eq_ignore_ascii_case(b"iso-8859-1") { latin1(&name).into_bytes() } else { name }
}

/// The last segment of a path with either kind of slash.
pub fn base_name(path: &[u8]) -> &[u8] {
    let is_utf8 = std::str::from_utf8(path).is_ok();
    let mut start = 0;
    let mut follows_lead_byte = false;
    for (at, byte) in path.iter().enumerate() {
        if *byte == b'/' || (*byte == b'\\' && !follows_lead_byte) {
            start = at + 1;
        }
        // In GBK, Big5 and Shift JIS, the second byte of a character may equal a backslash.
        follows_lead_byte = !is_utf8 && !follows_lead_byte && !byte.is_ascii();
    }
    &path[start..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_is_read_in_every_spelling() {
        let cases: &[(&[u8], &[u8])] = &[
            (b"attachment; filename=a b.txt", b"a b.txt"),
            (b"filename=\"a.txt\"", b"a.txt"),
            (b"attachment; FileName = a.txt ; x=y", b"a.txt"),
            (b"form-data; name=\"f\" filename=\"a.txt\"", b"a.txt"),
            (b"form-data; name=f filename=a.txt", b"a.txt"),
            (b"form-data; name=\"x; filename=b\"; flag; filename=a", b"a"),
            (b"inline; filename=\"a;\\\"b\"; x=y", b"a;\"b"),
            (b"inline; filename=\"a \"b\".txt\"", b"a \"b\".txt"),
            (b"inline; filename=\"unclosed", b"unclosed"),
            (b"inline; filename=\"C:\\dir\\a.txt\"", b"a.txt"),
            (b"inline; filename=\"../../etc/passwd\"", b"passwd"),
            (b"inline; filename=\"C:\\\xd6\xd0\\\x95\\\"", b"\x95\\"),
            (b"inline; filename=\"caf\xe9.txt\"", b"caf\xe9.txt"),
            (b"inline; filename=x; filename*=UTF-8''%E6%96%87.jpg", "文.jpg".as_bytes()),
            (b"inline; filename*=ISO-8859-1'fr'caf%E9", "café".as_bytes()),
            (b"inline; filename*=broken; filename=a", b"a"),
            (b"inline; filename*0*=utf-8''%C3; filename*1*=%BC; filename*2=.c", "ü.c".as_bytes()),
            (b"inline; filename=\"=?utf-8?B?w7w/?=\"", "ü?".as_bytes()),
            (b"attachment", b""),
        ];
        for (header, name) in cases {
            let parameters = Parameters::parse(header);
            assert_eq!(base_name(&parameters.file_name().unwrap()), *name, "{}", excerpt(header));
            assert_eq!(parameters.names_a_file(), !name.is_empty(), "{}", excerpt(header));
        }
    }

    #[test]
    fn an_invalid_file_name_is_an_error() {
        for header in ["inline; filename*=a.txt", "inline; filename*1=a.txt"] {
            assert!(Parameters::parse(header.as_bytes()).file_name().is_err(), "{header}");
        }
    }
}
