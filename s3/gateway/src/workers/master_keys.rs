//! Follows a gateway's key file, registers its versions in the catalog, and activates those that all have.
//!
//! A registration has no expiry date, so neither a wrong clock nor an outage of the catalog can end it. A
//! gateway deletes one that it has seen unchanged for too long, so the only gateway need not renew its own.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_catalog::FeatureLevel;
use dulse_s3_store::{
    data::storage::Storage,
    error::{Error, Result},
    metadata::{
        codec::Stored,
        dialect,
        encryption::{
            activation::{self, Activations, KeyState, MAX_GATEWAYS, Registration},
            key_file::{KeyFile, KeyVersion},
        },
        identity::Dialect,
        keys::Table,
        store::Store,
    },
};
use dulse_shared::{clock::BootTime, wire::FindingCode};

/// Between two reads of the key file.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Between two renewals of a registration.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// A gateway whose registration stays unchanged for this long is dead.
const EXPIRY: Duration = Duration::from_secs(40);
/// After the feature level was raised, all gateways get this long to notice it and register.
const UPGRADE_PAUSE: Duration = Duration::from_secs(15);

/// Earlier releases ignored MinIO's variable, so nobody may come to depend on it by an upgrade alone.
async fn has_opted_in(store: &Store, keys: &KeyFile) -> Result<bool> {
    if dialect::read(store).await? == Dialect::Minio {
        return Ok(true);
    }
    let active = activation::active_versions(store.catalog()).await?;
    Ok(keys.versions().iter().any(|version| active.contains(version)))
}

pub(crate) struct KeyWatcher {
    storage: Arc<Storage>,
    has_unique_name: bool,
    /// Why the key file could not be read the last time.
    file_error: Option<String>,
    /// What was last registered, and when.
    registered: Option<(Registration, BootTime)>,
    /// Whether a version in the key file awaits its activation.
    is_waiting: bool,
    /// The versions that data may need and the key file lacks, as last logged.
    missing: Vec<KeyVersion>,
    /// The revision of each registration, and since when it has been seen.
    seen: HashMap<String, (u64, BootTime)>,
    last_at_old_level: Option<BootTime>,
    /// Whether the store is known to use the key of MinIO's variable.
    uses_variable: bool,
}

impl KeyWatcher {
    pub(crate) fn new(storage: Arc<Storage>, has_unique_name: bool) -> Self {
        Self {
            storage,
            has_unique_name,
            file_error: None,
            registered: None,
            is_waiting: false,
            missing: Vec::new(),
            seen: HashMap::new(),
            last_at_old_level: None,
            uses_variable: false,
        }
    }

    pub(crate) async fn poll(&mut self) -> Result<()> {
        self.reload().await?;
        self.synchronize().await
    }

    /// An invalid file leaves the keys as they were, so that a typing error causes no outage.
    async fn reload(&mut self) -> Result<()> {
        let keyring = &self.storage.store.keyring;
        let Some(KeyFile { path, .. }) = keyring.file().filter(|it| !it.is_from_variable()) else {
            return Ok(());
        };
        let name = path.display().to_string();
        let read = tokio::task::spawn_blocking(move || KeyFile::read(&path));
        let read = read.await.map_err(Error::internal)?;
        let error = read.as_ref().err().map(ToString::to_string);
        if let Some(error) = error.as_ref().filter(|_| error != self.file_error) {
            tracing::error!(
                "S3: cannot read the key file {name}, so its earlier keys stay: {error}"
            );
        }
        self.file_error = error;
        if let Ok(file) = read {
            keyring.replace_file(file);
        }
        Ok(())
    }

    /// Does nothing while the registration is fresh and no version awaits its activation.
    pub(crate) async fn synchronize(&mut self) -> Result<()> {
        let storage = self.storage.clone();
        let store = &storage.store;
        store.now().await?;
        if !store.has_level(FeatureLevel::PROTECTED_S3) {
            self.last_at_old_level = Some(store.clock.boot());
            return Ok(());
        }
        let mut file = store.keyring.file();
        if let Some(keys) = file.as_ref().filter(|it| it.is_from_variable() && !self.uses_variable)
        {
            // The exchange below reports an outage of the catalog.
            self.uses_variable = has_opted_in(store, keys).await.unwrap_or(false);
        }
        file.take_if(|it| it.is_from_variable() && !self.uses_variable);
        let own = Registration {
            gateway: storage.fids.gateway.clone(),
            versions: file.map(|file| file.versions()).unwrap_or_default(),
            has_invalid_file: self.file_error.is_some(),
        };
        let is_fresh = self.registered.as_ref().is_some_and(|(registered, at)| {
            *registered == own && store.clock.since(*at) < RENEW_INTERVAL
        });
        if is_fresh && !self.is_waiting {
            return Ok(());
        }
        let result = self.exchange(store, own, is_fresh).await;
        if result.is_err() {
            // The others may have been unable to renew theirs.
            store.set_only_gateway(false);
            self.seen.clear();
            self.registered = None;
        }
        result
    }

