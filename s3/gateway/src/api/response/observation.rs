//! Counts and logs each request exactly once, when its response has ended or its client has gone.

use std::{
    error::Error,
    iter::successors,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{
    body::{Body, HttpBody},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{
    clock::{BootTime, Clock},
    net::{metrics::Metrics, server::RequestInfo},
    traffic::TrafficCounter,
};
use hyper::body::{Frame, SizeHint};
use prometheus_client::metrics::{
    counter::Counter,
    family::Family,
    histogram::{Histogram, exponential_buckets},
};

use super::access_log::{AccessLog, Entry, PendingLine, timestamp};
use crate::api::request::body::RequestBody;

/// The status that is logged when a client disconnects before the response, as in nginx.
const CLIENT_CLOSED: u16 = 499;
/// The name prefixes of read-only operations.
const READS: [&str; 5] = ["Get", "Head", "List", "Preflight", "Unknown"];

type ByOperation = [(&'static str, &'static str); 1];
type ByStatus = [(&'static str, u16); 1];

pub(crate) struct Observer {
    clock: Clock,
    pub(crate) log: Option<Arc<AccessLog>>,
    requests: Family<(ByOperation, ByStatus), Counter>,
    latency: Family<ByOperation, Histogram>,
    received_bytes: Family<ByOperation, Counter>,
    sent_bytes: Family<ByOperation, Counter>,
    /// The request and byte counts that are reported to the masters.
    pub(crate) traffic: TrafficCounter,
    pub(crate) client_errors: Counter,
}

impl Observer {
    pub(crate) fn new(metrics: &Metrics, log: Option<AccessLog>, clock: Clock) -> Self {
        let dropped = log.as_ref().map(|log| log.dropped.clone()).unwrap_or_default();
        metrics.add(
            "s3_access_log_dropped_lines",
            "Access log lines that could not be written",
            dropped,
        );
        let latency: Family<ByOperation, Histogram> =
            Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.000_25, 4.0, 10)));
        let observer = Self {
            clock,
            log: log.map(Arc::new),
            traffic: TrafficCounter::default(),
            client_errors: Counter::default(),
            requests: metrics.add(
                "s3_requests",
                "Requests, by `operation` and `status`",
                Family::default(),
            ),
            latency: metrics.add(
                "s3_request_duration_seconds",
                "Latency until the end of the response body, by `operation`",
                latency,
            ),
            received_bytes: metrics.add(
                "s3_received_bytes",
                "Bytes of request bodies, by `operation`",
                Family::default(),
            ),
            sent_bytes: metrics.add(
                "s3_sent_bytes",
                "Bytes of response bodies, by `operation`",
                Family::default(),
            ),
        };
        // Create one series in each family, because an empty family is not exported.
        let operation = [("operation", "GetObject")];
        drop(observer.requests.get_or_create(&(operation, [("status", 200)])));
        drop(observer.latency.get_or_create(&operation));
        drop(observer.received_bytes.get_or_create(&operation));
        drop(observer.sent_bytes.get_or_create(&operation));
        observer
    }

    fn count_traffic(&self, entry: &Entry, latency: std::time::Duration) {
        let is_read = READS.iter().any(|prefix| entry.operation.starts_with(prefix));
        let bytes = if is_read { entry.bytes_sent } else { entry.bytes_received };
        // 501 is not a server error: clients get it when they probe for features.
        let is_server_error = entry.status >= 500 && entry.status != 501;
        self.traffic.note(is_read, is_server_error, bytes, latency);
        if entry.status >= 400 && !is_server_error {
            self.client_errors.inc();
        }
    }
}

/// A request in progress, which is counted and logged on drop.
pub(crate) struct Observation {
    pub(crate) entry: Entry,
    observer: Arc<Observer>,
    started: BootTime,
    request: RequestBody,
    response: Body,
}

impl Observation {
    pub(crate) fn begin(
        observer: Arc<Observer>,
        connection: &http::Extensions,
        request: RequestBody,
    ) -> Self {
        let info = connection.get::<RequestInfo>();
        let entry = Entry {
            request_id: info.map(|info| info.id.to_string()).unwrap_or_default(),
            remote: info.and_then(|info| info.peer).map(|peer| peer.ip()),
            operation: "Unknown",
            status: CLIENT_CLOSED,
            line: observer.log.clone().map(|log| Arc::new(PendingLine::new(log))),
            ..Entry::default()
        };
        Self { entry, started: observer.clock.boot(), observer, request, response: Body::empty() }
    }

    /// Logs a failure on the server's side.
    pub(crate) fn log_failure(&self, cause: &str) {
        let Entry { request_id, operation, bucket, key, status, .. } = &self.entry;
        let target = format!("{bucket}/{key}");
        let message = format!(
            "S3 {operation} of {target:?} failed: {}",
            cause.replace(char::is_control, " ")
        );
        match status {
            // Clients probe for features.
            501 => tracing::info!(%request_id, status, "{message}"),
            503 => tracing::warn!(%request_id, status, "{message}"),
            _ => tracing::error!(%request_id, status, "{message}"),
        }
    }

    pub(crate) fn attach(mut self, response: Response) -> Response {
        self.entry.status = response.status().as_u16();
        self.entry.note_versions(response.headers());
        response.map(|body| {
            self.response = body;
            Body::new(self)
        })
    }
}

/// The error that aborts an endless response when the gateway stops. That is routine, so it is not
/// counted or logged as a failure.
#[derive(Debug, thiserror::Error)]
#[error("the gateway is stopping")]
pub(crate) struct Stopping;

impl Stopping {
    fn is_cause_of(error: &(dyn Error + 'static)) -> bool {
        successors(Some(error), |&error| error.source()).any(<dyn Error>::is::<Self>)
    }
}

impl HttpBody for Observation {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.response).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                self.entry.bytes_sent += frame.data_ref().map_or(0, |data| data.len() as u64)
            }
            Some(Err(cause)) if Stopping::is_cause_of(cause) => {}
            Some(Err(cause)) => {
                (self.entry.status, self.entry.error) = (500, Some("ResponseAborted".to_owned()));
                self.log_failure(&cause.to_string());
            }
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.response.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.response.size_hint()
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        let Self { entry, observer, .. } = self;
        let latency = observer.clock.since(self.started);
        let operation = [("operation", entry.operation)];
        entry.bytes_received = self.request.received_bytes();
        observer.requests.get_or_create(&(operation, [("status", entry.status)])).inc();
        observer.latency.get_or_create(&operation).observe(latency.as_secs_f64());
        observer.received_bytes.get_or_create(&operation).inc_by(entry.bytes_received);
        observer.sent_bytes.get_or_create(&operation).inc_by(entry.bytes_sent);
        observer.count_traffic(entry, latency);
        if let Some(line) = entry.line.take() {
            entry.time = timestamp(&observer.clock);
            entry.latency_ms = latency.as_micros() as f64 / 1_000.0;
            line.finish(std::mem::take(entry));
        }
    }
}
