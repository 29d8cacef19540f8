//! Who may do what: whoever signs with a key does everything in the buckets that it made, and in others what
//! it was given; others do what a bucket or an object lets everybody do.
//!
//! `s3s` compares signatures. What it lets through beyond that is refused here: signatures of version 2 but in
//! links, headers of Amazon's that are not signed, and links that are good for more than a week.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use dulse_shared::clock::{BootTime, Clock};
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use s3s::{
    S3Request, S3Result,
    access::{S3Access, S3AccessContext},
    auth::{S3Auth, SecretKey},
    dto::PostObjectInput,
    path::S3Path,
    s3_error,
};

use crate::{
    cluster::Catalog,
    errors::of_problem,
    gateway::Gateway,
    identities::{Identity, Keys, Right},
    query::{check_subresources, parameter},
    rows::{self, Acl, Bucket, Place},
};

/// As long as links of Amazon's are good.
const MAX_VALIDITY_SECS: u64 = 7 * 24 * 3600;
/// A key that was changed or deleted is known as it was for so long.
const REMEMBERED: Duration = Duration::from_secs(5);
/// Keys that are remembered.
const MAX_REMEMBERED: usize = 1_000;

/// Whom a gateway knows.
pub(crate) struct Access {
    catalog: Arc<dyn Catalog>,
    /// It may do everything.
    given: Option<Keys>,
    clock: Clock,
    known: Mutex<HashMap<String, (BootTime, Arc<Identity>)>>,
}

impl Access {
    pub(crate) fn new(catalog: Arc<dyn Catalog>, given: Option<Keys>, clock: Clock) -> Self {
        Self { catalog, given, clock, known: Mutex::default() }
    }

    async fn identity(&self, access_key: &str) -> S3Result<Arc<Identity>> {
        if let Some(given) = self.given.as_ref().filter(|given| given.access_key == access_key) {
            return Ok(Arc::new(Identity::all(given.secret_key.clone())));
        }
        let now = self.clock.boot();
        let is_fresh = |at: &BootTime| self.clock.since(*at) < REMEMBERED;
        if let Some((at, identity)) = self.known.lock().get(access_key)
            && is_fresh(at)
        {
            return Ok(identity.clone());
        }
        let row = self.catalog.rows(&[rows::identity_key(access_key)]).await.map_err(of_problem)?;
        let unknown = || s3_error!(InvalidAccessKeyId, "no such access key is known here");
        let identity: Identity =
            rows::read(&row.into_iter().flatten().next().ok_or_else(unknown)?)?;
        let identity = Arc::new(identity);
        let mut known = self.known.lock();
        if known.len() >= MAX_REMEMBERED {
            known.retain(|_, (at, _)| is_fresh(at));
        }
        known.insert(access_key.to_owned(), (now, identity.clone()));
        Ok(identity)
    }
}

#[async_trait]
impl S3Auth for Gateway {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let identity = self.0.access.identity(access_key).await?;
        Ok(identity.secret_key.as_str().into())
    }
}

#[async_trait]
impl S3Access for Gateway {
    async fn check(&self, cx: &mut S3AccessContext<'_>) -> S3Result<()> {
        let access_key = cx.credentials().map(|credentials| credentials.access_key.clone());
        let query = cx.uri().query().unwrap_or_default();
        check_subresources(cx.s3_op().name(), cx.method(), query)?;
        if access_key.is_some() && cx.s3_op().name() != "PostObject" {
            let now_secs = self.0.clock.wall_secs();
            check_signature(cx.s3_op().name(), cx.headers(), query, now_secs)?;
        }
        if let (Some(owner), Some(bucket)) =
            (cx.headers().get("x-amz-expected-bucket-owner"), cx.s3_path().get_bucket_name())
            && owner.as_bytes() != self.bucket(bucket).await?.1.owner.as_bytes()
        {
            return Err(s3_error!(AccessDenied, "the bucket has another owner"));
        }
        let right = right_of(cx.s3_op().name(), cx.method()).max(right_for(cx.headers())?);
        match cx.s3_path() {
            S3Path::Root if access_key.is_some() => Ok(()),
            // Who has one of that name is told so.
            _ if cx.s3_op().name() == "CreateBucket" => self.allow_to_make(access_key).await,
            S3Path::Root => Err(s3_error!(AccessDenied, "the request is not signed")),
            S3Path::Bucket { bucket } => {
                self.allow(access_key.as_deref(), right, bucket, None).await
            }
            S3Path::Object { bucket, key } => {
                let version = parameter(query, "versionId");
                let object = cx.method().is_safe().then_some((&**key, version.as_deref()));
                self.allow(access_key.as_deref(), right, bucket, object).await
            }
        }
    }

