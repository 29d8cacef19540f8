//! Text with the wildcards `*` and `?` and with `${variables}`. A variable's value is never a wildcard.

use std::borrow::Cow;

use super::key::{Context, Key};

/// Matching tries each of them at every position of the text.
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
    /// A pattern without variables.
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

    /// Whether it matches exactly one text.
    pub(super) fn is_fixed(&self) -> bool {
        matches!(self.0[..], [] | [Token::Literal(_)])
    }

    /// What precedes its first wildcard or variable.
    pub(super) fn literal_start(&self) -> &str {
        match self.0.first() {
            Some(Token::Literal(literal)) => literal,
            _ => "",
        }
    }

    /// The text of a pattern without wildcards. None if a variable has no value.
    pub(super) fn expand(&self, context: &dyn Context) -> Option<String> {
        self.0.iter().map(|token| token.text(context)).collect()
    }

    pub(super) fn matches_plain(&self, text: &str) -> bool {
        self.matches(text, &Vec::new())
    }

    /// A pattern with a variable that has no value matches nothing.
    pub(super) fn matches(&self, text: &str, context: &dyn Context) -> bool {
        let (mut tokens, mut rest) = (&self.0[..], text);
        // After a mismatch, the latest `*` takes one more character.
        let mut retry: Option<(&[Token], &str)> = None;
        loop {
            let step = match tokens {
                [] if rest.is_empty() => return true,
                [] => None,
                [Token::AnyText] => return true,
                [Token::AnyText, Token::Literal(end)] => return rest.ends_with(&**end),
                [Token::AnyText, after @ ..] => {
                    let Some(rest) = skip_to_candidate(rest, after) else { return false };
                    retry = Some((tokens, rest));
                    Some((after, rest))
                }
                [Token::AnyChar, after @ ..] => skip_char(rest).map(|rest| (after, rest)),
                [Token::Literal(literal), after @ ..] => {
                    rest.strip_prefix(&**literal).map(|rest| (after, rest))
                }
                [token, after @ ..] => {
                    let Some(literal) = token.text(context) else { return false };
                    rest.strip_prefix(&*literal).map(|rest| (after, rest))
                }
            };
            if step.is_none() {
                retry = retry.and_then(|(tokens, rest)| Some((tokens, skip_char(rest)?)));
            }
            let Some(next) = step.or(retry) else { return false };
            (tokens, rest) = next;
        }
    }
}

impl Token {
    fn text<'a>(&'a self, context: &'a dyn Context) -> Option<Cow<'a, str>> {
        match self {
            Self::Literal(literal) => Some(literal.into()),
            Self::Variable { key, default } => {
                context.value(key).or(default.as_deref().map(Cow::from))
            }
            Self::AnyText | Self::AnyChar => None,
        }
    }
}

/// The first position from which `tokens` may match.
fn skip_to_candidate<'a>(text: &'a str, tokens: &[Token]) -> Option<&'a str> {
    match tokens {
        [Token::Literal(literal), ..] => text.get(text.find(literal.chars().next()?)?..),
        _ => Some(text),
    }
}

fn skip_char(text: &str) -> Option<&str> {
    let mut chars = text.chars();
    chars.next().map(|_| chars.as_str())
}

/// `KEY`, or `KEY, 'DEFAULT'`.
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

    #[test]
    fn a_variable_is_literal_text_and_has_an_optional_default() {
        let context = vec![(Key::UserName, "*".to_owned())];
        let matches = |pattern, text| {
            Pattern::parse(pattern, Wildcards::Special).unwrap().matches(text, &context)
        };
        assert!(matches("home/${aws:username}/*", "home/*/file"));
        assert!(!matches("home/${aws:username}/*", "home/bob/file"));
        assert!(!matches("*${aws:Referer}*", "anything"));
        assert!(matches("${aws:Referer, 'none'}/${?}${$}", "none/?$"));
        assert!(!matches("${*}", "text"));
    }
}