    async fn exchange(&mut self, store: &Store, own: Registration, is_fresh: bool) -> Result<()> {
        if !is_fresh {
            self.renew(store, &own).await?;
            self.registered = Some((own.clone(), store.clock.boot()));
        }
        let activations = self.activate(store).await?;
        self.is_waiting = own.versions.iter().any(|version| {
            let newest = own.versions.iter().rfind(|other| other.name == version.name);
            newest.is_some_and(|newest| activations.rank(newest).is_none())
        });
        self.log_missing(&activations, &own);
        store.keyring.set_active(activations.active);
        Ok(())
    }

    async fn renew(&self, store: &Store, own: &Registration) -> Result<()> {
        let rows = store.begin().first::<Registration>(Table::Gateways.prefix(), 2).await?;
        if matches!(&rows[..], [only] if only.key == self.row_key() && only.value == *own) {
            return Ok(());
        }
        let mut txn = store.begin();
        txn.writes.put(self.row_key(), own)?;
        txn.commit().await.map(drop)
    }

    fn log_missing(&mut self, activations: &Activations, own: &Registration) {
        let needed = activations.retired.iter().chain(&activations.active);
        let missing: Vec<_> = needed.filter(|it| !own.versions.contains(it)).cloned().collect();
        for version in missing.iter().filter(|version| !self.missing.contains(version)) {
            tracing::warn!(
                "S3: this gateway lacks {version}, so objects and access keys that need it fail: \
                 pass the cluster's complete key file with --s3-key-file, or its MINIO_KMS_SECRET_KEY"
            );
        }
        self.missing = missing;
    }

    /// The commit depends on all registrations, so it conflicts with a gateway that has just joined.
    async fn activate(&mut self, store: &Store) -> Result<Activations> {
        let mut txn = store.begin();
        loop {
            let rows = txn.first::<Registration>(Table::Gateways.prefix(), MAX_GATEWAYS).await?;
            self.seen.retain(|key, _| rows.iter().any(|row| row.key == *key));
            let is_upgrading =
                self.last_at_old_level.is_some_and(|at| store.clock.since(at) < UPGRADE_PAUSE);
            let knows_all = rows.len() < MAX_GATEWAYS && !is_upgrading;
            let mut live = Vec::new();
            for row in rows {
                if self.is_dead(&row, store.clock.boot()) {
                    txn.writes.delete(row.key)
                } else {
                    live.push(row.value)
                }
            }
            let row = txn.get::<Activations>(Table::MasterKeys.prefix()).await?;
            let before = row.map(|row| row.value).unwrap_or_default();
            let mut after = before.clone();
            if knows_all {
                after.advance(&live);
            }
            if after != before {
                txn.writes.put(Table::MasterKeys.prefix(), &after)?;
            }
            if txn.writes.is_empty() || txn.commit().await? {
                for version in after.active.iter().filter(|it| !before.active.contains(it)) {
                    tracing::info!("S3: {version} is now active");
                }
                store.set_only_gateway(live.len() == 1);
                return Ok(after);
            }
        }
    }

    fn is_dead(&mut self, row: &Stored<Registration>, now: BootTime) -> bool {
        let is_earlier_run = self.has_unique_name && row.value.gateway == self.storage.fids.gateway;
        let seen = self.seen.entry(row.key.clone()).or_insert((row.revision, now));
        if seen.0 != row.revision {
            *seen = (row.revision, now);
        }
        let is_expired = now.since(seen.1) >= EXPIRY;
        row.key != self.row_key() && (is_earlier_run || is_expired)
    }

    /// Spares the others the wait for the expiry. A gateway with a unique name does that when it returns.
    pub(crate) async fn deregister(&self) -> Result<()> {
        if self.has_unique_name || self.registered.is_none() {
            return Ok(());
        }
        let mut txn = self.storage.store.begin();
        txn.writes.delete(self.row_key());
        txn.commit().await.map(drop)
    }

    fn row_key(&self) -> String {
        Table::Gateways.key(format_args!("{:016x}", self.storage.fids.run))
    }
}

/// The health findings about master keys. They are public, so they name neither keys nor gateways.
pub(crate) async fn findings(store: &Store) -> Result<Vec<(String, String)>> {
    let (activations, gateways) = activation::read(store.catalog()).await?;
    let mut findings = Vec::new();
    let statuses = activation::statuses(&activations, &gateways);
    if statuses.iter().any(|it| it.state != KeyState::Inactive && !it.missing_on.is_empty()) {
        let message = "a gateway lacks a master key that data may be encrypted with: see `dulse s3 \
                       master-keys`, and give every gateway the complete key file";
        findings.push((FindingCode::S3MasterKeyMissing.as_str().to_owned(), message.to_owned()));
    }
    if gateways.iter().any(|gateway| gateway.has_invalid_file) {
        let message = "a gateway can no longer read its key file: see the gateways' logs, and \
                       restore the file before that gateway restarts";
        findings.push((FindingCode::S3KeyFileInvalid.as_str().to_owned(), message.to_owned()));
    }
    Ok(findings)
}
