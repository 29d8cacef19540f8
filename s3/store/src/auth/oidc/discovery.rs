//! Fetches an identity provider's signing keys from the URL in its discovery document.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use bytes::Bytes;
use dulse_shared::net::address::is_loopback;
use http::{Request, StatusCode, header};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use url::Url;

use super::key_set::KeySet;
use crate::{
    metadata::access::identity::Provider,
    protocol::connection::{describe, http_client, parse_url},
};

/// The timeout for fetching the discovery document and the keys together.
const LIMIT: Duration = Duration::from_secs(5);
const MAX_DOCUMENT_BYTES: usize = 256 << 10;

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
}

/// Parses a URL, and requires HTTPS except on loopback. Anyone who could alter a provider's
/// response could forge tokens.
pub(crate) fn secure_url(text: &str) -> Result<Url, String> {
    let url = parse_url(text, ["http", "https"])?;
    if url.scheme() == "https" || url.host_str().is_some_and(is_loopback) {
        Ok(url)
    } else {
        Err("a URL must begin with https://, except on loopback".to_owned())
    }
}

pub(crate) async fn fetch_keys(provider: &Provider) -> Result<KeySet, String> {
    let late = |_| format!("no response within {} seconds", LIMIT.as_secs());
    timeout(LIMIT, discover(provider)).await.map_err(late)?
}

async fn discover(provider: &Provider) -> Result<KeySet, String> {
    let url = secure_url(&format!(
        "{}/.well-known/openid-configuration",
        provider.url.trim_end_matches('/')
    ))?;
    let configuration = serde_json::from_slice::<Configuration>(&get(provider, &url).await?);
    let configuration =
        configuration.map_err(|_| format!("{url} is not JSON with issuer and jwks_uri"))?;
    if configuration.issuer != provider.url {
        return Err(format!("{url} names another issuer"));
    }
    let keys_url = secure_url(&configuration.jwks_uri)
        .map_err(|cause| format!("invalid jwks_uri: {cause}"))?;
    if url.scheme() == "https" && keys_url.scheme() != "https" {
        return Err("invalid jwks_uri: it must begin with https://".to_owned());
    }
    let json = get(provider, &keys_url).await?;
    KeySet::parse(&json).or_else(|cause| {
        // A response that is not a key set may be a proxy's error page, which must not revoke any
        // key.
        if !serde_json::from_slice::<Value>(&json).is_ok_and(|it| it.get("keys").is_some()) {
            return Err(cause);
        }
        tracing::warn!(
            "the identity provider {} has no usable key, so its tokens are refused: {cause}",
            provider.url
        );
        Ok(KeySet::default())
    })
}

/// Fetches a document from the provider, without following redirects.
async fn get(provider: &Provider, url: &Url) -> Result<Bytes, String> {
    let certificates = provider.certificates.as_deref().filter(|_| url.scheme() == "https");
    let request = Request::get(url.as_str())
        .header(header::ACCEPT, "*/*")
        .header(header::USER_AGENT, "dulse");
    let request = request.body(Body::empty()).map_err(|error| describe(&error))?;
    let response = http_client(url, certificates)?.request(request).await;
    let response = response.map_err(|error| format!("{url}: {}", describe(&error)))?;
    if response.status() != StatusCode::OK {
        return Err(format!("{url} returned the status {}", response.status()));
    }
    let body = to_bytes(Body::new(response.into_body()), MAX_DOCUMENT_BYTES).await;
    body.map_err(|error| {
        format!("cannot read up to {MAX_DOCUMENT_BYTES} bytes from {url}: {}", describe(&error))
    })
}
