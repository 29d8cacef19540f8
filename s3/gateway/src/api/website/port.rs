//! The website port: turns a visitor's request into an anonymous GetObject, and its errors into HTML.
//!
//! No credential, cookie, query parameter or `x-amz-` header of a request reaches the gateway from here.

use std::sync::{Arc, OnceLock};

use axum::{extract::Request, response::Response};
use dulse_s3_store::protocol::query::Query;
use dulse_shared::net::server::Answer;
use futures_util::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header, request::Parts};
use percent_encoding::percent_decode_str;

use super::{
    error_page::{self, ERROR_CODE},
    hosts::{SiteHost, WebsiteHosts, scheme},
    pages,
    redirects::Visit,
};
use crate::api::{
    bucket::cors::{self, CorsRequest},
    errors::{S3Result, s3_error},
    port::{GatewayPort, probes::STARTING},
    request::{
        body::RequestBody,
        head::{Head, check_key},
    },
    response::{access_log::Entry, observation::Observation},
    routes,
    signing::authenticate::authenticate,
};

/// A header that GetBucketWebsite adds for the console: the website's URL, if this gateway has a
/// website port. `HOME_STATUS` holds the status that a visitor gets for the home page.
const URL: HeaderName = HeaderName::from_static("x-dulse-website-url");
const HOME_STATUS: HeaderName = HeaderName::from_static("x-dulse-website-status");

/// Serves websites over HTTP. It returns 503 until `hand_over` gives it a gateway. Cheap to clone.
#[derive(Clone)]
pub struct WebsitePort {
    hosts: WebsiteHosts,
    gateway: Arc<OnceLock<Arc<GatewayPort>>>,
}

impl WebsitePort {
    pub fn new(hosts: WebsiteHosts) -> Self {
        Self { hosts, gateway: Arc::default() }
    }

    pub fn hosts(&self) -> &WebsiteHosts {
        &self.hosts
    }

    /// Starts serving websites through `gateway`, with the S3 port's access log, metrics, trusted
    /// proxies and default CORS rules.
    pub fn hand_over(&self, gateway: Arc<GatewayPort>) {
        self.gateway.get_or_init(|| gateway);
    }

    async fn respond(&self, request: Request) -> Response {
        match self.gateway.get() {
            Some(gateway) => gateway.respond_to_visitor(request, &self.hosts).await,
            None => {
                error_page::respond(&s3_error!(ServiceUnavailable, "{STARTING}"), &Entry::default())
            }
        }
    }
}

impl Answer for WebsitePort {
    const HAS_TITLES: bool = false;
    const NEEDS_REQUEST_INFO: bool = true;

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        self.respond(request).boxed()
    }
}

impl GatewayPort {
    async fn respond_to_visitor(&self, request: Request, hosts: &WebsiteHosts) -> Response {
        let (parts, body) = request.into_parts();
        let mut observation =
            Observation::begin(self.observer.clone(), &parts.extensions, RequestBody::new(body));
        let mut origin = None;
        let result = match self.read_visit(parts, hosts, &mut observation.entry) {
            Ok((head, visit)) => {
                origin = CorsRequest::of(&head).filter(|_| head.method != Method::OPTIONS);
                self.serve_visit(head, &visit, &mut observation.entry).await
            }
            Err(error) => Err(error),
        };
        let mut response = result.unwrap_or_else(|error| {
            if error.status().is_server_error() {
                observation.entry.status = error.status().as_u16();
                observation.log_failure(error.message());
            }
            error_page::respond(&error, &observation.entry)
        });
        let code = response.headers().get(ERROR_CODE).and_then(|code| code.to_str().ok());
        observation.entry.error = code.map(str::to_owned);
        self.default_cors.set_vary(response.headers_mut());
        if let Some(origin) = origin {
            let gateway = &self.pipeline.gateway;
            Box::pin(cors::allow(gateway, &self.default_cors, &origin, response.headers_mut()))
                .await;
        }
        observation.attach(response)
    }

