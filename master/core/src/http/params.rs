//! Request parameters, from the query string and from a URL-encoded body, which takes precedence.
//!
//! Names are case-insensitive. Unknown ones are ignored, because clients send more than any one
//! server understands. A value that cannot be parsed is an error that names its parameter.

use std::{convert::Infallible, fmt::Display, str::FromStr, time::Duration};

use axum::{
    body::{Body, HttpBody},
    extract::FromRequestParts,
    http::{HeaderMap, header, request::Parts},
};
use bytes::Bytes;
use dulse_shared::{
    id::{Collection, ReplicaPlacement, Ttl},
    wire::{Code, DiskType, Problem, QueryFlag},
};
use http_body_util::{BodyExt, Limited};

use super::state::HttpState;
use crate::{assign::AssignRequest, placement::check_copies, volume_layout::LayoutKey};

/// The maximum size of a form body. A real form has a few hundred bytes.
const MAX_FORM_BYTES: usize = 64 << 10;
/// The deadline for reading a form.
const FORM_LIMIT: Duration = Duration::from_secs(10);
/// The maximum length of a disk type's name, which appears in pages and in every volume's
/// configuration.
const MAX_DISK_TYPE_BYTES: usize = 32;

/// A request's decoded parameters, in order of precedence.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Params(Vec<Param>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct Param {
    name: String,
    value: String,
}

impl Params {
    /// Parses the parameters of a query string alone.
    pub fn from_query(query: Option<&str>) -> Self {
        Self(decode_pairs(query.unwrap_or_default().as_bytes()))
    }

    /// Reads the parameters from the body and the query string. A body that is not a form must not
    /// contain parameters.
    pub async fn read(
        query: Option<&str>,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<Self, Problem> {
        let Self(from_query) = Self::from_query(query);
        if body.size_hint().exact() == Some(0) {
            return Ok(Self(from_query));
        }
        let body_type = body_type(headers);
        if body_type.starts_with("multipart/") {
            return Err(bad_request(
                "this route does not accept multipart forms: send parameters in the query string \
                 or a URL-encoded body (with curl, use -d instead of -F)",
            ));
        }
        let form = read_form(body, FORM_LIMIT).await?;
        if body_type != "application/x-www-form-urlencoded" {
            // Clients also send `{}` or `null` for no body.
            if form.contains(&b'=') || form.contains(&b':') {
                return Err(bad_request(
                    "cannot read parameters from this request body: send them in the query string, \
                     or with Content-Type: application/x-www-form-urlencoded",
                ));
            }
            return Ok(Self(from_query));
        }
        let mut pairs = decode_pairs(&form);
        pairs.extend(from_query);
        Ok(Self(pairs))
    }

    fn find(&self, name: &str) -> Option<&Param> {
        self.0.iter().find(|param| param.name.eq_ignore_ascii_case(name))
    }

    /// The names and values of all parameters.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|param| (param.name.as_str(), param.value.as_str()))
    }

    /// The value of a parameter. An empty one counts as absent.
    pub fn value(&self, name: &str) -> Option<&str> {
        Some(self.find(name)?.value.as_str()).filter(|value| !value.is_empty())
    }

    /// Whether a parameter is present, with or without a value.
    pub(super) fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// A boolean parameter; false if it is missing.
    pub(super) fn flag(&self, name: &str) -> Result<bool, Problem> {
        Ok(self.parsed(name)?.is_some_and(|QueryFlag(is_set)| is_set))
    }

    pub(super) fn parsed<T: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Problem> {
        let Some(value) = self.value(name) else { return Ok(None) };
        let invalid = |error| bad_request(format!("invalid parameter {name}={value}: {error}"));
        value.parse().map(Some).map_err(invalid)
    }

    /// Parses the `collection` parameter. Invalid UTF-8 is refused, because replacement characters
    /// would make different names equal.
    pub fn collection(&self) -> Result<Option<Collection>, Problem> {
        if self
            .find("collection")
            .is_some_and(|param| param.value.contains(char::REPLACEMENT_CHARACTER))
        {
            return Err(bad_request("invalid parameter collection: the name must be UTF-8"));
        }
        self.parsed("collection")
    }

