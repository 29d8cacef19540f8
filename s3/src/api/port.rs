//! The port on which S3 is answered.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    response::{IntoResponse, Response},
};
use dulse_shared::net::{metrics::Metrics, server::Answer};
use http::{HeaderValue, Method, StatusCode, header};
use s3s::{
    config::{S3Config, StaticConfigProvider},
    service::{S3Service, S3ServiceBuilder},
};
use tokio::sync::Semaphore;

use super::{
    chunked::limit_chunks,
    cors,
    xml_body::{self, MAX_XML_BYTES},
};
use crate::gateway::Gateway;

/// A form's file is taken into memory as well,
const MAX_FORM_BYTES: u64 = 64 << 20;
/// before anybody knows who sends it: so many at a time,
const MAX_FORMS: usize = 8;
/// each for so long.
const FORM_LIMIT: Duration = Duration::from_secs(300);

/// Where load balancers ask whether this gateway can answer, and Prometheus what it does.
const READY: &str = "/readyz";
const ALIVE: &str = "/healthz";
const METRICS: &str = "/metrics";

/// What answers there.
pub struct S3Port {
    service: S3Service,
    gateway: Gateway,
    metrics: Option<Metrics>,
    forms: Semaphore,
}

impl S3Port {
    /// A port for a gateway; `metrics` are those of the process, unless it shows them elsewhere.
    pub fn new(gateway: Gateway, metrics: Option<Metrics>) -> Self {
        let mut config = S3Config::default();
        config.xml_max_body_size = MAX_XML_BYTES;
        config.post_object_max_file_size = MAX_FORM_BYTES;
        let mut service = S3ServiceBuilder::new(gateway.clone());
        service.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        service.set_auth(gateway.clone());
        service.set_access(gateway.clone());
        Self { service: service.build(), gateway, metrics, forms: Semaphore::new(MAX_FORMS) }
    }

    async fn serve(&self, request: Request) -> Response {
        let answer = self.service.call(request.map(s3s::Body::http_body_unsync)).await;
        answer.map_or_else(
            |error| {
                tracing::error!("S3: {error:?}");
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            },
            |answer| answer.map(Body::new),
        )
    }

    async fn serve_form(&self, request: Request) -> Response {
        let Ok(_place) = self.forms.try_acquire() else {
            let again = [(header::RETRY_AFTER, "5")];
            return (StatusCode::SERVICE_UNAVAILABLE, again).into_response();
        };
        let answer = tokio::time::timeout(FORM_LIMIT, self.serve(request)).await;
        answer.unwrap_or_else(|_| StatusCode::REQUEST_TIMEOUT.into_response())
    }
}

fn is_form(request: &Request) -> bool {
    let kind = request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let form = b"multipart/form-data";
    request.method() == Method::POST
        && kind
            .and_then(|kind| kind.get(..form.len()))
            .is_some_and(|kind| kind.eq_ignore_ascii_case(form))
}

/// Whether a request asks if it may send a body that it has not. It is answered at once, and botocore then takes
/// what comes next on the connection for a part of that answer.
fn is_empty_but_asks(request: &Request) -> bool {
    request.headers().contains_key(header::EXPECT) && request.body().is_end_stream()
}

impl Answer for S3Port {
    /// Clients take the names of metadata as they come.
    const HAS_TITLES: bool = false;

    async fn answer(&self, request: Request) -> Response {
        if request.headers().contains_key("service-worker") {
            // It would see what everybody else asks for.
            return StatusCode::FORBIDDEN.into_response();
        }
        let origin = cors::CorsRequest::of(&request);
        if request.method() == Method::OPTIONS {
            return match &origin {
                Some(asked) => cors::preflight(&self.gateway, asked).await,
                None => StatusCode::BAD_REQUEST.into_response(),
            };
        }
        let is_plain = request.method().is_safe()
            && request.uri().query().is_none()
            && !request.headers().contains_key(header::AUTHORIZATION);
        match request.uri().path() {
            READY if is_plain => {
                return match self.gateway.store().catalog().get(&[]).await {
                    Ok(_) => StatusCode::OK.into_response(),
                    Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
                };
            }
            ALIVE if is_plain => return StatusCode::OK.into_response(),
            METRICS if is_plain && let Some(metrics) = &self.metrics => return metrics.response(),
            _ => {}
        }
        let is_misread = is_empty_but_asks(&request);
        let request = xml_body::record(limit_chunks(request));
        let mut answer = match is_form(&request) {
            true => self.serve_form(request).await,
            false => self.serve(request).await,
        };
        if is_misread {
            answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(asked) = origin {
            cors::allow(&self.gateway, &asked, answer.headers_mut()).await;
        }
        answer
    }
}
