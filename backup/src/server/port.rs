//! One port for a generation's objects and files. Every request needs the same key, and only reads succeed.
//!
//! S3 requests are signed with the key. A request for a fid presents it by HTTP Basic authentication.

use std::sync::Arc;

use axum::{
    extract::Request,
    http::{HeaderValue, header},
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3::{Gateway, GatewayConfig, KeyFile, Keys, PortConfig, S3Port};
use dulse_shared::{
    net::{caching::make_private, gateway::Caller, server::Answer},
    wire::{Code, Problem},
};
use dulse_volume::http::archive::ArchivePort;
use futures_util::FutureExt;
use ring::digest::{Digest, SHA256, digest};

use super::{catalog::ServedCatalog, volumes::Volumes};
use crate::directory::Generation;

pub struct BackupPort {
    s3: S3Port,
    fids: ArchivePort,
    /// The SHA-256 digest of `ACCESS_KEY:SECRET_KEY`. Comparing digests keeps the comparison's
    /// timing from revealing the key.
    credential: Digest,
    /// Messages about data that the generation lacks, or that cannot be served.
    pub warnings: Vec<String>,
}

impl BackupPort {
    /// Prepares to serve a generation. Verifies the catalog's files, but reads no volume yet.
    /// Blocks.
    pub fn open(generation: Arc<Generation>, keys: Keys, key_file: Option<KeyFile>) -> Self {
        let catalog = ServedCatalog::open(&generation);
        let mut warnings = gaps(&generation);
        warnings.extend(catalog.failure().map(|cause| format!("only fids are served: {cause}")));
        warnings.extend(missing_master_keys(&generation, key_file.as_ref()));

        let fids =
            ArchivePort { archive: Arc::new(Volumes::of(generation)), caller: Caller::Public };
        let needles = Arc::new(ArchivePort { caller: Caller::Gateway, ..fids.clone() });
        // Only writes need a master, and this transport refuses them.
        let mut config = GatewayConfig::new(Arc::new(catalog), needles.clone(), needles);
        config.key_file = key_file;
        let credential = format!("{}:{}", keys.access_key, keys.secret_key);
        let mut port = PortConfig::default();
        // Without virtual-hosted domains, an S3 path begins with a bucket name, which unlike a fid
        // has no comma.
        port.domains.clear();
        let s3 = S3Port::new(Gateway::open_backup(config, keys), port);
        Self { s3, fids, credential: digest(&SHA256, credential.as_bytes()), warnings }
    }

    async fn respond(&self, request: Request) -> Response {
        let basic = basic_credential(&request);
        let first_segment = request.uri().path().split('/').nth(1).unwrap_or_default();
        if basic.is_none() && !first_segment.contains(',') {
            return self.s3.answer(request).await;
        }
        if basic.is_some_and(|given| digest(&SHA256, &given).as_ref() == self.credential.as_ref()) {
            let mut response = self.fids.answer(request).await;
            make_private(response.headers_mut(), None);
            return response;
        }
        let text = "wrong or missing credential: use the BACKUP_FID_URL that `dulse backup \
                    serve` printed";
        let challenge = HeaderValue::from_static("Basic realm=\"dulse backup\"");
        let mut response = Problem::new(Code::Unauthorized, text).into_response();
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        response
    }
}

impl Answer for BackupPort {
    const HAS_TITLES: bool = S3Port::HAS_TITLES;
    const MAX_HEADERS: Option<usize> = S3Port::MAX_HEADERS;
    const MAX_HEAD_BYTES: usize = S3Port::MAX_HEAD_BYTES;
    const NEEDS_REQUEST_INFO: bool = S3Port::NEEDS_REQUEST_INFO;

    fn answer(&self, request: Request) -> impl Future<Output = Response> + Send {
        self.respond(request).boxed()
    }
}

/// The decoded `user:password` of a request. `None` unless it uses Basic authentication.
fn basic_credential(request: &Request) -> Option<Vec<u8>> {
    let authorization = request.headers().get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("basic").then(|| BASE64.decode(encoded).unwrap_or_default())
}

fn gaps(generation: &Generation) -> Vec<String> {
    let manifest = &generation.manifest;
    let not_copied =
        |id| format!("volume {id} is absent, older or has corrupt files in this generation");
    let mut gaps: Vec<String> = manifest.failed_volumes.iter().map(not_copied).collect();
    if let Some(missing @ 1..) = manifest.catalog.map(|catalog| catalog.missing) {
        gaps.push(format!("this generation lacks {missing} needles: reads of their objects fail"));
    }
    gaps
}

fn missing_master_keys(generation: &Generation, key_file: Option<&KeyFile>) -> Vec<String> {
    let known = key_file.map(KeyFile::versions).unwrap_or_default();
    let missing = generation
        .master_keys()
        .filter(|(_, fingerprint)| known.iter().all(|it| it.fingerprint != *fingerprint));
    let warning = |(name, fingerprint)| {
        format!(
            "objects that are encrypted with version {fingerprint} of master key {name} cannot be \
             read: give its file with --s3-key-file"
        )
    };
    missing.map(warning).collect()
}