    /// The layout that `collection`, `replication`, `ttl` and `disk` select.
    pub fn layout_key(
        &self,
        placement_of: impl Fn(&Collection) -> ReplicaPlacement,
        default_disk: DiskType,
    ) -> Result<LayoutKey, Problem> {
        let collection = self.collection()?.unwrap_or_default();
        let placement = self.parsed("replication")?.unwrap_or_else(|| placement_of(&collection));
        // These tune SeaweedFS's volume files. They are validated, but have no effect here.
        self.parsed::<i64>("preallocate")?;
        self.parsed::<u32>("memoryMapMaxSizeMb")?;
        check_copies(placement).map_err(bad_request)?;
        Ok(LayoutKey {
            collection,
            placement,
            ttl: self.parsed("ttl")?.unwrap_or(Ttl::NONE),
            disk: self.disk()?.unwrap_or(default_disk),
        })
    }

    pub(super) fn disk(&self) -> Result<Option<DiskType>, Problem> {
        self.value("disk").map(disk_type).transpose()
    }

    pub(super) fn assign_request(&self, state: &HttpState) -> Result<AssignRequest, Problem> {
        let volumes_to_grow = self.parsed("writableVolumeCount")?;
        let data_bytes = self.parsed("dataSize")?.unwrap_or(0);
        Ok(AssignRequest {
            count: self.count()?,
            skipped_keys: 0,
            key: self.layout_key(
                |collection| state.cluster.placement_of(collection),
                state.default_disk(),
            )?,
            follows_default: self.follows_default(),
            location: self.location_filter(),
            data_bytes: state.max_needle_bytes.min(data_bytes),
            volumes_to_grow,
            local_server: None,
        })
    }

    pub fn follows_default(&self) -> bool {
        self.value("replication").is_none()
    }

    /// The number of fids that the `count` parameter asks for, which is at least 1.
    fn count(&self) -> Result<u64, Problem> {
        Ok(self.parsed("count")?.unwrap_or(1).max(1))
    }
}

/// As a handler's argument, `Params` is extracted from the query string alone.
impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::from_query(head.uri.query()))
    }
}

pub fn bad_request(error: impl Display) -> Problem {
    Problem::new(Code::BadRequest, error.to_string())
}

fn disk_type(text: &str) -> Result<DiskType, Problem> {
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    if text.len() > MAX_DISK_TYPE_BYTES || !text.bytes().all(is_name) {
        let message = format!(
            "invalid disk type {text:?}: expected up to {MAX_DISK_TYPE_BYTES} letters, digits, _ \
             or -, for example ssd"
        );
        return Err(Problem::new(Code::BadRequest, message));
    }
    Ok(DiskType(text.to_ascii_lowercase()))
}

async fn read_form(body: Body, limit: Duration) -> Result<Bytes, Problem> {
    let form = Limited::new(body, MAX_FORM_BYTES).collect();
    let Ok(form) = tokio::time::timeout(limit, form).await else {
        let message = format!(
            "reading the parameters in the request body timed out after {} seconds: try again, or \
             use the query string",
            limit.as_secs()
        );
        return Err(Problem::new(Code::TooSlow, message));
    };
    let form = form.map_err(|error| {
        let message = format!(
            "cannot read the parameters in the request body ({error}): send at most \
             {MAX_FORM_BYTES} bytes, or use the query string"
        );
        Problem::new(Code::BadRequest, message)
    })?;
    Ok(form.to_bytes())
}

