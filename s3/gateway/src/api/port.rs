//! The S3 port: its configuration, and the handling around every request, such as probes, CORS and
//! error responses.

pub(super) mod console_redirect;
pub(super) mod probes;
mod reports;
mod served_backup;
mod unknown_hosts;

use std::sync::Arc;

use axum::{extract::Request, response::Response};
use dulse_shared::net::{metrics::Metrics, server::RequestInfo, tasks::Tasks};
use futures_util::{FutureExt, future::BoxFuture};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};

use self::console_redirect::ConsoleLocation;
use super::{
    admin_api::AdminApi,
    bucket::cors::{self, CorsRequest, DefaultCors},
    errors::{S3Error, S3Result, s3_error},
    pipeline::Pipeline,
    request::{
        body::RequestBody,
        head::Head,
        proxies::{Client, TrustedProxies},
    },
    response::{
        access_log::{AccessLog, Api, Entry},
        credentials::Credentials,
        error_document::{self, RequestLine},
        observation::{Observation, Observer},
    },
    website::{configuration::WebsiteCache, hosts::WebsiteHosts},
};
use crate::gateway::Gateway;

const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");

/// The settings of an `S3Port`.
pub struct PortConfig {
    /// Lowercase host names under which `BUCKET.DOMAIN` addresses a bucket.
    pub domains: Vec<String>,
    /// The access log, which gets a line for each request.
    pub access_log: Option<AccessLog>,
    /// Whether URLs in responses begin with `https`.
    pub is_tls: bool,
    /// The reverse proxies whose forwarding headers are trusted to identify the client, for
    /// policies and the access log.
    pub trusted_proxies: TrustedProxies,
    /// The registry to which the port adds its metrics.
    pub metrics: Metrics,
    /// Whether the port itself serves the metrics, at `/metrics`.
    pub serves_metrics: bool,
    /// The task group that runs copies that outlive their connections.
    pub tasks: Tasks,
    pub default_cors: DefaultCors,
    pub console: Option<ConsoleLocation>,
    pub website_hosts: Option<WebsiteHosts>,
}

impl Default for PortConfig {
    fn default() -> Self {
        Self {
            domains: vec!["localhost".to_owned()],
            access_log: None,
            is_tls: false,
            trusted_proxies: TrustedProxies::default(),
            metrics: Metrics::default(),
            serves_metrics: false,
            tasks: Tasks::new(),
            default_cors: DefaultCors::default(),
            console: None,
            website_hosts: None,
        }
    }
}

/// Serves a gateway over HTTP.
pub struct GatewayPort {
    pub(super) pipeline: Pipeline,
    domains: Vec<String>,
    is_tls: bool,
    trusted_proxies: TrustedProxies,
    pub(super) observer: Arc<Observer>,
    served_metrics: Option<Metrics>,
    pub(super) default_cors: DefaultCors,
    console: Option<ConsoleLocation>,
    /// The host names of websites. `None` if the gateway has no website port.
    pub(super) website_hosts: Option<WebsiteHosts>,
    pub(super) websites: WebsiteCache,
}

impl GatewayPort {
    pub fn new(gateway: Gateway, admin: &'static AdminApi, config: PortConfig) -> Self {
        let PortConfig {
            domains,
            access_log,
            is_tls,
            trusted_proxies,
            metrics,
            serves_metrics,
            tasks,
            default_cors,
            console,
            website_hosts,
        } = config;
        Self {
            observer: Arc::new(Observer::new(&metrics, access_log, gateway.store().clock.clone())),
            pipeline: Pipeline::new(gateway, admin, tasks),
            domains,
            is_tls,
            trusted_proxies,
            served_metrics: serves_metrics.then_some(metrics),
            default_cors,
            console,
            website_hosts,
            websites: WebsiteCache::default(),
        }
    }

    /// The request's client, as reported by trusted proxies. `None` if the request did not come
    /// over a connection.
    pub(super) fn client(
        &self,
        connection: &Extensions,
        headers: &HeaderMap,
    ) -> Result<Option<Client>, String> {
        let peer = connection.get::<RequestInfo>().and_then(|info| info.peer);
        let peer =
            peer.map(|peer| Client { address: peer.ip(), is_tls: self.is_tls, is_proxy: false });
        peer.map(|peer| self.trusted_proxies.client(peer, headers)).transpose()
    }

    /// The host name that the client asked a trusted proxy for.
    pub(super) fn forwarded_host(
        &self,
        connection: &Extensions,
        headers: &HeaderMap,
    ) -> Option<String> {
        self.trusted_proxies.forwarded_host(connection.get::<RequestInfo>()?.peer?.ip(), headers)
    }

    pub(super) fn note_client(
        &self,
        client: Result<Option<Client>, String>,
        entry: &mut Entry,
    ) -> S3Result<()> {
        let client = client.map_err(|cause| s3_error!(InvalidRequest, "{cause}"))?;
        entry.remote = client.map(|client| client.address);
        entry.is_behind_proxy = client.is_some_and(|client| client.is_proxy);
        entry.is_tls = client.map_or(self.is_tls, |client| client.is_tls);
        Ok(())
    }

