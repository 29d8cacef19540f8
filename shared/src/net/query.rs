//! The query parameters of a request. Pure; unknown ones are ignored.
//!
//! Nothing is decoded or allocated until it is needed, because most requests have no parameters. An
//! invalid value gives an error that names the parameter.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

use crate::wire::{Code, Problem, QueryFlag};

/// The query of a request, undecoded.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    /// Wraps a raw query string. `None` stands for a request without a query.
    pub fn new(query: Option<&'a str>) -> Self {
        Self(query.unwrap_or_default())
    }

    /// Whether there are no parameters at all.
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The first value of a parameter, decoded. Names are compared without regard to case.
    pub fn value(self, name: &str) -> Option<Cow<'a, str>> {
        let mut found = self.named(|found| found.eq_ignore_ascii_case(name));
        found.next().map(|(_, value)| value)
    }

    /// The decoded names and values of the parameters whose names are wanted. The values of the
    /// others are not decoded, because a token is long.
    pub fn named(
        self,
        is_wanted: impl Fn(&str) -> bool,
    ) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
        self.0.split_terminator('&').filter_map(move |pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name);
            is_wanted(&name).then(|| (name, decode(value)))
        })
    }

    /// Parses a boolean parameter, in any letter case. An empty value counts as missing.
    pub fn flag(self, name: &str) -> Result<Option<bool>, Problem> {
        Ok(self.parsed(name)?.map(|QueryFlag(is_set)| is_set))
    }

    /// Whether a boolean parameter is valid and true.
    pub fn is_true(self, name: &str) -> bool {
        matches!(self.flag(name), Ok(Some(true)))
    }

    /// Whether the request has `cm=false`, and so addresses a chunk manifest itself instead of the
    /// chunked file.
    pub fn wants_raw_manifest(self) -> Result<bool, Problem> {
        Ok(self.flag("cm")? == Some(false))
    }

    /// Parses a parameter as a `T`. An empty value counts as missing.
    pub fn parsed<T: std::str::FromStr>(self, name: &str) -> Result<Option<T>, Problem>
    where
        T::Err: std::fmt::Display,
    {
        let Some(value) = self.value(name).filter(|value| !value.is_empty()) else {
            return Ok(None);
        };
        let parsed = value.parse();
        parsed.map(Some).map_err(|error| {
            Problem::new(Code::BadRequest, format!("invalid parameter {name}={value}: {error}"))
        })
    }
}

/// Decodes a name or a value as a form's. Most have nothing to decode.
fn decode(text: &str) -> Cow<'_, str> {
    if memchr::memchr2(b'%', b'+', text.as_bytes()).is_none() {
        return Cow::Borrowed(text);
    }
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned().into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn values_are_decoded_and_names_have_no_case() {
        let query = Query::new(Some("a=1&Response-Content-Type=text%2Fplain&b=x+y&flag&ttl="));
        assert_eq!(query.value("response-content-type").as_deref(), Some("text/plain"));
        assert_eq!(query.value("b").as_deref(), Some("x y"));
        assert_eq!(query.value("flag").as_deref(), Some(""));
        assert_eq!(query.value("c"), None);
        assert_eq!(Query::new(Some("&=c&%63=d=e&c=f")).value("c").as_deref(), Some("d=e"));
        assert!(query.is_true("a") && !query.is_true("b"));
    }

    proptest! {
        #[test]
        fn a_query_is_decoded_as_a_form_is(query in "([a=&+%é]|%2[6B5]|%3D|%C3|%A9){0,12}") {
            let ours: Vec<_> = Query::new(Some(&query)).named(|name| !name.is_empty()).collect();
            let form = form_urlencoded::parse(query.as_bytes());
            let form: Vec<_> = form.filter(|(name, _)| !name.is_empty()).collect();
            prop_assert_eq!(ours, form);
        }
    }

    #[test]
    fn a_value_of_the_wrong_type_is_named() {
        let query = Query::new(Some("ts=soon&ttl="));
        assert_eq!(query.parsed::<u64>("ttl").unwrap(), None);
        let error = query.parsed::<u64>("ts").unwrap_err();
        assert!(error.message.contains("ts=soon"), "{error}");
    }
}
