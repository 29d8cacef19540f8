//! Parses the file that `MINIO_CONFIG_ENV_FILE` names. Nothing in a value is expanded.

/// The words that mark a variable as a secret, whose value may well contain ` #`. Stripping a
/// comment from such a value logs a warning.
const SECRETS: [&str; 3] = ["PASSWORD", "SECRET", "TOKEN"];

/// Parses `NAME=VALUE` lines into pairs. The error is only the number of the bad line, because its
/// text may be a secret.
pub(super) fn parse(text: &str) -> Result<Vec<(&str, &str)>, usize> {
    let mut variables = Vec::new();
    let lines = text.lines().flat_map(|line| line.split('\r')).map(str::trim);
    for (number, line) in (1_usize..).zip(lines) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, rest) =
            line.strip_prefix("export").unwrap_or(line).split_once('=').ok_or(number)?;
        let name = name.trim();
        variables.push((name, quoted(rest.trim()).unwrap_or_else(|| before_comment(name, rest))));
    }
    Ok(variables)
}

/// The content of a quoted value, which ends at the first matching quote that is followed by
/// nothing but a comment. None if `text` is not quoted.
fn quoted(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|first| ['"', '\''].contains(first))?;
    let inner = &text[1..];
    let is_end = |at: &usize| {
        let rest = &inner[at + 1..];
        rest.is_empty() || (rest.starts_with([' ', '\t']) && rest.trim_start().starts_with('#'))
    };
    inner.match_indices(quote).map(|(at, _)| at).find(is_end).map(|at| &inner[..at])
}

/// Strips a trailing comment from the unquoted value of the variable `name`. As in a shell, `#`
/// begins a comment only after white space.
fn before_comment<'a>(name: &str, text: &'a str) -> &'a str {
    let mut marks = text.match_indices('#').map(|(at, _)| &text[..at]);
    let Some(value) = marks.find(|before| before.ends_with([' ', '\t'])) else { return text };
    if SECRETS.iter().any(|word| name.contains(word)) {
        tracing::warn!(
            "a comment ends the value of {}: if the # is part of it, put it in quotes",
            name.escape_debug()
        );
    }
    value
}
