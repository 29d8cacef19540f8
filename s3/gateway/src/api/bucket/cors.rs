//! CORS: which cross-origin requests are allowed, by the bucket's rules or else by the gateway's
//! defaults.
//!
//! A presigned URL also works without a browser, so any web page may use one, as the masters' file
//! browser does.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    error::Error,
    metadata::{bucket::buckets, rows::Bucket, xml::Element},
};
use dulse_shared::net::caching::Vary;
use http::{HeaderMap, HeaderName, HeaderValue, Method, header};

use super::settings::{DeclaredAs, OnImport, Setting};
use crate::{
    api::{
        documents::{
            schema::{Schema, int32, parent, text},
            xml_body::integer,
        },
        error_codes::ErrorCode,
        errors::{S3Result, s3_error},
        request::{
            head::Head,
            origin::{PRESIGNED, RequestOrigin},
        },
    },
    gateway::Gateway,
};

const MAX_RULES: usize = 100;
const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

const RULE: Schema = parent(
    "CORSRule",
    &[
        text("ID"),
        text("AllowedHeader").repeated(),
        text("AllowedMethod").required().repeated(),
        text("AllowedOrigin").required().repeated(),
        text("ExposeHeader").repeated(),
        int32("MaxAgeSeconds"),
    ],
);
pub const CORS: Setting = Setting {
    subresource: "cors",
    schema: parent("CORSConfiguration", &[RULE.required().repeated()]),
    absent: ErrorCode::NoSuchCORSConfiguration,
    validate: |_, configuration| validate(configuration),
    on_import: OnImport::Overwrite,
    declared_as: Some(DeclaredAs {
        label: "CORS rules",
        change: "set CORS rules",
        rule: Some("CORSRule"),
    }),
};

/// A gateway's default CORS rules, for buckets that have none and for requests without a bucket.
#[derive(Default)]
pub struct DefaultCors(Vec<Rule>);

impl DefaultCors {
    pub(in crate::api) fn of(configuration: &Element) -> Self {
        Self(configuration.children.iter().map(Rule::of).collect())
    }

    /// Sets `Vary: Origin` if there are default rules. Otherwise a browser could serve a script the
    /// response that it cached for an image, which has no CORS headers.
    pub(in crate::api) fn set_vary(&self, headers: &mut HeaderMap) {
        if !self.0.is_empty() {
            Vary::ORIGIN.add_to(headers);
        }
    }
}

/// Like [`DefaultCors::set_vary`], for a bucket's own rules and for a presigned URL.
pub(in crate::api) fn set_vary(bucket: &Bucket, origin: &RequestOrigin, headers: &mut HeaderMap) {
    let is_presigned = origin.signing.is_some_and(|signing| signing.place == PRESIGNED);
    if is_presigned || bucket.settings.contains_key(CORS.schema.name) {
        Vary::ORIGIN.add_to(headers);
    }
}

#[derive(Clone, Default)]
struct Rule {
    allowed_headers: Vec<String>,
    allowed_methods: Vec<String>,
    allowed_origins: Vec<String>,
    expose_headers: Vec<String>,
    max_age_secs: Option<i64>,
}

impl Rule {
    fn of(rule: &Element) -> Self {
        let texts = |name| rule.children_named(name).map(|child| child.text.clone()).collect();
        Self {
            allowed_headers: texts("AllowedHeader"),
            allowed_methods: texts("AllowedMethod"),
            allowed_origins: texts("AllowedOrigin"),
            expose_headers: texts("ExposeHeader"),
            max_age_secs: integer(rule, "MaxAgeSeconds"),
        }
    }
}

/// Rejects a CORS configuration with too many rules, or with a rule that could never match.
pub(in crate::api) fn validate(configuration: &Element) -> S3Result<()> {
    if configuration.children.len() > MAX_RULES {
        return Err(s3_error!(InvalidRequest, "a bucket can have at most {MAX_RULES} CORS rules"));
    }
    for rule in configuration.children.iter().map(Rule::of) {
        if let Some(method) = rule
            .allowed_methods
            .iter()
            .find(|it| !METHODS.contains(&it.as_str()) && *it != "OPTIONS")
        {
            return Err(s3_error!(
                InvalidRequest,
                "invalid AllowedMethod {method:?}: use {}",
                METHODS.join(", ")
            ));
        }
        let mut patterns = rule.allowed_origins.iter().chain(&rule.allowed_headers);
        if let Some(pattern) = patterns.find(|pattern| pattern.matches('*').count() > 1) {
            return Err(s3_error!(
                InvalidRequest,
                "the CORS pattern {pattern:?} has more than one wildcard"
            ));
        }
    }
    Ok(())
}

/// The origin, method and headers of a cross-origin request.
pub(in crate::api) struct CorsRequest {
    bucket: String,
    origin: String,
    method: String,
    headers: Vec<String>,
    is_presigned: bool,
}

