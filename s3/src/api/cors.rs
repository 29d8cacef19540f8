//! CORS: what pages of other origins may do, by the rules of a bucket.
//!
//! A presigned URL works without a browser too, so any page may use one, as the masters' file browser does.

use axum::{
    body::Body,
    extract::Request,
    response::{IntoResponse, Response},
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use s3s::dto::{CORSConfiguration, CORSRule};

use super::{query::parameter, settings};
use crate::gateway::Gateway;

/// What a link has that is signed, with version 4 or 2. What has one is never taken for a request without a key.
const SIGNATURES: [&str; 2] = ["X-Amz-Signature", "Signature"];

/// What a page asks for.
pub(super) struct CorsRequest {
    bucket: String,
    origin: String,
    method: String,
    headers: Vec<String>,
    is_presigned: bool,
}

impl CorsRequest {
    /// Of a request that comes from a page, or asks whether another may.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let text = |name: HeaderName| {
            request.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
        };
        let method = match *request.method() {
            Method::OPTIONS => text(header::ACCESS_CONTROL_REQUEST_METHOD)?,
            ref method => method.to_string(),
        };
        let headers = text(header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or_default();
        let headers = headers.split(',').map(|name| name.trim().to_ascii_lowercase());
        Some(Self {
            bucket: request.uri().path().split('/').nth(1)?.to_owned(),
            origin: text(header::ORIGIN)?,
            method,
            headers: headers.filter(|name| !name.is_empty()).collect(),
            is_presigned: request.uri().query().is_some_and(|query| {
                SIGNATURES.iter().any(|name| parameter(query, name).is_some())
            }),
        })
    }

    fn is_allowed_by(&self, rule: &CORSRule) -> bool {
        let names = rule.allowed_headers.as_deref().unwrap_or_default();
        rule.allowed_methods.iter().any(|method| method.as_str() == self.method)
            && rule.allowed_origins.iter().any(|origin| matches(origin, &self.origin))
            && self
                .headers
                .iter()
                .all(|header| names.iter().any(|name| matches(&name.to_ascii_lowercase(), header)))
    }
}

/// Whether a text is as a pattern with at most one star has it.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == text,
        Some((start, end)) => {
            text.len() >= start.len() + end.len() && text.starts_with(start) && text.ends_with(end)
        }
    }
}

/// The answer to a browser that asks whether it may send a request.
pub(super) async fn preflight(gateway: &Gateway, asked: &CorsRequest) -> Response {
    let mut headers = HeaderMap::new();
    let is_allowed = allow(gateway, asked, &mut headers).await;
    let status = if is_allowed { StatusCode::OK } else { StatusCode::FORBIDDEN };
    (status, headers, Body::empty()).into_response()
}

async fn rule(gateway: &Gateway, asked: &CorsRequest) -> Option<CORSRule> {
    if asked.is_presigned {
        return Some(CORSRule {
            allowed_methods: vec![asked.method.clone()],
            allowed_origins: vec![asked.origin.clone()],
            expose_headers: Some(vec!["*".to_owned()]),
            ..CORSRule::default()
        });
    }
    let CORSConfiguration { cors_rules } =
        settings::get(gateway.store(), &asked.bucket).await.ok()?;
    cors_rules.into_iter().find(|rule| asked.is_allowed_by(rule))
}

/// Says in the headers of an answer what a page may do with it; whether it may have sent the request.
pub(super) async fn allow(gateway: &Gateway, asked: &CorsRequest, headers: &mut HeaderMap) -> bool {
    let Some(rule) = rule(gateway, asked).await else { return false };
    let is_any = rule.allowed_origins.iter().any(|origin| origin == "*");
    let origin = if is_any { "*" } else { &asked.origin };
    let methods: Vec<&str> = rule.allowed_methods.iter().map(|method| method.as_str()).collect();
    let mut set = |name: HeaderName, text: String| {
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(name, value);
        }
    };
    set(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.to_owned());
    set(header::ACCESS_CONTROL_ALLOW_METHODS, methods.join(", "));
    set(header::VARY, "Origin".to_owned());
    if !asked.headers.is_empty() {
        set(header::ACCESS_CONTROL_ALLOW_HEADERS, asked.headers.join(", "));
    }
    if let Some(names) = &rule.expose_headers {
        set(header::ACCESS_CONTROL_EXPOSE_HEADERS, names.join(", "));
    }
    if let Some(secs) = rule.max_age_seconds {
        set(header::ACCESS_CONTROL_MAX_AGE, secs.to_string());
    }
    true
}
