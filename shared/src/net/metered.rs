//! Request metrics for callers in the same process, which bypass the listener.

use axum::{extract::Request, response::Response};

use super::{metrics::RequestMetrics, server::Answer};
use crate::clock::Clock;

/// Wraps a request handler, and records its requests in the metrics as a listener would.
#[derive(Clone, Debug)]
pub struct Metered<A> {
    routes: A,
    metrics: RequestMetrics,
    clock: Clock,
}

impl<A> Metered<A> {
    pub fn new(routes: A, metrics: RequestMetrics, clock: Clock) -> Self {
        Self { routes, metrics, clock }
    }
}

impl<A: Answer> Answer for Metered<A> {
    async fn answer(&self, request: Request) -> Response {
        let start = self.clock.boot();
        let verb = request.method().clone();
        let response = self.routes.answer(request).await;
        self.metrics.observe(&verb, response.status(), self.clock.since(start).as_secs_f64());
        response
    }
}
