//! The query parameters of a request. Pure; unknown ones are ignored.
//!
//! Nothing is decoded or allocated until it is needed, because most requests have no parameters. An
//! invalid value gives an error that names the parameter.

use std::borrow::Cow;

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
        if self.is_empty() {
            return None;
        }
        let decode = |pair: &'a str| form_urlencoded::parse(pair.as_bytes()).next();
        // A token is long, so the values of other parameters are not decoded.
        let pair = self.0.split('&').find(|pair| {
            let key = pair.split_once('=').map_or(*pair, |(key, _)| key);
            // Decoding never lengthens a key.
            key.len() >= name.len()
                && decode(key).is_some_and(|(key, _)| key.eq_ignore_ascii_case(name))
        })?;
        decode(pair).map(|(_, value)| value)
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

#[cfg(test)]
mod tests {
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

    #[test]
    fn a_value_of_the_wrong_type_is_named() {
        let query = Query::new(Some("ts=soon&ttl="));
        assert_eq!(query.parsed::<u64>("ttl").unwrap(), None);
        let error = query.parsed::<u64>("ts").unwrap_err();
        assert!(error.message.contains("ts=soon"), "{error}");
    }
}
