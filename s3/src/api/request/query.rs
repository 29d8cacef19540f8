//! Query strings, and S3's percent-encoding.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
pub(crate) const COMPONENT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub(crate) const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// Decoded names and values, in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Query(pub(crate) Vec<(String, String)>);

impl Query {
    /// None unless it is percent-encoded UTF-8.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let decode = |text: &str| {
            Some(percent_decode_str(&text.replace('+', " ")).decode_utf8().ok()?.into_owned())
        };
        let pairs = text.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(name)?, decode(value)?))
        });
        pairs.collect::<Option<_>>().map(Self)
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.pairs().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }
}

/// Encoded and sorted, as SigV4 signs a query.
pub(crate) fn canonical<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let encode = |text| utf8_percent_encode(text, COMPONENT).to_string();
    let mut pairs: Vec<_> = pairs.map(|(name, value)| (encode(name), encode(value))).collect();
    pairs.sort_unstable();
    pairs.into_iter().map(|(name, value)| name + "=" + &value).collect::<Vec<_>>().join("&")
}

/// Whether a parameter is one that S3 leaves to clients, or jQuery's against caches.
pub(crate) fn is_tracking(name: &str) -> bool {
    name.starts_with("x-") || name.starts_with("X-") || name == "_"
}