    /// A form says in its fields what others say in headers.
    async fn post_object(&self, request: &mut S3Request<PostObjectInput>) -> S3Result<()> {
        let input = &request.input;
        let is_shared = Acl::of(input.acl.as_ref().map(|acl| acl.as_str()))? != Acl::Private;
        let has_lock =
            input.object_lock_mode.is_some() || input.object_lock_legal_hold_status.is_some();
        if !is_shared && !has_lock {
            return Ok(());
        }
        let access_key = request.credentials.as_ref().map(|known| &*known.access_key);
        self.allow(access_key, Right::All, &input.bucket, None).await
    }
}

impl Gateway {
    /// Lets a caller do something in a bucket, or read an object in it: its key, and which version.
    pub(crate) async fn allow(
        &self,
        access_key: Option<&str>,
        right: Right,
        name: &str,
        object: Option<(&str, Option<&str>)>,
    ) -> S3Result<()> {
        if let Some(access_key) = access_key
            && self.0.access.identity(access_key).await?.has(name, right)
        {
            return Ok(());
        }
        let (_, bucket) = self.bucket(name).await?;
        if Some(&*bucket.owner) == access_key {
            return Ok(());
        }
        let acl = match object {
            Some((key, version)) => match self.find(Place { bucket: name, key }, version).await {
                Ok(found) => found.object.about.acl,
                Err(error) if error.status_code().is_some_and(|code| code.is_client_error()) => {
                    bucket.acl
                }
                Err(error) => return Err(error),
            },
            None => bucket.acl,
        };
        match acl.lets(access_key.is_some(), right) {
            true => Ok(()),
            false => Err(s3_error!(AccessDenied, "this key may not do that here")),
        }
    }

    /// A key that was given some buckets makes no others.
    async fn allow_to_make(&self, access_key: Option<String>) -> S3Result<()> {
        let may_make = match access_key {
            Some(access_key) => self.0.access.identity(&access_key).await?.may_make_buckets(),
            None => false,
        };
        let refused = || s3_error!(AccessDenied, "this key makes no buckets");
        may_make.then_some(()).ok_or_else(refused)
    }

    /// Whether a caller is shown a bucket.
    pub(crate) async fn knows(
        &self,
        access_key: &str,
        name: &str,
        bucket: &Bucket,
    ) -> S3Result<bool> {
        let identity = self.0.access.identity(access_key).await?;
        Ok(bucket.owner == access_key || identity.has(name, Right::Read))
    }
}

impl Acl {
    fn lets(self, has_key: bool, right: Right) -> bool {
        match self {
            Self::Private => false,
            Self::AuthenticatedRead => has_key && right == Right::Read,
            Self::PublicRead => right == Right::Read,
            Self::PublicReadWrite => right <= Right::Write,
        }
    }
}

/// What an operation needs.
fn right_of(operation: &str, method: &Method) -> Right {
    const WRITES: [&str; 12] = [
        "AbortMultipartUpload",
        "CompleteMultipartUpload",
        "CopyObject",
        "CreateMultipartUpload",
        "DeleteObject",
        "DeleteObjects",
        "DeleteObjectTagging",
        "PostObject",
        "PutObject",
        "PutObjectTagging",
        "UploadPart",
        "UploadPartCopy",
    ];
    match operation {
        _ if WRITES.contains(&operation) => Right::Write,
        "GetBucketAcl" | "GetObjectAcl" => Right::All,
        _ if method.is_safe() => Right::Read,
        _ => Right::All,
    }
}

/// What headers need that say more of an object than its bytes: who may read it, or that it is locked.
fn right_for(headers: &HeaderMap) -> S3Result<Right> {
    const LOCKS: [&str; 3] = [
        "x-amz-bypass-governance-retention",
        "x-amz-object-lock-mode",
        "x-amz-object-lock-legal-hold",
    ];
    let acl = headers.get("x-amz-acl").map(|acl| acl.to_str().unwrap_or_default());
    let is_shared = Acl::of(acl)? != Acl::Private;
    Ok(match is_shared || LOCKS.iter().any(|name| headers.contains_key(*name)) {
        true => Right::All,
        false => Right::Read,
    })
}

