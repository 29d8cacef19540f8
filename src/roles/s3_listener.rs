//! The S3 port, which answers liveness probes while its gateway still waits for the cluster, and the console's.

use std::{
    net::SocketAddr,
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
    net::{
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        port::Port,
        server::Answer,
        tasks::Tasks,
    },
};
use futures_util::future::Either;

use crate::{
    flags::S3Settings,
    process::{Exit, one_line},
};

/// Scripts take an open port for a started server, so their first request waits this long for it.
const START_WAIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(20);
const STARTING: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>ServiceUnavailable</Code>\
    <Message>the server is starting, and waits for its cluster: try again</Message></Error>";

/// Where a gateway listens.
#[derive(Clone, Copy)]
pub(super) struct GatewayPorts {
    pub(super) s3: SocketAddr,
    pub(super) console: Option<SocketAddr>,
}

#[derive(Clone)]
pub(super) struct S3Listener {
    pub(super) ports: GatewayPorts,
    /// Its connections, and the work that their requests have begun.
    pub(super) requests: Tasks,
    gateway: Arc<OnceLock<S3Port>>,
}

impl S3Listener {
    pub(super) async fn open(
        at: &Listening,
        settings: &S3Settings,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let failed = |error| Exit::Failed(one_line(&error));
        let port = Port::open_for_clients(at, settings.port, "--s3-port").await.map_err(failed)?;
        let mut ports = GatewayPorts { s3: port.address, console: None };
        if let Some(address) = &settings.console {
            let at =
                Listening { bind: address.host.as_ref().unwrap_or(&at.bind).clone(), ..at.clone() };
            let console = Port::open_for_clients(&at, address.port, "--s3-console").await;
            let console = console.map_err(failed)?;
            ports.console = Some(console.address);
            let routes = dulse_master::console_routes(ports.s3.port());
            console.serve(
                routes,
                RequestMetrics::register(metrics, "console"),
                Clock::System,
                tasks,
            );
        }
        let listener = Self { ports, requests: tasks.independent(), gateway: Arc::default() };
        port.serve(
            listener.clone(),
            RequestMetrics::register(metrics, "s3"),
            Clock::System,
            &listener.requests,
        );
        Ok(listener)
    }

    /// Passes all requests to the gateway from now on.
    pub(super) fn hand_over(self, gateway: S3Port) {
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

impl Answer for S3Listener {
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
