//! Extracts `search_path` from libpq's `options` parameter, so that each transaction can set it. A
//! pooler refuses or ignores settings in a connection's startup message.

/// libpq's `options` parameter, split into `search_path` and everything else.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Options {
    /// A `SET LOCAL search_path` statement with its semicolon, or an empty string.
    pub(super) settings: String,
    /// The remaining options, which are sent in the startup message.
    pub(super) others: String,
}

impl Options {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut settings = String::new();
        let mut others = Vec::new();
        let mut words = words(text).into_iter();
        while let Some(mut word) = words.next() {
            if word == "-c" {
                word.extend(words.next());
            }
            let setting = word.strip_prefix("-c").or_else(|| word.strip_prefix("--"));
            match setting.and_then(|it| it.split_once('=')) {
                Some((name, path))
                    if name.replace('-', "_").eq_ignore_ascii_case("search_path") =>
                {
                    settings = format!("SET LOCAL search_path = {}; ", identifiers(path)?);
                }
                _ => others.push(word),
            }
        }
        let others: Vec<String> = others.iter().map(|word| escaped(word)).collect();
        Ok(Self { settings, others: others.join(" ") })
    }
}

/// Splits at whitespace that is not escaped with a backslash.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' => word.extend(chars.next()),
            _ if char.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(char),
        }
    }
    words.into_iter().chain([word]).filter(|word| !word.is_empty()).collect()
}

/// Escapes one option for the startup message. `-c` becomes a separate argument, because some
/// proxies accept no other form.
fn escaped(word: &str) -> String {
    let word = word.replace('\\', r"\\").replace(' ', r"\ ");
    word.strip_prefix("-c").map_or(word.clone(), |setting| format!("-c {setting}"))
}

/// Parses a `search_path` value as the server does, and returns the list with every schema name
/// quoted for SQL.
fn identifiers(path: &str) -> Result<String, String> {
    let mut is_quoted = false;
    let names = path.split(|char| {
        is_quoted ^= char == '"';
        char == ',' && !is_quoted
    });
    let quoted = names.map(|name| {
        let name = name.trim_ascii();
        let name = match name.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
            Some(inner) => inner.replace("\"\"", "\""),
            None => name.to_ascii_lowercase(),
        };
        if name.is_empty() || name.contains(char::is_control) {
            Err("search_path must be a comma-separated list of schemas".to_owned())
        } else {
            Ok(format!("\"{}\"", name.replace('"', "\"\"")))
        }
    });
    Ok(quoted.collect::<Result<Vec<_>, _>>()?.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_path_becomes_a_statement_and_other_options_stay() {
        for (text, schemas, others) in [
            ("-c search_path=One", r#""one""#, ""),
            (r#"-csearch_path="A,\ ""b",$user --cluster=x"#, r#""A, ""b", "$user""#, "--cluster=x"),
            (r#"-c a=b\ c  --search-path=x";DROP"#, r#""x"";drop""#, r"-c a=b\ c"),
        ] {
            let settings = format!("SET LOCAL search_path = {schemas}; ");
            assert_eq!(Options::parse(text), Ok(Options { settings, others: others.to_owned() }));
        }
        assert_eq!(Options::parse(""), Ok(Options::default()));
        assert!(Options::parse("-c search_path=a,,b").is_err());
    }
}
