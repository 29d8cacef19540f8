//! A gateway without sockets, and requests to it written as `"METHOD /target"`.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{
        PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
        UriPathNormalizationMode, sign,
    },
    sign::v4,
};
use axum::{
    body::{Body, to_bytes},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use dulse_catalog::{Catalog, MemoryCatalog};
use dulse_s3_gateway::{
    api::{GatewayPort, PortConfig, WebsiteHosts, WebsitePort, request::query::canonical},
    gateway::{Gateway, GatewayConfig},
};
use dulse_s3_store::{
    data::http_needles::HttpTransport,
    metadata::access::{access_keys::Keys, permissions::Permission},
};
use dulse_shared::{clock::Clock, net::server::Answer as _};
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, Request};
use parking_lot::Mutex;

use crate::{access_admin::AccessAdmin, hook::ADMIN_API};

pub(super) type Pairs<'a> = &'a [(&'a str, &'a str)];

/// A master and a volume server, as far as whole needles go.
#[derive(Default)]
pub(super) struct Servers {
    volumes: Mutex<u32>,
    needles: Mutex<HashMap<String, (HeaderValue, Bytes)>>,
}

impl HttpTransport for Servers {
    fn ask(&self, request: Request<Body>) -> BoxFuture<'_, Response> {
        Box::pin(async {
            let (head, body) = request.into_parts();
            let path = head.uri.path().to_owned();
            if path == "/dir/assign" {
                *self.volumes.lock() += 1;
                let fid = format!("{},0100000000", self.volumes.lock());
                return format!(r#"{{"fid":"{fid}","count":1000,"url":"","publicUrl":""}}"#)
                    .into_response();
            }
            if head.method == Method::PUT {
                let bytes = to_bytes(body, usize::MAX).await.unwrap();
                self.needles.lock().insert(path, (head.headers["seaweed-s3"].clone(), bytes));
                return ().into_response();
            }
            let (record, bytes) = self.needles.lock()[&path].clone();
            let length = HeaderValue::from(bytes.len());
            let etag = HeaderValue::from_static("\"0\"");
            ([("seaweed-s3", record), ("content-length", length), ("etag", etag)], bytes)
                .into_response()
        })
    }
}

/// None is anonymous.
pub(super) type Caller = Option<Credentials>;

pub(super) fn caller(access_key: &str, secret_key: &str, token: Option<String>) -> Caller {
    Some(Credentials::new(access_key, secret_key, token, None, "test"))
}

#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) text: String,
}

impl Answer {
    async fn read(response: Response) -> Self {
        let (head, body) = response.into_parts();
        let is_endless =
            head.headers.get("content-type").is_some_and(|it| it == "text/event-stream");
        let body = if is_endless { Body::empty() } else { body };
        let text = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        Self { status: head.status.as_u16(), headers: head.headers, text }
    }

    /// The text of the first element with this name.
    #[track_caller]
    pub(super) fn element(&self, name: &str) -> &str {
        let (_, rest) = self.text.split_once(&format!("<{name}>")).expect(&self.text);
        rest.split_once('<').unwrap().0
    }

    /// The temporary credentials in it.
    #[track_caller]
    pub(super) fn session(&self) -> Caller {
        let token = Some(self.element("SessionToken").to_owned());
        caller(self.element("AccessKeyId"), self.element("SecretAccessKey"), token)
    }

    /// A success, or the usual answer for a setting that no bucket has.
    pub(super) fn is_served(&self) -> bool {
        let absent = ["NoSuchWebsiteConfiguration", "ReplicationConfigurationNotFoundError"];
        (self.status < 300 && !self.text.contains("<Error>"))
            || absent.iter().any(|code| self.text.contains(code))
    }

    #[track_caller]
    pub(super) fn ok(self) -> Self {
        assert!(self.status < 300 && !self.text.contains("<Error>"), "{self:?}");
        self
    }

    #[track_caller]
    pub(super) fn refused(self, status: u16, code: &str) -> Self {
        assert_eq!((self.status, self.element("Code")), (status, code), "{self:?}");
        self
    }

    #[track_caller]
    pub(super) fn denied(self) -> Self {
        self.refused(403, "AccessDenied")
    }
}

pub(super) struct MemoryGateway {
    pub(super) catalog: Arc<MemoryCatalog>,
    pub(super) gateway: Gateway,
    pub(super) admin: AccessAdmin,
    pub(super) clock: Clock,
    pub(super) root: Caller,
    pub(super) servers: Arc<Servers>,
    pub(super) port: GatewayPort,
}

impl MemoryGateway {
    /// With the root key's bucket `bucket`.
    pub(super) async fn new() -> Self {
        let cluster = Self::empty();
        cluster.as_root("PUT /bucket", "").await;
        cluster
    }

