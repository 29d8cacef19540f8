//! The destination bucket of an S3 target: checks that it can accept copies, and looks up its
//! versions.

use std::time::Duration;

use dulse_s3_store::{
    metadata::{
        access::access_keys::Keys,
        bucket::buckets,
        encryption::secret_keys::Owner,
        events::targets::{self, S3Endpoint, Target},
        keys::ObjectPath,
        object::object_lock,
        rows::NULL_VERSION,
        store::Store,
    },
    remote::{client::Remote, error::RemoteError, write::RemoteKey},
};
use http::{Method, StatusCode};
use tokio::time::timeout;

use super::{
    destination::{CopyError, DestinationLookup, Replica},
    throttle::MIN_RATE,
};

/// The maximum length of a bucket name in a target. AWS once allowed names this long.
const MAX_BUCKET_BYTES: usize = 255;
/// The timeout for the loop check on a destination. It is short, because a client's
/// PutBucketReplication waits for it.
const PROBE_LIMIT: Duration = Duration::from_secs(5);

pub struct RemoteBucket {
    pub(super) remote: Remote,
    pub(super) endpoint: S3Endpoint,
}

/// Whether the destination of this bucket's target is known to have a replication configuration
/// itself. False if it does not respond.
pub(crate) async fn would_loop(store: &Store, bucket: &str, target: &str) -> bool {
    let Ok(row) = targets::find(&mut store.begin(), target).await else { return false };
    let opened = RemoteBucket::open(store, target, &row.value).ok();
    let Some(RemoteBucket { remote, endpoint }) =
        opened.filter(|it| it.endpoint.source_bucket == bucket)
    else {
        return false;
    };
    let response = timeout(PROBE_LIMIT, remote.keeps_versions(&endpoint.bucket)).await;
    matches!(response, Ok(Err(error)) if error.has_code("InvalidBucketState"))
}

impl RemoteBucket {
    /// Creates a client for the destination after validating the settings. It does not connect yet.
    pub fn new(
        endpoint: &S3Endpoint,
        secret_key: Option<&str>,
        certificates: Option<&str>,
    ) -> Result<Self, String> {
        for name in [&endpoint.source_bucket, &endpoint.bucket] {
            let is_valid = name.len() <= MAX_BUCKET_BYTES
                && name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
            if !is_valid {
                return Err(format!(
                    "a bucket's name has 1 to {MAX_BUCKET_BYTES} letters, digits, hyphens, dots and underscores"
                ));
            }
        }
        if endpoint.rate.is_some_and(|rate| rate.get() < MIN_RATE) {
            return Err(format!("--rate must be at least {}KiB", MIN_RATE >> 10));
        }
        let keys = Keys {
            access_key: endpoint.access_key.clone(),
            secret_key: secret_key.unwrap_or_default().to_owned(),
        };
        let remote = Remote::new(&endpoint.url, keys, endpoint.region.as_deref(), certificates)?;
        Ok(Self { remote, endpoint: endpoint.clone() })
    }

    pub fn open(store: &Store, name: &str, target: &Target) -> Result<Self, CopyError> {
        let Target { settings, token, .. } = target;
        let endpoint = settings.endpoint.s3();
        let endpoint =
            endpoint.ok_or_else(|| CopyError::new(format!("{name} is not an S3 target")))?;
        let secret_key =
            token.as_ref().map(|it| it.open(&store.keyring, Owner::Target(name))).transpose()?;
        Self::new(endpoint, secret_key.as_deref(), settings.certificates.as_deref())
            .map_err(CopyError::new)
    }

    pub(super) fn key<'a>(&'a self, key: &'a str) -> RemoteKey<'a> {
        RemoteKey { remote: &self.remote, path: ObjectPath { bucket: &self.endpoint.bucket, key } }
    }

    /// Checks that the destination bucket is versioned, and has object lock if the source bucket
    /// does. Writes nothing.
    pub async fn verify(&self, store: &Store) -> Result<(), CopyError> {
        let S3Endpoint { bucket, source_bucket, .. } = &self.endpoint;
        let lacks =
            |feature| Err(CopyError::new(format!("the destination {bucket} needs {feature}")));
        if !self.remote.keeps_versions(bucket).await? {
            return lacks("versioning to be enabled for all keys");
        }
        if object_lock::is_enabled(&buckets::find(store, source_bucket).await?) {
            let lock = self.remote.setting(bucket, "object-lock", object_lock::SETTING).await?;
            if lock.is_none_or(|lock| lock.text_of("ObjectLockEnabled") != Some("Enabled")) {
                return lacks("object lock, because the source has it");
            }
        }
        Ok(())
    }

    /// Looks up a key's version with this id at the destination, or its current version if `id` is
    /// `None`.
    pub(super) async fn find(
        &self,
        key: &str,
        id: Option<&str>,
    ) -> Result<DestinationLookup, CopyError> {
        match self.remote.read(Method::HEAD, self.key(key).path, id, None).await {
            Ok((description, response)) => {
                let version_id =
                    response.header("x-amz-version-id").unwrap_or(NULL_VERSION).to_owned();
                Ok(DestinationLookup::Version(Box::new(Replica { version_id, description })))
            }
            Err(RemoteError::Refused { delete_marker: Some(id), .. }) => {
                Ok(DestinationLookup::Marker(id))
            }
            Err(error) if error.is_absence() => Ok(DestinationLookup::Absent),
            Err(error) if error.status() == Some(StatusCode::FORBIDDEN) => {
                Ok(DestinationLookup::Unknown)
            }
            Err(error) => Err(CopyError::of_key(error)),
        }
    }
}
