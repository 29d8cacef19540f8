//! Watches a gateway's key file, registers its master key versions in the catalog, and activates
//! the versions that all gateways have.
//!
//! A registration has no expiry date, so neither a wrong clock nor a catalog outage can end it.
//! Instead, a gateway deletes another's registration once it has seen it unchanged for too long. So
//! a cluster's only gateway need not renew its own.

use std::{collections::HashMap, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    error::{Error, Result},
    metadata::{
        access::identity::Dialect,
        background::lease::renewal,
        codec::Stored,
        dialect,
        encryption::{
            activation::{self, Activations, KeyState, MAX_GATEWAYS, Registration},
            key_file::{KeyFile, KeyVersion},
        },
        keys::Table,
        store::Store,
    },
};
use dulse_shared::{clock::BootTime, wire::FindingCode};

/// The interval between two reads of the key file.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a registration may stay unchanged before its gateway is considered dead.
const EXPIRY: Duration = Duration::from_secs(40);

/// Whether the cluster uses the master key from `MINIO_KMS_SECRET_KEY`: it has MinIO's dialect, or
/// that key is already active. Earlier releases ignored the variable, so an upgrade alone must not
/// make data depend on it.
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
    /// The registration that this gateway last wrote, and when.
    registered: Option<(Registration, BootTime)>,
    /// Whether a version in the key file awaits its activation.
    is_waiting: bool,
    /// The key versions that data may need but the key file lacks, as last logged.
    missing: Vec<KeyVersion>,
    /// The revision of each gateway's registration, and when it was first seen at that revision.
    seen: HashMap<String, (u64, BootTime)>,
    /// Whether the cluster is known to use the master key from `MINIO_KMS_SECRET_KEY`.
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
            uses_variable: false,
        }
    }

    pub(crate) async fn poll(&mut self) -> Result<()> {
        self.reload().await?;
        self.synchronize().await
    }

    /// Reads the key file again. An invalid file leaves the keys unchanged, so that a typo causes
    /// no outage.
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

    /// Registers this gateway's key versions and activates new ones. Does nothing while the
    /// registration is fresh and no version awaits activation.
    pub(crate) async fn synchronize(&mut self) -> Result<()> {
        let storage = self.storage.clone();
        let store = &storage.store;
        store.now().await?;
        let mut file = store.keyring.file();
        if let Some(keys) = file.as_ref().filter(|it| it.is_from_variable() && !self.uses_variable)
        {
            // Ignore an error here: the exchange below reports a catalog outage.
            self.uses_variable = has_opted_in(store, keys).await.unwrap_or(false);
        }
        file.take_if(|it| it.is_from_variable() && !self.uses_variable);
        let own = Registration {
            gateway: storage.fids.gateway.clone(),
            versions: file.map(|file| file.versions()).unwrap_or_default(),
            has_invalid_file: self.file_error.is_some(),
        };
        let is_fresh = self.registered.as_ref().is_some_and(|(registered, at)| {
            *registered == own && !renewal::is_due(&store.clock, *at)
        });
        if is_fresh && !self.is_waiting {
            return Ok(());
        }
        let result = self.exchange(store, own, is_fresh).await;
        if result.is_err() {
            // Restart the expiry timers, because the other gateways may have been unable to renew
            // their registrations too.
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
        if self.registered.as_ref().is_some_and(|(registered, _)| registered == own)
            && let Some(&(revision, _)) = self.seen.get(&self.row_key())
        {
            // The leader delays a renewal, which must not undo a deregistration that overtakes it.
            txn.require(&Stored { key: self.row_key(), revision, value: () });
            txn.writes.put(self.row_key(), own)?;
            renewal::mark(&mut txn);
            if txn.commit().await? {
                return Ok(());
            }
        }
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

    /// Activates the key versions that all live gateways have, and deletes dead registrations. The
    /// commit depends on all registrations, so it conflicts if a gateway has just joined.
    async fn activate(&mut self, store: &Store) -> Result<Activations> {
        let mut txn = store.begin();
        loop {
            let rows = txn.first::<Registration>(Table::Gateways.prefix(), MAX_GATEWAYS).await?;
            self.seen.retain(|key, _| rows.iter().any(|row| row.key == *key));
            let knows_all = rows.len() < MAX_GATEWAYS;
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

    /// Deletes this gateway's registration at shutdown, so that the others need not wait for it to
    /// expire. A gateway with a unique name does that when it restarts instead.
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
                       master-key list`, and give every gateway the complete key file";
        findings.push((FindingCode::S3MasterKeyMissing.as_str().to_owned(), message.to_owned()));
    }
    if gateways.iter().any(|gateway| gateway.has_invalid_file) {
        let message = "a gateway can no longer read its key file: see the gateways' logs, and \
                       restore the file before that gateway restarts";
        findings.push((FindingCode::S3KeyFileInvalid.as_str().to_owned(), message.to_owned()));
    }
    Ok(findings)
}