    async fn serve(
        &self,
        head: S3Result<Head>,
        client: Result<Option<Client>, String>,
        body: &RequestBody,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        self.note_client(client, entry)?;
        let head = head?;
        (entry.bucket, entry.key) = (head.bucket.clone(), head.key.clone());
        if head.headers.contains_key("service-worker") {
            return Err(S3Error::denied(
                "an object cannot be loaded as a browser service worker, which \
                 could intercept other users' requests",
            ));
        }
        if self.pipeline.gateway.serves_backup {
            served_backup::admit(&head, self.pipeline.admin)?;
        }
        if self.pipeline.gateway.is_starting() {
            return Err(s3_error!(ServiceUnavailable, "{}", probes::STARTING));
        }
        if head.method == Method::OPTIONS {
            entry.operation = "Preflight";
            return Box::pin(cors::preflight(&self.pipeline.gateway, &self.default_cors, &head))
                .await;
        }
        if let Some(response) = self.console.as_ref().and_then(|it| it.redirect(&head, self.is_tls))
        {
            entry.operation = "RedirectToConsole";
            return Ok(response);
        }
        let pipeline = &self.pipeline;
        let mut response = match unknown_hosts::find(pipeline, &head, &self.domains) {
            Some(host) => Box::pin(unknown_hosts::serve(pipeline, host, head, body, entry)).await?,
            None => pipeline.serve(head, body, entry).await?,
        };
        if entry.operation == "GetBucketWebsite" {
            Box::pin(self.describe_website(entry, response.headers_mut())).await;
        }
        Ok(response)
    }

    pub fn answer(&self, request: Request) -> BoxFuture<'_, Response> {
        let credentials = Credentials::of(request.headers());
        self.respond(request).map(move |response| credentials.bind(response)).boxed()
    }

    async fn respond(&self, request: Request) -> Response {
        let gateway = &self.pipeline.gateway;
        let (mut parts, body) = request.into_parts();
        let connection = std::mem::take(&mut parts.extensions);
        let body = RequestBody::new(body);
        let expects_continue = parts.headers.contains_key(header::EXPECT);
        let client = self.client(&connection, &parts.headers);
        let line = RequestLine::of(&parts);
        // Answer a preflight even if its bucket or key is invalid, so that the web page sees the
        // real error instead of a failed preflight.
        let mut fallback = Head::without_target(&parts);
        let head = Head::parse(parts, &self.domains).or_else(|error| {
            fallback.take_if(|head| head.method == Method::OPTIONS).map(|head| *head).ok_or(error)
        });
        // Rare branches are boxed here and below, because a future is as large as its largest
        // branch and is copied whole.
        if let Ok(head) = &head
            && probes::may_respond(head)
            && !gateway.serves_backup
            && let Some(response) = Box::pin(probes::respond(
                gateway,
                self.pipeline.admin,
                self.served_metrics.as_ref(),
                head,
            ))
            .await
        {
            return response;
        }
        let origin = head
            .as_ref()
            .ok()
            .or(fallback.as_deref())
            .filter(|head| head.method != Method::OPTIONS)
            .and_then(CorsRequest::of);
        let mut observation = Observation::begin(self.observer.clone(), &connection, body.clone());
        let result = self.serve(head, client, &body, &mut observation.entry).await;

        // If no 100 Continue was sent, botocore mistakes the next response on the connection for
        // part of this one.
        let must_close = (expects_continue && body.received_bytes() == 0)
            || (result.is_err() && !Box::pin(body.discard()).await);
        let mut response = result.unwrap_or_else(|error| {
            refuse(gateway, &body.take_failure().unwrap_or(error), &line, &mut observation)
        });
        // On AWS, `x-amz-id-2` identifies the host. Here it repeats the request id, which is enough
        // to find a request.
        if let Ok(id) = HeaderValue::from_bytes(observation.entry.request_id.as_bytes()) {
            response.headers_mut().insert(HOST_ID, id);
        }
        if must_close {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        self.default_cors.set_vary(response.headers_mut());
        // CORS headers would reveal a served backup's buckets to a caller without the backup's
        // access key.
        if let Some(origin) = origin.filter(|_| !gateway.serves_backup) {
            Box::pin(cors::allow(gateway, &self.default_cors, &origin, response.headers_mut()))
                .await;
        }
        if matches!(observation.entry.api, Api::Query)
            && (self.pipeline.admin.allows_cors)(observation.entry.operation)
        {
            response
                .headers_mut()
                .insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        }
        observation.attach(response)
    }
}

fn refuse(
    gateway: &Gateway,
    error: &S3Error,
    line: &RequestLine,
    observation: &mut Observation,
) -> Response {
    let response = error_document::respond(error, line, &observation.entry);
    observation.entry.status = response.status().as_u16();
    observation.entry.error = Some(error.code().as_str().to_owned());
    // Every import probes for settings that dulse lacks. A served backup logs to the operator's
    // terminal, so those 501s are not logged.
    let is_probe = gateway.serves_backup && response.status() == StatusCode::NOT_IMPLEMENTED;
    if response.status().is_server_error() && !is_probe {
        observation.log_failure(error.message());
    }
    response
}
