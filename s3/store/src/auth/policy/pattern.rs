//! String patterns with the wildcards `*` and `?` and with `${variables}`. A variable's value never
//! acts as a wildcard.

use std::borrow::Cow;

use super::{key::Key, query::Query, work::Work};

/// The maximum number of wildcards and variables in a pattern, because matching may try each of
/// them at every position of the text.
const MAX_SPECIAL_TOKENS: usize = 16;

#[derive(Clone, Debug, Default)]
pub(super) struct Pattern(Vec<Token>);

#[derive(Clone, PartialEq, Eq, Debug)]
enum Token {
    Literal(String),
    AnyText,
    AnyChar,
    Variable { key: Key, default: Option<String> },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wildcards {
    Special,
    Literal,
}

impl Pattern {
    /// Parses a pattern that has wildcards but no variables.
    pub(super) fn wildcards(text: &str) -> Self {
        let mut pattern = Self::default();
        pattern.push_text(text, Wildcards::Special);
        pattern
    }

    pub(super) fn parse(mut text: &str, wildcards: Wildcards) -> Result<Self, String> {
        let mut pattern = Self::default();
        while let Some((before, rest)) = text.split_once("${") {
            pattern.push_text(before, wildcards);
            let (variable, after) = rest
                .split_once('}')
                .ok_or_else(|| format!("a variable in {text:?} lacks its }}"))?;
            match variable {
                "*" | "?" | "$" => pattern.push_text(variable, Wildcards::Literal),
                _ => pattern.0.push(parse_variable(variable)?),
            }
            text = after;
        }
        pattern.push_text(text, wildcards);
        let special = pattern.0.iter().filter(|token| !matches!(token, Token::Literal(_)));
        match special.count() {
            0..=MAX_SPECIAL_TOKENS => Ok(pattern),
            _ => {
                Err(format!("a string has more than {MAX_SPECIAL_TOKENS} wildcards and variables"))
            }
        }
    }

    fn push_text(&mut self, text: &str, wildcards: Wildcards) {
        for char in text.chars() {
            match (char, wildcards, self.0.last_mut()) {
                ('*', Wildcards::Special, Some(Token::AnyText)) => {}
                ('*', Wildcards::Special, _) => self.0.push(Token::AnyText),
                ('?', Wildcards::Special, _) => self.0.push(Token::AnyChar),
                (_, _, Some(Token::Literal(literal))) => literal.push(char),
                _ => self.0.push(Token::Literal(char.into())),
            }
        }
    }

    /// Whether the pattern has no wildcards or variables, and so matches exactly one string.
    pub(super) fn is_fixed(&self) -> bool {
        matches!(self.0[..], [] | [Token::Literal(_)])
    }

    /// Returns the literal text before the pattern's first wildcard or variable.
    pub(super) fn literal_start(&self) -> &str {
        match self.0.first() {
            Some(Token::Literal(literal)) => literal,
            _ => "",
        }
    }

    /// Returns the text before the pattern's first wildcard, with the query's values for its
    /// variables. `None` if a variable has no value.
    pub(super) fn expanded_start(&self, query: &Query<'_>) -> Option<String> {
        let is_text = |token: &&Token| !matches!(token, Token::AnyText | Token::AnyChar);
        self.0.iter().take_while(is_text).map(|token| token.text(Some(query))).collect()
    }

    pub(super) fn is_everything(&self) -> bool {
        self.0 == [Token::AnyText]
    }

    pub(super) fn has_wildcards(&self) -> bool {
        self.0.iter().any(|token| matches!(token, Token::AnyText | Token::AnyChar))
    }

    pub(super) fn variables(&self) -> impl Iterator<Item = &Key> {
        self.0.iter().filter_map(|token| match token {
            Token::Variable { key, .. } => Some(key),
            _ => None,
        })
    }

    /// Whether the pattern contains any literal text, besides wildcards and variables.
    pub(super) fn has_literal(&self) -> bool {
        self.0.iter().any(|token| matches!(token, Token::Literal(_)))
    }

    /// Whether every string that the pattern matches must contain this character.
    pub(super) fn requires(&self, char: char) -> bool {
        self.0.iter().any(|token| matches!(token, Token::Literal(text) if text.contains(char)))
    }

    /// Substitutes the variables in a pattern that has no wildcards. Returns `None` if a variable
    /// has no value.
    pub(super) fn expand<'a>(&'a self, query: &Query<'a>) -> Option<Cow<'a, str>> {
        query.work.spend(10);
        match &self.0[..] {
            [token] => token.text(Some(query)),
            tokens => {
                query.work.spend(40 * tokens.len());
                let text: Option<String> = tokens.iter().map(|it| it.text(Some(query))).collect();
                text.map(Cow::from)
            }
        }
    }