    pub(super) fn empty() -> Self {
        let catalog = Arc::new(MemoryCatalog::default());
        let servers = Arc::new(Servers::default());
        let clock = Clock::manual(Clock::default().wall_ns());
        Self::open(catalog.clone(), catalog, servers, clock)
    }

    /// Another gateway of this cluster, which reaches its catalog through `route`.
    pub(super) fn gateway_through(&self, route: Arc<dyn Catalog>) -> Self {
        Self::open(self.catalog.clone(), route, self.servers.clone(), self.clock.clone())
    }

    fn open(
        catalog: Arc<MemoryCatalog>,
        route: Arc<dyn Catalog>,
        servers: Arc<Servers>,
        clock: Clock,
    ) -> Self {
        let mut config = GatewayConfig::new(route, servers.clone(), servers.clone());
        config.keys = Some(Keys { access_key: "root".to_owned(), secret_key: "secret".to_owned() });
        config.clock = clock.clone();
        let gateway = Gateway::open(config);
        let admin = AccessAdmin::new(catalog.clone());
        let port = GatewayPort::new(gateway.clone(), &ADMIN_API, Default::default());
        let root = caller("root", "secret", None);
        Self { catalog, gateway, admin, clock, root, servers, port }
    }

    pub(super) async fn send(
        &self,
        caller: &Caller,
        request: &str,
        headers: Pairs<'_>,
        body: &str,
    ) -> Answer {
        self.deliver(self.request(caller, request, headers, body)).await
    }

    pub(super) fn request(
        &self,
        caller: &Caller,
        request: &str,
        headers: Pairs<'_>,
        body: &str,
    ) -> Request<Body> {
        let (method, target) = request.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(target).header("host", "gateway");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut request = request.body(Body::from(body.to_owned())).unwrap();
        if let Some(credentials) = caller {
            self.sign(&mut request, credentials, body);
        }
        request
    }

    pub(super) async fn respond(&self, request: Request<Body>) -> Response {
        self.port.answer(request).await
    }

    pub(super) async fn deliver(&self, request: Request<Body>) -> Answer {
        Answer::read(self.respond(request).await).await
    }

    /// A request to this gateway's website port, whose domain is `localhost`.
    pub(super) async fn visit(&self, host: &str, request: &str, headers: Pairs<'_>) -> Answer {
        let hosts = WebsiteHosts { domains: vec!["localhost".to_owned()], ..Default::default() };
        let port = WebsitePort::new(hosts);
        let gateway = GatewayPort::new(self.gateway.clone(), &ADMIN_API, PortConfig::default());
        port.hand_over(Arc::new(gateway));
        let mut request = self.request(&None, request, headers, "");
        request.headers_mut().insert("host", host.parse().unwrap());
        Answer::read(port.answer(request).await).await
    }

    /// As the SDKs do: only requests to S3 carry the hash of their body.
    pub(super) fn sign(
        &self,
        request: &mut Request<Body>,
        credentials: &Credentials,
        body: impl AsRef<[u8]>,
    ) {
        let is_s3 = request.method() != Method::POST || request.uri().path() != "/";
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        if is_s3 {
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        }
        let identity = credentials.clone().into();
        let params = v4::SigningParams::builder().identity(&identity).region("us-east-1");
        let time = UNIX_EPOCH + Duration::from_secs(self.clock.wall_secs());
        let params = params.name(if is_s3 { "s3" } else { "iam" }).time(time).settings(settings);
        let url = format!("http://gateway{}", request.uri());
        let headers =
            request.headers().iter().map(|(name, it)| (name.as_str(), it.to_str().unwrap()));
        let body = SignableBody::Bytes(body.as_ref());
        let signable = SignableRequest::new(request.method().as_str(), url, headers, body).unwrap();
        let signed = sign(signable, &params.build().unwrap().into()).unwrap();
        signed.into_parts().0.apply_to_request_http1x(request);
    }

    pub(super) async fn plain(&self, caller: &Caller, request: &str) -> Answer {
        self.send(caller, request, &[], "").await
    }

    pub(super) async fn as_root(&self, request: &str, body: &str) -> Answer {
        self.send(&self.root, request, &[], body).await.ok()
    }

    /// A request of the IAM or STS API.
    pub(super) async fn call(
        &self,
        caller: &Caller,
        action: &str,
        parameters: Pairs<'_>,
    ) -> Answer {
        let form = canonical(parameters.iter().copied().chain([("Action", action)]));
        self.send(caller, "POST /", &[], &form).await
    }

    /// A key that is its own user.
    pub(super) async fn own_key(&self, rights: &[(&str, Permission)]) -> Caller {
        let rights = rights.iter().map(|(bucket, right)| (bucket.to_string(), *right)).collect();
        let key = self.admin.create_own_key(rights, None).await.unwrap();
        caller(&key.access_key, key.secret_key.as_ref().unwrap(), None)
    }