impl CorsRequest {
    /// Parses a cross-origin request or a preflight. `None` if the request is neither.
    pub(in crate::api) fn of(head: &Head) -> Option<Self> {
        let text = |name: HeaderName| head.header(name.as_str()).map(str::to_owned);
        // AWS honours this header outside preflights too. That is safe, because no web page can set
        // it.
        let own_method = || (head.method != Method::OPTIONS).then(|| head.method.to_string());
        let method = text(header::ACCESS_CONTROL_REQUEST_METHOD).or_else(own_method)?;
        let headers = text(header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
        let headers = headers.split(',').map(|name| name.trim().to_ascii_lowercase());
        Some(Self {
            bucket: head.bucket.clone(),
            origin: text(header::ORIGIN)?,
            method,
            headers: headers.filter(|name| !name.is_empty()).collect(),
            is_presigned: head.is_presigned(),
        })
    }

    fn is_allowed_by(&self, rule: &Rule) -> bool {
        let names = &rule.allowed_headers;
        rule.allowed_methods.iter().any(|method| method.as_str() == self.method)
            && rule.allowed_origins.iter().any(|origin| matches(origin, &self.origin))
            && self
                .headers
                .iter()
                .all(|header| names.iter().any(|name| matches(&name.to_ascii_lowercase(), header)))
    }
}

/// Whether `text` matches `pattern`, which has at most one `*` wildcard.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => {
            text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end)
        }
    }
}

/// Responds to a CORS preflight request.
pub(in crate::api) async fn preflight(
    gateway: &Gateway,
    defaults: &DefaultCors,
    head: &Head,
) -> S3Result<Response> {
    let asked = CorsRequest::of(head).ok_or_else(|| {
        s3_error!(
            InvalidRequest,
            "a CORS preflight request requires the Origin and Access-Control-Request-Method \
             headers"
        )
    })?;
    let mut headers = HeaderMap::new();
    if allow(gateway, defaults, &asked, &mut headers).await {
        Ok(headers.into_response())
    } else {
        Err(s3_error!(
            AccessForbidden,
            "no CORS rule of the bucket allows this origin, method and headers"
        ))
    }
}

async fn matching_rule(
    gateway: &Gateway,
    defaults: &DefaultCors,
    asked: &CorsRequest,
) -> Option<Rule> {
    match buckets::find(gateway.store(), &asked.bucket).await {
        Ok(bucket) if bucket.settings.contains_key(CORS.schema.name) => {
            let configuration = CORS.of(&asked.bucket, &bucket).ok()?;
            configuration.children.iter().map(Rule::of).find(|rule| asked.is_allowed_by(rule))
        }
        Ok(_) | Err(Error::NoSuchBucket) => {
            defaults.0.iter().find(|rule| asked.is_allowed_by(rule)).cloned()
        }
        // Do not fall back to the defaults: the bucket may have stricter rules.
        Err(_) => None,
    }
}

/// Adds the CORS response headers, and returns whether the cross-origin request is allowed.
pub(in crate::api) async fn allow(
    gateway: &Gateway,
    defaults: &DefaultCors,
    asked: &CorsRequest,
    headers: &mut HeaderMap,
) -> bool {
    Vary::ORIGIN.add_to(headers);
    let mut rule = match matching_rule(gateway, defaults, asked).await {
        Some(rule) => rule,
        None if asked.is_presigned => {
            Rule { allowed_methods: vec![asked.method.clone()], ..Rule::default() }
        }
        None => return false,
    };
    if asked.is_presigned {
        // One invalid name would make a browser ignore the whole list.
        rule.expose_headers.retain(|name| HeaderName::try_from(name).is_ok());
        rule.expose_headers.push("*".to_owned());
    }
    let is_named =
        rule.allowed_origins.iter().any(|origin| origin != "*" && matches(origin, &asked.origin));
    let is_any = !is_named && !asked.is_presigned;
    let origin = if is_any { "*" } else { &asked.origin };
    let mut set = |name: HeaderName, text: String| {
        if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
            headers.insert(name, value);
        }
    };
    set(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned());
    set(header::ACCESS_CONTROL_ALLOW_METHODS, rule.allowed_methods.join(", "));
    if is_named {
        set(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true".to_owned());
    }
    if !asked.headers.is_empty() {
        set(header::ACCESS_CONTROL_ALLOW_HEADERS, asked.headers.join(", "));
    }
    if !rule.expose_headers.is_empty() {
        set(header::ACCESS_CONTROL_EXPOSE_HEADERS, rule.expose_headers.join(", "));
    }
    if let Some(secs) = rule.max_age_secs {
        set(header::ACCESS_CONTROL_MAX_AGE, secs.to_string());
    }
    true
}