    fn read_visit(
        &self,
        parts: Parts,
        hosts: &WebsiteHosts,
        entry: &mut Entry,
    ) -> S3Result<(Head, Visit)> {
        let Parts { method, uri, mut headers, extensions, .. } = parts;
        self.note_client(self.client(&extensions, &headers), entry)?;
        entry.operation = match method {
            Method::GET => "GetWebsitePage",
            Method::HEAD => "HeadWebsitePage",
            Method::OPTIONS => "Preflight",
            _ => {
                let error = s3_error!(MethodNotAllowed, "a website takes only GET and HEAD");
                return Err(error.with_headers([("allow", "GET, HEAD, OPTIONS".to_owned())]));
            }
        };
        let host = headers.get(header::HOST).and_then(|host| hosts.select(host.to_str().ok()?));
        let host = host.ok_or_else(|| {
            s3_error!(
                InvalidBucketName,
                "the host name must be BUCKET.DOMAIN, with a domain of --s3-website-domain, or a \
                 bucket's own name"
            )
        })?;
        entry.bucket.clone_from(&host.bucket);
        let key = key_of(&uri)?;
        entry.key.clone_from(&key);
        remove_s3_headers(&mut headers);
        let query = uri.query().unwrap_or_default().to_owned();
        let forwarded_host = self.forwarded_host(&extensions, &headers);
        let is_tls = entry.is_tls;
        let visit = Visit { host, forwarded_host, is_tls, key, query };
        Ok((head_of(&visit, method, uri, headers), visit))
    }

    async fn serve_visit(
        &self,
        head: Head,
        visit: &Visit,
        entry: &mut Entry,
    ) -> S3Result<Response> {
        let gateway = &self.pipeline.gateway;
        if gateway.is_starting() {
            return Err(s3_error!(ServiceUnavailable, "{STARTING}"));
        }
        if head.method == Method::OPTIONS {
            return Box::pin(cors::preflight(gateway, &self.default_cors, &head)).await;
        }
        let operation = &routes::find_on_object(&head)?.operation;
        let anonymous = authenticate(gateway, &head, Some(operation)).await?;
        let mut context = self.pipeline.admit(head, operation, anonymous, entry).await?;
        pages::respond(&mut context, visit, &self.websites).await
    }

    /// Adds the website's URL, and the status that visitors get for its home page, to the headers
    /// of a GetBucketWebsite response.
    pub(in crate::api) async fn describe_website(&self, request: &Entry, headers: &mut HeaderMap) {
        let host = match &self.website_hosts {
            Some(hosts) => {
                let host = hosts.host_of(&request.bucket);
                let url = format!("{}://{}/", scheme(hosts.is_tls), host.authority());
                headers.extend(HeaderValue::from_bytes(url.as_bytes()).ok().map(|url| (URL, url)));
                host
            }
            None => SiteHost { bucket: request.bucket.clone(), name: String::new(), port: None },
        };
        let is_tls = self.website_hosts.as_ref().map_or(request.is_tls, |hosts| hosts.is_tls);
        let visit =
            Visit { host, forwarded_host: None, is_tls, key: String::new(), query: String::new() };
        let head = head_of(&visit, Method::HEAD, Uri::default(), HeaderMap::new());
        let mut entry = Entry {
            remote: request.remote,
            is_behind_proxy: request.is_behind_proxy,
            is_tls,
            ..Entry::default()
        };
        let status = match self.serve_visit(head, &visit, &mut entry).await {
            Ok(response) => response.status(),
            Err(error) => error.status(),
        };
        headers.insert(HOME_STATUS, status.as_u16().into());
    }
}

fn key_of(uri: &Uri) -> S3Result<String> {
    let path = percent_decode_str(uri.path()).decode_utf8().ok();
    let key = path.as_deref().and_then(|path| path.strip_prefix('/'));
    let key = key.ok_or_else(|| s3_error!(InvalidURI, "the path must be percent-encoded UTF-8"))?;
    check_key(key)?;
    Ok(key.to_owned())
}

/// Removes credentials, cookies and S3 headers from a visitor's request. They are not an error,
/// because a proxy's own login may use `Authorization` and a CDN may add `x-amz-` headers.
fn remove_s3_headers(headers: &mut HeaderMap) {
    let is_for_s3 = |name: &&HeaderName| {
        **name == header::AUTHORIZATION
            || **name == header::COOKIE
            || name.as_str().starts_with("x-amz-")
            || name.as_str().starts_with("x-minio-")
    };
    let names: Vec<HeaderName> = headers.keys().filter(is_for_s3).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

fn head_of(visit: &Visit, method: Method, uri: Uri, headers: HeaderMap) -> Head {
    Head {
        method,
        uri,
        bucket: visit.host.bucket.clone(),
        key: visit.key.clone(),
        is_virtual_hosted: true,
        query: Query::default(),
        headers,
    }
}