    /// A new user with one key, and with a policy if there are statements.
    pub(super) async fn user(&self, name: &str, statements: &[&str]) -> Caller {
        self.call(&self.root, "CreateUser", &[("UserName", name)]).await.ok();
        if !statements.is_empty() {
            let text = policy(statements);
            let parameters = [("UserName", name), ("PolicyName", "p"), ("PolicyDocument", &text)];
            self.call(&self.root, "PutUserPolicy", &parameters).await.ok();
        }
        self.new_key(&[("UserName", name)]).await
    }

    pub(super) async fn new_key(&self, parameters: Pairs<'_>) -> Caller {
        let key = self.call(&self.root, "CreateAccessKey", parameters).await.ok();
        caller(key.element("AccessKeyId"), key.element("SecretAccessKey"), None)
    }

    pub(super) async fn session(&self, parent: &Caller, parameters: Pairs<'_>) -> Caller {
        self.call(parent, "AssumeRole", parameters).await.session()
    }

    /// A request of the IAM API by the root key, which must succeed.
    pub(super) async fn iam(&self, action: &str, parameters: Pairs<'_>) -> Answer {
        self.call(&self.root, action, parameters).await.ok()
    }

    /// Returns the new managed policy's ARN.
    pub(super) async fn managed(&self, name: &str, statements: &[&str]) -> String {
        let parameters = [("PolicyName", name), ("PolicyDocument", &policy(statements))];
        self.iam("CreatePolicy", &parameters).await.element("Arn").to_owned()
    }

    /// A new group with one inline policy.
    pub(super) async fn group(&self, name: &str, statements: &[&str], members: &[&str]) {
        let group = ("GroupName", name);
        self.iam("CreateGroup", &[group]).await;
        self.iam(
            "PutGroupPolicy",
            &[group, ("PolicyName", "p"), ("PolicyDocument", &policy(statements))],
        )
        .await;
        for member in members {
            self.iam("AddUserToGroup", &[group, ("UserName", member)]).await;
        }
    }

    /// Returns the ARN of a new role, which has an inline policy if there are statements.
    pub(super) async fn role(&self, name: &str, trust: &str, statements: &[&str]) -> String {
        let role = ("RoleName", name);
        let created = self.iam("CreateRole", &[role, ("AssumeRolePolicyDocument", trust)]).await;
        if !statements.is_empty() {
            self.iam(
                "PutRolePolicy",
                &[role, ("PolicyName", "p"), ("PolicyDocument", &policy(statements))],
            )
            .await;
        }
        created.element("Arn").to_owned()
    }

    pub(super) async fn set_policy(&self, statements: &[&str]) {
        self.as_root("PUT /bucket?policy", &policy(statements)).await;
    }

    pub(super) async fn enable_versioning(&self) {
        self.as_root("PUT /bucket?versioning", VERSIONING).await;
    }

    /// Returns the target with the new upload's id.
    pub(super) async fn begin_upload(
        &self,
        caller: &Caller,
        path: &str,
        headers: Pairs<'_>,
    ) -> String {
        let begun = self.send(caller, &format!("POST {path}?uploads"), headers, "").await.ok();
        format!("{path}?uploadId={}", begun.element("UploadId"))
    }
}

pub(super) const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
pub(super) const FIRST_PART: &str =
    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>";

/// A trust policy that lets one principal of the account assume the role.
pub(super) fn trusting(principal: &str) -> String {
    let statement = serde_json::json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "sts:AssumeRole"});
    serde_json::json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

pub(super) fn tagging(key: &str, value: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>{key}</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}

/// A document from statements written as `EFFECT [to PRINCIPAL] ACTIONS RESOURCES [CONDITION]`, where lists
/// have commas and resources lack their `arn:aws:s3:::`.
pub(super) fn policy(statements: &[&str]) -> String {
    let parse = |text: &&str| {
        let (effect, mut rest) = text.split_once(' ').unwrap();
        let mut statement = serde_json::json!({"Effect": effect});
        if let Some((principal, after)) = rest.strip_prefix("to ").and_then(|it| it.split_once(' '))
        {
            statement["Principal"] = serde_json::json!({"AWS": principal});
            rest = after;
        }
        let mut words = rest.splitn(3, ' ');
        statement["Action"] = words.next().unwrap().split(',').collect();
        let arn = |name: &str| {
            if name == "*" || name.starts_with("arn:") {
                name.to_owned()
            } else {
                format!("arn:aws:s3:::{name}")
            }
        };
        statement["Resource"] = words.next().unwrap().split(',').map(arn).collect();
        if let Some(condition) = words.next() {
            statement["Condition"] = serde_json::from_str(condition).unwrap();
        }
        statement
    };
    let statements: Vec<_> = statements.iter().map(parse).collect();
    serde_json::json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}