fn check_signature(
    operation: &str,
    headers: &HeaderMap,
    query: &str,
    now_secs: u64,
) -> S3Result<()> {
    if parameter(query, "Signature").is_some() {
        return check_old_link(operation, query, now_secs);
    }
    let authorization = headers.get(http::header::AUTHORIZATION);
    let authorization = authorization.and_then(|value| value.to_str().ok());
    let in_link = parameter(query, "X-Amz-SignedHeaders");
    let signed = match (authorization, &in_link) {
        (Some(_), Some(_)) => {
            return Err(s3_error!(InvalidRequest, "sign in a header or in the link, not in both"));
        }
        (Some(text), None) => text.split_once("SignedHeaders=").map(|(_, rest)| rest),
        (None, in_link) => in_link.as_deref(),
    };
    let Some(signed) = signed else {
        return Err(s3_error!(InvalidRequest, "only signatures of version 4 are taken"));
    };
    let signed = signed.split(',').next().unwrap_or_default();
    let is_signed = |name: &str| signed.split(';').any(|signed| signed.trim() == name);
    let is_amazons = |name: &&str| name.starts_with("x-amz-") && *name != "x-amz-content-sha256";
    let mut names = headers.keys().map(http::HeaderName::as_str).filter(is_amazons);
    if let Some(name) = names.find(|name| !is_signed(name)) {
        return Err(s3_error!(AccessDenied, "the header {name} is not signed"));
    }
    check_validity(parameter(query, "X-Amz-Expires"), 0)
}

/// A link with a signature of version 2, as Amazon's own clients still make them. It covers all headers of
/// Amazon's, but not all parameters that say what is done.
fn check_old_link(operation: &str, query: &str, now_secs: u64) -> S3Result<()> {
    if !["GetObject", "HeadObject", "PutObject"].contains(&operation) {
        return Err(s3_error!(InvalidRequest, "sign links for this with version 4"));
    }
    check_validity(parameter(query, "Expires"), now_secs)
}

fn check_validity(until: Option<String>, since_secs: u64) -> S3Result<()> {
    let until = until.and_then(|secs| secs.parse::<u64>().ok());
    match until.is_some_and(|until| until > since_secs + MAX_VALIDITY_SECS) {
        true => Err(s3_error!(AccessDenied, "a link is good for a week at most")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn what_is_not_signed_is_refused_wherever_the_signature_is() {
        const HEADER: &str = "AWS4-HMAC-SHA256 Credential=k/d/r/s3/aws4_request, \
            SignedHeaders=host;x-amz-date, Signature=00";
        const LINK: &str = "X-Amz-Signature=00&X-Amz-SignedHeaders=host&X-Amz-Expires=604800";
        let check = |authorization: Option<&'static str>, query: &str, names: &[&'static str]| {
            let mut headers = HeaderMap::new();
            headers.extend(names.iter().map(|name| {
                (http::HeaderName::from_static(name), HeaderValue::from_static("films/secret"))
            }));
            headers.extend(
                authorization
                    .map(|text| (http::header::AUTHORIZATION, HeaderValue::from_static(text))),
            );
            check_signature("GetObject", &headers, query, 1_000).is_ok()
        };
        assert!(check(Some(HEADER), "", &["x-amz-date"]));
        assert!(check(None, LINK, &[]));
        let added = ["x-amz-copy-source"];
        assert!(!check(Some(HEADER), "", &added));
        assert!(!check(None, LINK, &added));
        // Whoever has a link may write what they like beside it.
        let claim = Some("SignedHeaders=x-amz-copy-source");
        assert!(!check(claim, LINK, &added));
        assert!(!check(claim, &LINK.replace("X-Amz", "X%2DAmz"), &added));
        assert!(!check(None, &LINK.replace("604800", "604801"), &[]));
        // Of an older link `s3s` compares all headers of Amazon's.
        let old = "AWSAccessKeyId=k&Signature=00&Expires=605800";
        assert!(check(None, old, &[]));
        assert!(!check(None, &old.replace("605800", "605801"), &[]));
        assert!(check_signature("PutObjectRetention", &HeaderMap::new(), old, 1_000).is_err());
    }
}
