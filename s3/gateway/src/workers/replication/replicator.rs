//! Replication to one S3 target: the real `Destination` for the copier, and the loop that runs the
//! scan.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use dulse_s3_store::{
    data::storage::Storage,
    metadata::{
        codec,
        encryption::envelope,
        events::{queue::Queued, targets::Target},
        keys::ObjectPath,
        rows::{NULL_VERSION, Object},
    },
};
use dulse_shared::clock::BootTime;
use http::StatusCode;
use parking_lot::Mutex;

use super::{
    copier,
    destination::{AddedCopy, CopyError, Destination, DestinationLookup, Edit},
    remote_bucket::RemoteBucket,
    scan,
    throttle::Throttle,
    upload::Upload,
};

/// How long a successful check that the destination is versioned stays valid.
const VERIFIED_FOR: Duration = Duration::from_secs(5);
/// The interval at which the replicator checks whether a scan is due. Also the pause between two
/// steps of a periodic scan.
const SCAN_POLL: Duration = Duration::from_secs(1);

pub(crate) struct Replicator {
    storage: Arc<Storage>,
    name: String,
    target: Target,
    /// The destination bucket. The first request opens it, so that a missing master key is reported
    /// like any failed copy.
    bucket: OnceLock<RemoteBucket>,
    throttle: Option<Arc<Throttle>>,
    verified_at: Mutex<Option<BootTime>>,
}

impl Replicator {
    /// Creates the replicator of an S3 target. `None` for an event target.
    pub(crate) fn new(storage: &Arc<Storage>, name: &str, target: &Target) -> Option<Self> {
        Some(Self {
            throttle: target.settings.endpoint.s3()?.rate.map(Throttle::new),
            storage: storage.clone(),
            name: name.to_owned(),
            target: target.clone(),
            bucket: OnceLock::new(),
            verified_at: Mutex::default(),
        })
    }

    pub(crate) async fn send(&self, queued: &Queued) -> Result<(), CopyError> {
        let entry = codec::decode(&queued.key, &queued.value)?;
        copier::replicate(&self.storage.store, &self.name, &entry, self).await
    }

    /// Whether the destination has passed its verification at this gateway.
    pub(crate) fn is_verified(&self) -> bool {
        self.verified_at.lock().is_some()
    }

    /// Runs the target's scans whenever they are due. Never returns.
    pub(crate) async fn keep_scanning(&self) {
        let mut last_error = None;
        loop {
            match scan::step(&self.storage.store, &self.name, self).await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) if last_error.as_ref() == Some(&error) => {}
                Err(error) => {
                    tracing::warn!("S3: the scan of target {} will be retried: {error}", self.name);
                    last_error = Some(error);
                }
            }
            tokio::time::sleep(SCAN_POLL).await;
        }
    }

    /// The destination bucket, verified recently. That is necessary because a HEAD cannot tell a
    /// missing key from a missing bucket, nor a missing permission from a wrong secret key.
    async fn verified(&self) -> Result<&RemoteBucket, CopyError> {
        let store = &self.storage.store;
        let bucket = match self.bucket.get() {
            Some(bucket) => bucket,
            None => {
                let opened = RemoteBucket::open(store, &self.name, &self.target)?;
                self.bucket.get_or_init(|| opened)
            }
        };
        let now = store.clock.boot();
        if self.verified_at.lock().is_none_or(|at| now.since(at) >= VERIFIED_FOR) {
            bucket.verify(store).await?;
            *self.verified_at.lock() = Some(now);
        }
        Ok(bucket)
    }

    async fn upload(
        &self,
        bucket: &RemoteBucket,
        path: ObjectPath<'_>,
        version: &Object,
    ) -> Result<AddedCopy, CopyError> {
        let storage = &*self.storage;
        let encryption = version.encryption.as_deref();
        if encryption.is_some() && !bucket.remote.is_tls() {
            return Err(CopyError::new("it is encrypted, so the target needs https://"));
        }
        let data_key = envelope::unlock(&storage.store.keyring, path, encryption, None)?;
        let throttle = self.throttle.as_ref();
        let to = bucket.key(path.key);
        Upload { storage, throttle, path, version, data_key: data_key.as_ref(), to }.send().await
    }
}

impl Destination for Replicator {
    async fn verify(&self) -> Result<(), CopyError> {
        *self.verified_at.lock() = None;
        self.verified().await.map(drop)
    }

    async fn find(&self, key: &str, id: Option<&str>) -> Result<DestinationLookup, CopyError> {
        let bucket = self.verified().await?;
        bucket.key(key).check_name().await.map_err(CopyError::of_key)?;
        bucket.find(key, id).await
    }

    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<AddedCopy, CopyError> {
        let bucket = self.verified().await?;
        let to = bucket.key(path.key);
        to.check_name().await.map_err(CopyError::of_key)?;
        let added = if version.is_marker {
            AddedCopy {
                version_id: to.add_marker().await.map_err(CopyError::of_key)?,
                refusal: None,
            }
        } else {
            Box::pin(self.upload(bucket, path, version)).await?
        };
        // Either versioning has just been suspended, or the key is one that MinIO does not version.
        if added.version_id == NULL_VERSION {
            self.verify().await?;
        }
        Ok(added)
    }

    async fn edit(&self, key: &str, copy: &str, edit: Edit<'_>) -> Result<(), CopyError> {
        let to = self.verified().await?.key(key);
        let edited = match edit {
            Edit::SetTags(tags) => to.set_tags(copy, tags).await,
            Edit::ExtendRetention(retention, governance) => {
                to.set_retention(copy, retention, governance).await
            }
            Edit::PlaceLegalHold => to.place_legal_hold(copy).await,
        };
        match edited {
            // If the destination still accepts the access key, only the permission for this edit is
            // missing.
            Err(error) if error.status() == Some(StatusCode::FORBIDDEN) => {
                self.verify().await?;
                Err(CopyError { cause: error.to_string(), is_rejection: true })
            }
            edited => edited.map_err(CopyError::of_key),
        }
    }
}
