//! Serves the S3 port from the start, so that it answers liveness probes while its gateway waits for the cluster.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    extract::Request,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use dulse_s3::S3Port;
use dulse_shared::{
    clock::Clock,
    net::{metrics::RequestMetrics, port::Port, server::Answer, tasks::Tasks},
};
use futures_util::future::Either;

/// How long a request waits for the gateway to start before it fails. Scripts assume that an open
/// port means a started server.
const START_WAIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(20);
const STARTING: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>ServiceUnavailable</Code>\
    <Message>the server is starting, and waits for its cluster: try again</Message></Error>";

#[derive(Clone)]
pub struct StartingGateway {
    gateway: Arc<OnceLock<S3Port>>,
}

impl StartingGateway {
    pub fn serve(port: Port, metrics: RequestMetrics, tasks: &Tasks) -> Self {
        let starting = Self { gateway: Arc::default() };
        port.serve(starting.clone(), metrics, Clock::System, tasks);
        starting
    }

    /// Passes all requests to the gateway from now on.
    pub fn hand_over(self, gateway: S3Port) {
        self.gateway.get_or_init(|| gateway);
    }

    async fn respond_while_starting(&self, request: Request) -> Response {
        let unavailable = (
            StatusCode::SERVICE_UNAVAILABLE,
            [(header::CONTENT_TYPE, "application/xml")],
            STARTING,
        );
        let is_probe = request.method().is_safe()
            && request.uri().query().is_none()
            && !request.headers().contains_key(header::AUTHORIZATION);
        // MinIO's liveness route waits too: compose files start their applications when it passes.
        match request.uri().path() {
            "/healthz" if is_probe => return StatusCode::OK.into_response(),
            "/readyz" if is_probe => return unavailable.into_response(),
            _ => {}
        }
        match tokio::time::timeout(START_WAIT, self.started()).await {
            Ok(gateway) => gateway.answer(request).await,
            Err(_) => unavailable.into_response(),
        }
    }

    async fn started(&self) -> &S3Port {
        loop {
            match self.gateway.get() {
                Some(gateway) => return gateway,
                None => tokio::time::sleep(POLL_PAUSE).await,
            }
        }
    }
}

impl Answer for StartingGateway {
    const HAS_TITLES: bool = S3Port::HAS_TITLES;
    const MAX_HEADERS: Option<usize> = S3Port::MAX_HEADERS;
    const MAX_HEAD_BYTES: usize = S3Port::MAX_HEAD_BYTES;
    const NEEDS_REQUEST_INFO: bool = S3Port::NEEDS_REQUEST_INFO;

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        match self.gateway.get() {
            Some(gateway) => Either::Left(gateway.answer(request)),
            None => Either::Right(Box::pin(self.respond_while_starting(request))),
        }
    }
}
