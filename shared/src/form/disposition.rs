//! Writes and reads the file name in a `Content-Disposition` header.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::parameters::Parameters;

/// The bytes that RFC 8187 escapes in `filename*`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'!')
    .remove(b'#')
    .remove(b'$')
    .remove(b'&')
    .remove(b'+')
    .remove(b'-')
    .remove(b'.')
    .remove(b'^')
    .remove(b'_')
    .remove(b'`')
    .remove(b'|')
    .remove(b'~');

/// Formats a value such as `inline; filename=a.txt`. A name that is not plain ASCII goes into
/// `filename*`, after an approximation for programs such as curl that read only `filename`.
pub fn disposition(kind: &str, name: &[u8]) -> String {
    let is_printable = |character: &char| matches!(character, ' '..='~');
    let text = String::from_utf8_lossy(name);
    let ascii: String = text.chars().map(|it| if is_printable(&it) { it } else { '_' }).collect();
    let is_token = |byte: u8| byte.is_ascii_graphic() && !b"()<>@,;:\\\"/[]?=".contains(&byte);
    let plain = if ascii.bytes().all(is_token) {
        format!("{kind}; filename={ascii}")
    } else {
        format!("{kind}; filename=\"{}\"", ascii.replace('\\', "\\\\").replace('"', "\\\""))
    };
    // Readers would decode a name that looks like a MIME encoded word.
    if ascii.as_bytes() == name && !ascii.starts_with("=?") {
        return plain;
    }
    format!("{plain}; filename*=utf-8''{}", percent_encode(name, ESCAPED))
}

/// Returns the file name in a response's `Content-Disposition`, if it has one in UTF-8.
pub fn file_name(disposition: &str) -> Option<String> {
    let name = Parameters::parse(disposition.as_bytes()).file_name().ok()?;
    String::from_utf8(name).ok().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_name_that_is_not_ascii_has_an_ascii_form_too() {
        for (name, expected) in [
            ("a.txt", "inline; filename=a.txt"),
            ("a \"b\\.txt", "inline; filename=\"a \\\"b\\\\.txt\""),
            ("café.txt", "inline; filename=caf_.txt; filename*=utf-8''caf%C3%A9.txt"),
            ("a\r\n b", "inline; filename=\"a__ b\"; filename*=utf-8''a%0D%0A%20b"),
        ] {
            assert_eq!(disposition("inline", name.as_bytes()), expected);
        }
        assert_eq!(file_name("inline"), None);
    }

    proptest! {
        #[test]
        fn every_name_is_read_back(name in r#"(=\?utf-8\?B\?YQ==\?=|[a\\"; =*'%?é\t/]{1,12})"#) {
            prop_assert_eq!(file_name(&disposition("attachment", name.as_bytes())), Some(name));
        }
    }
}
