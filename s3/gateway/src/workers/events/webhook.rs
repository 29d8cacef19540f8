//! Posts messages to a webhook over kept-alive connections. It follows no redirect and uses no proxy.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use dulse_s3_store::protocol::connection::{HttpClient, describe, http_client, parse_url};
use dulse_shared::clock::Clock;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use tokio::time::timeout;

use super::failure::{Failure, Fault};

/// The most of a response's body that is read, within `BODY_LIMIT`. The body is read only so that
/// the connection can be reused.
const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_LIMIT: Duration = Duration::from_secs(1);
/// The pause after a 429 without `Retry-After`. `MAX_PAUSE` is the longest that a webhook can ask
/// for.
const DEFAULT_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(600);

pub struct Webhook {
    client: HttpClient<Full<Bytes>>,
    uri: Uri,
    headers: HeaderMap,
    has_responded: AtomicBool,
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
            // As in MinIO, a token of two words is a scheme and its credentials.
            let scheme = if token.split_whitespace().count() == 2 { "" } else { "Bearer " };
            let value = HeaderValue::from_bytes([scheme, token].concat().as_bytes());
            headers.insert(header::AUTHORIZATION, value.map_err(|error| describe(&error))?);
        }
        let uri = url.as_str().parse().map_err(|cause| format!("invalid URL: {cause}"))?;
        Ok(Self { client, uri, headers, has_responded: AtomicBool::new(false) })
    }

    pub(super) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    pub(super) async fn post(&self, message: Vec<u8>) -> Result<(), Failure> {
        let mut request = Request::new(Full::from(message));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        let response = self.client.request(request).await;
        let (head, body) =
            response.map_err(|error| Fault::Unavailable.because(describe(&error)))?.into_parts();
        self.has_responded.store(true, Ordering::Relaxed);
        drop(timeout(BODY_LIMIT, Limited::new(body, MAX_BODY_BYTES).collect()).await);
        if head.status.is_success() {
            return Ok(());
        }
        let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(Clock::default().wall_ns());
        let fault = fault_of(head.status, retry_after(&head.headers, now));
        Err(fault.because(format!("the webhook responded with {}", head.status)))
    }
}

/// Classifies a webhook's error status. A 500 counts as a rejection, because an error in a
/// consumer's own code usually depends on the event.
fn fault_of(status: StatusCode, retry_after: Option<Duration>) -> Fault {
    match (status.as_u16(), retry_after) {
        (429 | 503, Some(pause)) => Fault::Busy(pause.min(MAX_PAUSE)),
        (429, None) => Fault::Busy(DEFAULT_PAUSE),
        (300..=399 | 401 | 403..=405 | 407 | 501..=503, _) => Fault::Unavailable,
        (408 | 504, _) => Fault::TimedOut,
        _ => Fault::Rejected,
    }
}

fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until_date)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_given_in_seconds_or_as_a_date_and_is_limited() {
        let now = httpdate::parse_http_date("Thu, 31 Jan 2030 12:00:00 GMT").unwrap();
        for (text, pause_secs) in [
            ("30", 30),
            ("Thu, 31 Jan 2030 12:01:00 GMT", 60),
            ("Thu, 31 Jan 2030 11:00:00 GMT", 1),
            ("99999999999", 600),
            ("soon", 1),
        ] {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
            let fault = fault_of(StatusCode::TOO_MANY_REQUESTS, retry_after(&headers, now));
            assert_eq!(fault, Fault::Busy(Duration::from_secs(pause_secs)), "{text}");
        }
    }
}
