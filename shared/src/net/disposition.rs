//! Reads the `Content-Disposition` of a download.

use percent_encoding::percent_decode_str;

/// Returns the file name in a `Content-Disposition` header. Prefers the extended `filename*` form.
pub fn file_name(disposition: &str) -> Option<String> {
    let lower = disposition.to_ascii_lowercase();
    if let Some(start) = lower.find("filename*=utf-8''") {
        let escaped = disposition.get(start + "filename*=utf-8''".len()..)?;
        let escaped = escaped.split(';').next()?.trim();
        let name = percent_decode_str(escaped).decode_utf8();
        return name.ok().map(|name| name.into_owned());
    }
    let start = lower.find("filename=")? + "filename=".len();
    let value = disposition.get(start..)?.trim();
    let Some(quoted) = value.strip_prefix('"') else {
        return value.split(';').next().map(|name| name.trim().to_owned());
    };
    let mut name = String::new();
    let mut characters = quoted.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => return Some(name),
            '\\' => name.extend(characters.next()),
            other => name.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_read_in_every_form() {
        for (header, name) in [
            ("inline; filename=a.txt", Some("a.txt")),
            ("inline; filename=\"a \\\"b\\\".txt\"", Some("a \"b\".txt")),
            ("attachment; filename*=UTF-8''%C3%BC.txt; x=y", Some("ü.txt")),
            ("inline", None),
            ("inline; filename=\"open", None),
        ] {
            assert_eq!(file_name(header).as_deref(), name, "{header}");
        }
    }
}
