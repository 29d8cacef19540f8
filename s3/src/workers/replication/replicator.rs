//! Replication to one S3 target: the destination of its copier, and the timer of its scan.

use std::{sync::Arc, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

use super::{
    copier::{self, CopyError, Destination},
    remote_bucket::RemoteBucket,
    throttle::Throttle,
    upload::Upload,
};
use crate::{
    data::storage::Storage,
    metadata::{
        codec,
        encryption::envelope,
        events::{queue::Queued, targets::Target},
        keys::ObjectPath,
        object_lock::Governance,
        replication::scan,
        rows::{NULL_VERSION, Object},
        store::Store,
    },
    remote::description::Difference,
};

/// How long the destination is trusted to stay versioned.
const VERIFIED_FOR: Duration = Duration::from_secs(5);
const SCAN_POLL: Duration = Duration::from_secs(1);

pub(crate) struct Replicator {
    storage: Arc<Storage>,
    name: String,
    bucket: RemoteBucket,
    throttle: Option<Arc<Throttle>>,
    verified_at: Mutex<Option<BootTime>>,
}

impl Replicator {
    pub(crate) fn open(
        storage: &Arc<Storage>,
        name: &str,
        target: &Target,
    ) -> Result<Self, CopyError> {
        let bucket = RemoteBucket::open(&storage.store, name, target)?;
        Ok(Self {
            storage: storage.clone(),
            name: name.to_owned(),
            throttle: bucket.endpoint.rate.map(Throttle::new),
            bucket,
            verified_at: Mutex::default(),
        })
    }

    pub(crate) async fn send(&self, queued: &Queued) -> Result<(), CopyError> {
        let entry = codec::decode(&queued.key, &queued.value)?;
        copier::replicate(&self.storage.store, &self.name, &entry, self).await
    }

    async fn verify(&self) -> Result<(), CopyError> {
        let now = self.storage.store.clock.boot();
        if self.verified_at.lock().is_none_or(|at| now.since(at) >= VERIFIED_FOR) {
            self.bucket.verify(&self.storage.store).await?;
            *self.verified_at.lock() = Some(now);
        }
        Ok(())
    }

    async fn upload(&self, path: ObjectPath<'_>, version: &Object) -> Result<String, CopyError> {
        let (storage, encryption) = (&*self.storage, version.encryption.as_deref());
        if encryption.is_some() && !self.bucket.remote.is_tls() {
            return Err(CopyError("it is encrypted, so the target needs https://".to_owned()));
        }
        let data_key = envelope::unlock(&storage.store.keyring, path, encryption, None)?;
        let (throttle, to) = (self.throttle.as_ref(), self.bucket.key(path.key));
        Upload { storage, throttle, path, version, data_key: data_key.as_ref(), to }.send().await
    }
}

impl Destination for Replicator {
    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<String, CopyError> {
        self.verify().await?;
        self.bucket.key(path.key).check_name().await?;
        let id = match version.is_marker {
            true => self.bucket.key(path.key).add_marker().await?,
            false => Box::pin(self.upload(path, version)).await?,
        };
        // Either versioning has just been suspended, or the key is one that MinIO does not version.
        if id == NULL_VERSION {
            *self.verified_at.lock() = None;
            self.verify().await?;
        }
        Ok(id)
    }

    async fn update(&self, key: &str, copy: &str, version: &Object) -> Result<bool, CopyError> {
        // HEAD cannot tell a missing version from a missing bucket.
        self.verify().await?;
        let Some(replica) = self.bucket.find(key, Some(copy)).await? else { return Ok(false) };
        let differences = replica.differences(version, self.storage.store.now().await?.latest_ms());
        let (to, metadata) = (self.bucket.key(key), &version.metadata);
        if differences.contains(&Difference::Tags) {
            to.set_tags(copy, &metadata.tags).await?;
        }
        if differences.contains(&Difference::Retention)
            && let Some(wanted) = metadata.retention
        {
            let governance = match replica.description.metadata.retention {
                Some(found) if wanted.is_compliance && !found.is_compliance => Governance::Bypass,
                _ => Governance::Enforce,
            };
            to.set_retention(copy, wanted, governance).await?;
        }
        if differences.contains(&Difference::LegalHold) {
            to.set_legal_hold(copy, metadata.has_legal_hold).await?;
        }
        Ok(true)
    }
}

/// Continues a target's scan whenever it has one. Never ends.
pub(crate) async fn keep_scanning(store: &Store, name: &str) {
    let mut last_error = None;
    loop {
        match scan::step(store, name).await {
            Ok(true) => continue,
            Ok(false) => {}
            Err(error) if last_error.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::warn!("S3: cannot look for existing versions for target {name}: {error}");
                last_error = Some(error);
            }
        }
        tokio::time::sleep(SCAN_POLL).await;
    }
}
