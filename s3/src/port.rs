//! The S3 port, which serves a gateway's S3 operations and the administrative APIs.

use std::sync::Arc;

use crate::hook::ADMIN_API;
use axum::{extract::Request, response::Response};
use dulse_s3_gateway::{
    api::{GatewayPort, PortConfig, WebsitePort},
    gateway::Gateway,
};
use dulse_shared::net::{listening::Listening, server::Answer, tasks::Tasks};

/// Serves a gateway over HTTP.
pub struct S3Port(Arc<GatewayPort>);

impl S3Port {
    /// Creates a port with the given settings.
    pub fn new(gateway: Gateway, config: PortConfig) -> Self {
        Self(Arc::new(GatewayPort::new(gateway, &ADMIN_API, config)))
    }

    /// Lets a website port serve this port's gateway.
    pub fn share_with(&self, website: &WebsitePort) {
        website.hand_over(self.0.clone());
    }

    /// Reports this gateway's state to all masters until `tasks` stop. `masters` must have the
    /// `host:port` of at least one master's cluster port, and `port` is the number of this S3 port.
    pub fn spawn_reports(&self, masters: Vec<String>, at: &Listening, port: u16, tasks: &Tasks) {
        self.0.spawn_reports(masters, at, port, tasks);
    }
}

impl Answer for S3Port {
    /// Header names are not title-cased, because clients use metadata names exactly as they receive
    /// them.
    const HAS_TITLES: bool = false;
    /// The maximum number of request headers: enough for 2 KiB of metadata in the shortest possible
    /// entries, plus the usual headers.
    const MAX_HEADERS: Option<usize> = Some(1_200);
    const MAX_HEAD_BYTES: usize = 64 << 10;
    const NEEDS_REQUEST_INFO: bool = true;

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        self.0.answer(request)
    }
}