/// The `Content-Type` in lower case, without its parameters.
fn body_type(headers: &HeaderMap) -> String {
    let kind = headers.get(header::CONTENT_TYPE).map(|kind| kind.as_bytes());
    let kind = String::from_utf8_lossy(kind.unwrap_or_default());
    kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

fn decode_pairs(text: &[u8]) -> Vec<Param> {
    let param = |(name, value)| Param { name, value };
    form_urlencoded::parse(text).into_owned().map(param).collect()
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn fuzz_parameters_are_read_as_sent_or_refused(
            name in "[cC][oO]llection",
            collection in vec(prop_oneof![any::<u8>(), b'a'..=b'z'], 0..8),
            junk in "((count|TTL|disk|replication)=|[&=%+0-9a-fé-]){0,16}",
        ) {
            let query = format!("{name}={}&{junk}", percent_encode(&collection, NON_ALPHANUMERIC));
            let params = Params::from_query(Some(&query));
            if let Ok(key) = params.layout_key(|_| "000".parse().unwrap(), DiskType::default()) {
                prop_assert_eq!(key.collection.as_str().as_bytes(), collection);
            }
            if let (Ok(count), Some(text)) = (params.count(), params.value("count")) {
                prop_assert_eq!(Ok(u128::from(count)), text.parse::<u128>().map(|it| it.max(1)));
            }
        }
    }

    #[test]
    fn names_and_values_are_decoded_and_empty_ones_count_as_absent() {
        let params = Params::from_query(Some("a=1&b=x+y%2Fz&c&d=&a=2&&=v"));
        assert_eq!(params.value("a"), Some("1"), "the first wins");
        assert_eq!(params.value("b"), Some("x y/z"));
        assert_eq!((params.value("c"), params.value("d")), (None, None));
        assert!(params.has("c") && !params.has("e"));
    }

    #[test]
    fn a_count_is_at_least_one() {
        for (query, count) in [("", 1), ("count=0", 1), ("count=", 1), ("Count=7", 7)] {
            let params = Params::from_query(Some(query));
            assert_eq!(params.count().unwrap(), count, "{query}");
        }
    }

    #[test]
    fn a_layout_is_read_from_its_parameters() {
        let params = Params::from_query(Some("collection=pics&replication=1&ttl=24h&disk=SSD"));
        let key = params.layout_key(|_| "000".parse().unwrap(), DiskType::default()).unwrap();
        assert_eq!(key.collection.as_str(), "pics");
        assert_eq!(key.placement.to_string(), "001");
        assert_eq!(key.ttl.to_string(), "1d");
        assert_eq!(key.disk.0, "ssd");
        for bad in ["collection=a/b", "replication=9999", "ttl=3x", "disk=a%20b"] {
            let params = Params::from_query(Some(bad));
            let refused = params.layout_key(|_| "000".parse().unwrap(), DiskType::default());
            assert_eq!(refused.unwrap_err().code, Code::BadRequest, "{bad}");
        }
    }

    #[tokio::test]
    async fn an_urlencoded_body_wins_over_the_query_and_parameters_in_another_body_are_refused() {
        let mut headers = HeaderMap::new();
        let body = || Body::from("count=5");
        let params = Params::read(Some("count=2"), &headers, "{}".into()).await.unwrap();
        assert_eq!(params.value("count"), Some("2"));
        for other in [body(), r#"{"count":5}"#.into()] {
            let refused = Params::read(Some("count=2"), &headers, other).await;
            assert_eq!(refused.unwrap_err().code, Code::BadRequest);
        }
        let kind = "application/x-www-form-urlencoded; charset=utf-8";
        headers.insert(header::CONTENT_TYPE, kind.parse().unwrap());
        let params = Params::read(Some("count=2&ttl=1m"), &headers, body()).await.unwrap();
        assert_eq!((params.value("count"), params.value("ttl")), (Some("5"), Some("1m")));
        let long = Body::from(vec![b'a'; MAX_FORM_BYTES + 1]);
        let refused = Params::read(None, &headers, long).await;
        assert_eq!(refused.unwrap_err().code, Code::BadRequest);
        let silent = Body::from_stream(futures_util::stream::pending::<std::io::Result<Bytes>>());
        let refused = read_form(silent, Duration::from_millis(20)).await;
        assert_eq!(refused.unwrap_err().code, Code::TooSlow);
    }
}
