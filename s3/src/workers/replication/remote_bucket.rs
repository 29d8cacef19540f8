//! The bucket of an S3 target: whether it can take copies, and how a copy differs from its version.

use http::Method;

use super::{copier::CopyError, throttle::MIN_RATE};
use crate::{
    metadata::{
        access_keys::Keys,
        buckets,
        events::targets::{S3Endpoint, Target},
        keys::ObjectPath,
        object_lock,
        rows::{NULL_VERSION, Object, Retention},
        store::Store,
    },
    remote::{
        client::Remote,
        description::{Description, Difference},
        error::RemoteError,
        write::RemoteKey,
    },
};

/// AWS once allowed names of this length.
const MAX_BUCKET_BYTES: usize = 255;

pub(crate) struct RemoteBucket {
    pub(super) remote: Remote,
    pub(super) endpoint: S3Endpoint,
}

/// A version at the destination.
pub(super) struct Replica {
    pub(super) version_id: String,
    pub(super) description: Description,
}

impl From<RemoteError> for CopyError {
    fn from(error: RemoteError) -> Self {
        Self(error.to_string())
    }
}

impl RemoteBucket {
    /// Validates the settings, and connects to nothing yet.
    pub(crate) fn new(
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

    pub(crate) fn open(store: &Store, name: &str, target: &Target) -> Result<Self, CopyError> {
        let Target { settings, token, .. } = target;
        let endpoint = settings.endpoint.s3();
        let endpoint = endpoint.ok_or_else(|| CopyError(format!("{name} is not an S3 target")))?;
        let secret_key = token.as_ref().map(|it| it.open(&store.keyring, name)).transpose()?;
        Self::new(endpoint, secret_key.as_deref(), settings.certificates.as_deref())
            .map_err(CopyError)
    }

    pub(super) fn key<'a>(&'a self, key: &'a str) -> RemoteKey<'a> {
        RemoteKey { remote: &self.remote, path: ObjectPath { bucket: &self.endpoint.bucket, key } }
    }

    /// Fails unless it is versioned, and has object lock if the source does. Writes nothing.
    pub(crate) async fn verify(&self, store: &Store) -> Result<(), CopyError> {
        let S3Endpoint { bucket, source_bucket, .. } = &self.endpoint;
        let lacks = |feature| Err(CopyError(format!("the destination {bucket} needs {feature}")));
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

    /// The version with this id, or the current one.
    pub(super) async fn find(
        &self,
        key: &str,
        id: Option<&str>,
    ) -> Result<Option<Replica>, CopyError> {
        let (description, response) =
            match self.remote.read(Method::HEAD, self.key(key).path, id).await {
                Err(error) if error.is_absence() => return Ok(None),
                found => found?,
            };
        let version_id = response.header("x-amz-version-id").unwrap_or(NULL_VERSION).to_owned();
        Ok(Some(Replica { version_id, description }))
    }
}

/// What a new copy gets. Stores refuse a retention period that has ended.
pub(super) fn describe(version: &Object, now_ms: u64) -> Description {
    let mut description = Description::of_object(version);
    description.metadata.retention.take_if(|retention| retention.until_ms <= now_ms);
    description
}

impl Replica {
    /// Stronger retention is no difference: it may be the destination's default, and is never weakened.
    pub(super) fn differences(&self, version: &Object, now_ms: u64) -> Vec<Difference> {
        let (mut wanted, found) = (describe(version, now_ms), self.description.metadata.retention);
        let is_covered = |wanted: Retention| {
            found.is_some_and(|found| {
                found.until_ms / 1_000 >= wanted.until_ms / 1_000
                    && (found.is_compliance || !wanted.is_compliance)
            })
        };
        if wanted.metadata.retention.is_none_or(is_covered) {
            wanted.metadata.retention = found;
        }
        wanted.differences(&self.description)
    }
}
