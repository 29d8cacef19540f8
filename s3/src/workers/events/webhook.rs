//! Posts messages to a webhook over kept-alive connections. It follows no redirect and uses no proxy.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use tokio::time::timeout;

use crate::protocol::connection::{HttpClient, describe, http_client, parse_url};

/// A response's body is read only to reuse its connection, and only within these limits.
const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_LIMIT: Duration = Duration::from_secs(1);

pub(crate) struct Webhook {
    client: HttpClient<Full<Bytes>>,
    uri: Uri,
    headers: HeaderMap,
}

impl Webhook {
    pub(super) fn new(
        url: &str,
        token: Option<&str>,
        certificates: Option<&str>,
    ) -> Result<Self, String> {
        let url = parse_url(url, ["http", "https"])?;
        let client = http_client(&url, certificates)?;
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::USER_AGENT, HeaderValue::from_static("dulse"));
        if let Some(token) = token {
            let value = HeaderValue::try_from(format!("Bearer {token}"));
            headers.insert(header::AUTHORIZATION, value.map_err(|error| describe(&error))?);
        }
        let uri = url.as_str().parse().map_err(|cause| format!("invalid URL: {cause}"))?;
        Ok(Self { client, uri, headers })
    }

    pub(super) async fn post(&self, message: Vec<u8>) -> Result<(), String> {
        let mut request = Request::new(Full::from(message));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        let response = self.client.request(request).await.map_err(|error| describe(&error))?;
        let status = response.status();
        drop(
            timeout(BODY_LIMIT, Limited::new(response.into_body(), MAX_BODY_BYTES).collect()).await,
        );
        match status.is_success() {
            true => Ok(()),
            false => Err(format!("the webhook responded with {status}")),
        }
    }
}
