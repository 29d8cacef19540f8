//! The redirects of a website. Pure.
//!
//! A request's key enters a `Location` only percent-encoded, and after the start of its path. So only a website's
//! configuration, an object's stored redirect or a trusted proxy can name another host.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    error::Error,
    metadata::rows::Object,
    protocol::{headers::REDIRECT, query::PATH},
};
use http::{HeaderValue, StatusCode, header};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::{
    configuration::{Replacement, Rule},
    hosts::{SiteHost, scheme},
};
use crate::api::errors::{S3Result, s3_error};

/// The maximum length of an object's `x-amz-website-redirect-location`, as on AWS.
const MAX_STORED_BYTES: usize = 2 << 10;
/// The characters that are percent-encoded when configured text is put in a URL. `?`, `#` and `%`
/// are kept, because applications route by `#!/`.
const OUTSIDE_URLS: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'\\');

/// A visitor's request to a website.
pub(super) struct Visit {
    pub(super) host: SiteHost,
    /// The host name that the visitor asked a trusted proxy for, if the proxy has said.
    pub(super) forwarded_host: Option<String>,
    pub(super) is_tls: bool,
    /// The requested key, before any index document's name is appended.
    pub(super) key: String,
    /// The query string as it was sent. Redirects preserve it, and nothing else reads it.
    pub(super) query: String,
}

/// Checks the header `x-amz-website-redirect-location` of a new object.
pub(in crate::api) fn check_stored(location: &str) -> S3Result<()> {
    if is_location(location) && location.len() <= MAX_STORED_BYTES {
        return Ok(());
    }
    Err(s3_error!(
        InvalidRedirectLocation,
        "{REDIRECT} must begin with /, http:// or https://, and have at most {MAX_STORED_BYTES} bytes"
    ))
}

fn is_location(text: &str) -> bool {
    ["/", "http://", "https://"].iter().any(|start| text.starts_with(start))
}

/// The redirect response for an object with a valid stored redirect, otherwise `None`. Earlier
/// releases stored any text there, and imports still do.
pub(super) fn of_object(object: &Object) -> Option<S3Result<Response>> {
    let location = object.metadata.headers.get(REDIRECT).filter(|it| is_location(it))?;
    Some(respond(StatusCode::MOVED_PERMANENTLY, url_text(location)))
}

impl Visit {
    pub(super) fn redirect_by(&self, rule: &Rule) -> S3Result<Response> {
        let path = match &rule.replacement {
            Replacement::None => encoded(&self.key),
            Replacement::Key(key) => url_text(key),
            Replacement::Prefix(prefix) => {
                let rest = self.key.strip_prefix(&rule.key_prefix).unwrap_or_default();
                url_text(prefix) + &encoded(rest)
            }
        };
        let is_tls = rule.is_tls.unwrap_or(self.is_tls);
        let absolute = |host: &str| format!("{}://{host}/{path}", scheme(is_tls));
        let location = match &rule.host {
            Some(host) => absolute(host),
            // A proxy may have replaced `Host`, so only a relative URL keeps the visitor's.
            None if is_tls == self.is_tls => on_same_host(&path),
            // These have no port, because it does not speak the other protocol.
            None => absolute(self.forwarded_host.as_ref().unwrap_or(&self.host.name)),
        };
        respond(rule.status, self.with_query(location))
    }

    /// Redirects to the same path with a trailing slash, which the relative links of an index
    /// document need.
    pub(super) fn redirect_to_directory(&self) -> S3Result<Response> {
        let path = on_same_host(&encoded(&self.key)) + "/";
        respond(StatusCode::FOUND, self.with_query(path))
    }

    fn with_query(&self, url: String) -> String {
        if self.query.is_empty() {
            return url;
        }
        let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}{}{fragment}", url_text(&self.query))
    }
}

/// The relative URL of an encoded path. A browser would interpret `//name` as a host.
fn on_same_host(path: &str) -> String {
    match path.strip_prefix('/') {
        Some(rest) => format!("/%2F{rest}"),
        None => format!("/{path}"),
    }
}

fn encoded(key: &str) -> String {
    utf8_percent_encode(key, PATH).to_string()
}

fn url_text(text: &str) -> String {
    utf8_percent_encode(text, OUTSIDE_URLS).to_string()
}

fn respond(status: StatusCode, location: String) -> S3Result<Response> {
    let location = HeaderValue::from_bytes(location.as_bytes()).map_err(Error::internal)?;
    Ok((status, [(header::LOCATION, location)]).into_response())
}