    /// Whether the pattern matches `text`, without variables and without charging a request's work
    /// limit. Use this only for short strings that do not come from a request.
    pub(super) fn matches_plain(&self, text: &str) -> bool {
        if self.is_fixed() {
            self.literal_start() == text
        } else {
            self.run(text, None, &Work::default())
        }
    }

    /// Whether the pattern matches `text`, with the query's values for its variables. If a variable
    /// has no value, nothing matches.
    pub(super) fn matches(&self, text: &str, query: &Query<'_>) -> bool {
        self.run(text, Some(query), query.work)
    }

    fn run(&self, text: &str, query: Option<&Query<'_>>, work: &Work) -> bool {
        // Check the literal suffix first, which avoids a search for patterns such as `*/*.pdf`.
        let (mut tokens, mut rest) = match &self.0[..] {
            [before @ .., Token::Literal(end)] => {
                work.spend_comparing(end.len());
                let Some(rest) = text.strip_suffix(&**end) else { return false };
                (before, rest)
            }
            tokens => (tokens, text),
        };
        // After a mismatch, the most recent `*` consumes one more character.
        let mut retry: Option<(&[Token], &str)> = None;
        while work.spend(4) {
            let step = match tokens {
                [] if rest.is_empty() => return true,
                [] => None,
                [Token::AnyText] => return true,
                [Token::AnyText, after @ ..] => {
                    let Some(rest) = skip_to_candidate(rest, after, work) else { return false };
                    retry = Some((tokens, rest));
                    Some((after, rest))
                }
                [Token::AnyChar, after @ ..] => skip_char(rest).map(|rest| (after, rest)),
                [token, after @ ..] => {
                    let Some(literal) = token.text(query) else { return false };
                    work.spend_comparing(literal.len());
                    rest.strip_prefix(&*literal).map(|rest| (after, rest))
                }
            };
            if step.is_none() {
                retry = retry.and_then(|(tokens, rest)| Some((tokens, skip_char(rest)?)));
            }
            let Some(next) = step.or(retry) else { return false };
            (tokens, rest) = next;
        }
        false
    }
}

impl Token {
    fn text<'a>(&'a self, query: Option<&Query<'a>>) -> Option<Cow<'a, str>> {
        match self {
            Self::Literal(literal) => Some(literal.into()),
            Self::Variable { key, default } => {
                query?.value(key).or(default.as_deref().map(Cow::from))
            }
            Self::AnyText | Self::AnyChar => None,
        }
    }
}

/// Skips to the first position in `text` at which `tokens` could match, judging by the first and
/// last byte of their leading literal.
fn skip_to_candidate<'a>(text: &'a str, tokens: &[Token], work: &Work) -> Option<&'a str> {
    let [Token::Literal(literal), ..] = tokens else { return Some(text) };
    let bytes = text.as_bytes();
    let literal = literal.as_bytes();
    let wanted = (literal.first()?, literal.last()?);
    let found = bytes.iter().zip(bytes.get(literal.len() - 1..)?).position(|ends| ends == wanted);
    work.spend(found.unwrap_or(text.len()));
    text.get(found?..)
}

fn skip_char(text: &str) -> Option<&str> {
    let mut chars = text.chars();
    chars.next().map(|_| chars.as_str())
}

/// Parses the inside of a `${…}` variable, which is `KEY` or `KEY, 'DEFAULT'`.
fn parse_variable(text: &str) -> Result<Token, String> {
    let (name, default) = match text.split_once(',') {
        None => (text, None),
        Some((name, quoted)) => {
            let default = quoted.trim().strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
            let unquoted = || format!("the default in ${{{text}}} must be in single quotes");
            (name, Some(default.ok_or_else(unquoted)?.to_owned()))
        }
    };
    match Key::parse(name.trim())? {
        Key::RequestTagKeys => Err(format!("{name} has several values, so it is no variable")),
        key => Ok(Token::Variable { key, default }),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn by_definition(pattern: &[char], text: &[char]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            (['*', rest @ ..], _) => (0..=text.len()).any(|at| by_definition(rest, &text[at..])),
            ([wanted, rest @ ..], [found, after @ ..]) => {
                (*wanted == '?' || wanted == found) && by_definition(rest, after)
            }
            (_, []) => false,
        }
    }

    proptest! {
        #[test]
        fn wildcards_match_by_their_definition(pattern in "[aé*?]{0,7}", text in "[aé*]{0,7}") {
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            let expected = by_definition(&chars(&pattern), &chars(&text));
            prop_assert_eq!(Pattern::wildcards(&pattern).matches_plain(&text), expected);
        }
    }
}
