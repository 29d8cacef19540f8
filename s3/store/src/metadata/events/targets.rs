//! The rows of event and replication targets, which only operators create. Their serialized names
//! are a stored format.

use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use super::queue::Counts;
use crate::{
    error::{Error, Result},
    metadata::{
        access::generations::{self, PrincipalBindings},
        codec::{self, RowValue, Stored},
        encryption::secret_keys::{Owner, StoredSecret},
        keys::{self, Table},
        recovery::{outdated, restore},
        rows::Bucket,
        store::Store,
        transaction::Transaction,
    },
};

pub const DEFAULT_MAX_BACKLOG: u64 = 1_000_000;
/// The maximum number of targets in a cluster, because each is polled and has a line in the
/// published status.
pub const MAX_TARGETS: usize = 64;
/// The maximum size of a target's name, which is part of the key of each of its queue entries.
const MAX_NAME_BYTES: usize = 40;

/// The settings of an event target: where it is, who may use it, and how far it may fall behind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TargetSettings {
    /// Where and how the target's events are sent.
    pub endpoint: TargetEndpoint,
    /// The CA certificates, in PEM, to trust instead of the operating system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<String>,
    /// The users whose buckets may subscribe to the target. `*` means all users.
    pub users: Vec<String>,
    /// The maximum number of events in the target's queue.
    pub max_backlog: u64,
    /// Whether changes are refused while the queue is full. Otherwise their events are dropped.
    pub refuses_when_full: bool,
}

/// The receiver of a target's events.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum TargetEndpoint {
    /// An HTTP server.
    Webhook {
        /// The URL that receives a POST for each event.
        url: String,
    },
    /// A NATS JetStream stream.
    Nats {
        /// The URLs of the NATS servers, separated by commas.
        url: String,
        /// The subject to publish to, which must be one of the stream's.
        subject: String,
        /// The NATS user name. If it is set, the target's token is that user's password.
        user: Option<String>,
    },
    /// A bucket in another S3 store. Instead of events, it receives copies of the object versions
    /// of one bucket.
    S3(S3Endpoint),
}

/// The source and destination of a bucket's replication. The target's token is the destination's
/// secret key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3Endpoint {
    /// The only bucket of this cluster that may use the target.
    pub source_bucket: String,
    /// The URL of the destination store, without a path.
    pub url: String,
    /// The destination bucket.
    pub bucket: String,
    /// The access key that signs the requests to the destination.
    pub access_key: String,
    /// The destination's region, or `None` for `us-east-1`.
    pub region: Option<String>,
    /// The rate limit for object data, in bytes per second, or `None` for no limit.
    pub rate: Option<NonZeroU64>,
}

/// The replication state of an S3 target: its source bucket, its destination's id, and the progress
/// of its scan of existing objects.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicationLink {
    /// A random id for the destination. Versions record it, so a new target starts with no copies
    /// even if it reuses a name.
    pub destination: u64,
    /// The creation time of the source bucket. A later bucket of the same name may belong to
    /// another tenant.
    pub bucket_ms: u64,
    /// The row key at which the scan of the source bucket continues, or `None` once it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<String>,
    /// The results of the scans so far. This field needs row format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scans: Option<ScanResults>,
}

/// The results of a replication target's scans, since the last change that invalidated them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScanResults {
    /// When the last complete scan ended.
    pub ended_ms: Option<u64>,
    /// The number of keys that the latest scan was not allowed to read at the destination.
    pub unreadable: u64,
    /// The number of keys that the latest scan found incomplete at the destination, because
    /// something was refused there or cannot be sent.
    pub incomplete: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Target {
    pub settings: TargetSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<StoredSecret>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<Pause>,
    /// A random number that changes whenever the target's sender has to restart.
    pub generation: u64,
    /// The last delivery error, which is present only while deliveries are failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// A random number that changes with each new subscription, so that a concurrent removal of the
    /// target conflicts.
    pub subscribed: u64,
    /// The replication state, which only S3 targets have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<ReplicationLink>,
    /// The principal generation that each user name in the settings refers to. This field needs row
    /// format 5.
    #[serde(default, skip_serializing_if = "PrincipalBindings::is_empty")]
    pub bindings: PrincipalBindings,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pause {
    Operator,
    Restore,
    OutdatedCatalog,
}

impl RowValue for Target {
    const NEWEST_FORMAT: u32 = generations::FORMAT;

    fn format(&self) -> u32 {
        if !self.bindings.is_empty() {
            return generations::FORMAT;
        }
        if self.scans().is_some() { 4 } else { 3 }
    }
}

impl Target {
    pub(crate) fn restart_scan(&mut self) {
        if let Some(link) = &mut self.link {
            (link.scan, link.scans) = (Some(Table::Objects.prefix()), None);
        }
    }

    pub fn scans(&self) -> Option<ScanResults> {
        self.link.as_ref()?.scans
    }

    /// Whether the initial scan of the source bucket is running. A periodic rescan does not count,
    /// because nothing is known to be missing then.
    pub fn is_scanning(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.scan.is_some())
            && self.scans().is_none_or(|scans| scans.ended_ms.is_none())
    }
}

impl TargetSettings {
    /// Creates the default settings: only administrators can subscribe buckets, and the queue holds
    /// a million events.
    pub fn new(endpoint: TargetEndpoint) -> Self {
        Self {
            endpoint,
            certificates: None,
            users: Vec::new(),
            max_backlog: DEFAULT_MAX_BACKLOG,
            refuses_when_full: false,
        }
    }
}

impl TargetEndpoint {
    /// Returns the endpoint's URL and its NATS subject, if any, for display to operators.
    pub fn into_url_and_subject(self) -> (String, Option<String>) {
        match self {
            Self::Webhook { url } => (url, None),
            Self::Nats { url, subject, .. } => (url, Some(subject)),
            Self::S3(it) => (format!("{}/{}", it.url.trim_end_matches('/'), it.bucket), None),
        }
    }

    /// Returns the name of the endpoint's kind, as in MinIO's ARNs.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Webhook { .. } => "webhook",
            Self::Nats { .. } => "nats",
            Self::S3(_) => "s3",
        }
    }

    pub fn s3(&self) -> Option<&S3Endpoint> {
        match self {
            Self::S3(endpoint) => Some(endpoint),
            Self::Webhook { .. } | Self::Nats { .. } => None,
        }
    }
}

pub fn check_name(name: &str) -> Result<()> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_valid) {
        return Ok(());
    }
    Err(Error::EventSetting(format!(
        "invalid target name {name:?}: use 1 to {MAX_NAME_BYTES} letters, digits, hyphens and underscores"
    )))
}

pub async fn find(txn: &mut Transaction<'_>, name: &str) -> Result<Stored<Target>> {
    check_name(name)?;
    let absent = || Error::EventSetting(format!("the target {name} does not exist"));
    txn.get(Table::Targets.key(name)).await?.ok_or_else(absent)
}

pub async fn all(store: &Store) -> Result<Vec<Stored<Target>>> {
    store
        .walk(Table::Targets.prefix())
        .ending_before(Table::Targets.key(keys::LISTENER))
        .all()
        .await
}

/// Adds a target, or with `may_replace` replaces one. A replaced target keeps its queue, its
/// subscriptions and its paused state.
pub async fn put(
    store: &Store,
    name: &str,
    settings: &TargetSettings,
    token: Option<&str>,
    may_replace: bool,
) -> Result<()> {
    check_name(name)?;
    let mut txn = store.begin();
    loop {
        restore::require_finished(&mut txn).await?;
        let existing = txn.get::<Target>(Table::Targets.key(name)).await?;
        if existing.is_some() && !may_replace {
            let message = format!("the target {name} already exists: pass --replace to change it");
            return Err(Error::EventSetting(message));
        }
        if existing.is_none() && all(store).await?.len() >= MAX_TARGETS {
            let message = format!("a cluster can have at most {MAX_TARGETS} targets");
            return Err(Error::EventSetting(message));
        }
        let token = match token {
            Some(text) => {
                Some(StoredSecret::new(&mut txn, &store.keyring, Owner::Target(name), text).await?)
            }
            None => None,
        };
        let users = settings.users.iter().map(String::as_str).collect();
        let is_replacement = existing.is_some();
        let mut target = Target {
            settings: settings.clone(),
            token,
            link: link_for(store, settings, existing.as_ref().map(|it| &it.value)).await?,
            paused_by: existing.and_then(|existing| existing.value.paused_by),
            generation: store.random(),
            last_error: None,
            subscribed: 0,
            bindings: PrincipalBindings::read(store.catalog(), users).await?,
        };
        if is_replacement {
            target.restart_scan();
        }
        txn.writes.put(Table::Targets.key(name), &target)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Fails if the new settings would change which buckets a target replicates, because existing
/// rules, queue entries and versions refer to those.
pub fn check_replacement(settings: &TargetSettings, replaced: Option<&Target>) -> Result<()> {
    let buckets = |settings: &TargetSettings| {
        settings.endpoint.s3().map(|it| (it.source_bucket.clone(), it.bucket.clone()))
    };
    if replaced.is_some_and(|replaced| buckets(&replaced.settings) != buckets(settings)) {
        return Err(Error::InvalidArgument(
            "--replace cannot change which buckets a target replicates: remove it and add it again",
        ));
    }
    Ok(())
}

async fn link_for(
    store: &Store,
    settings: &TargetSettings,
    replaced: Option<&Target>,
) -> Result<Option<ReplicationLink>> {
    check_replacement(settings, replaced)?;
    let Some(S3Endpoint { source_bucket, .. }) = settings.endpoint.s3() else { return Ok(None) };
    let absent = || Error::EventSetting(format!("the bucket {source_bucket} does not exist"));
    let source = codec::get::<Bucket>(store.catalog(), keys::bucket(source_bucket)).await?;
    let bucket_ms = source.ok_or_else(absent)?.value.created_ms;
    Ok(Some(match replaced.and_then(|replaced| replaced.link.clone()) {
        Some(link) => ReplicationLink { bucket_ms, ..link },
        None => ReplicationLink { destination: store.random(), bucket_ms, scan: None, scans: None },
    }))
}

/// Pauses a target. If it is already paused, the earlier cause is kept.
pub async fn pause(store: &Store, name: &str, cause: Pause) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let Stored { key, mut value, .. } = find(&mut txn, name).await?;
        value.paused_by.get_or_insert(cause);
        txn.writes.put(key, &value)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Pauses all targets because the catalog is outdated. Such a catalog may be a copy for a recovery
/// drill, or have targets and rules that were removed since.
pub async fn pause_outdated(store: &Store) -> Result<()> {
    for target in all(store).await? {
        if target.value.paused_by.is_none() {
            pause(store, keys::name_of(&target.key), Pause::OutdatedCatalog).await?;
        }
    }
    Ok(())
}

/// Restarts the scan of every replication target. Call this after changing the catalog without
/// adding queue entries.
pub async fn restart_scans(store: &Store) -> Result<()> {
    for target in all(store).await?.into_iter().filter(|target| target.value.link.is_some()) {
        let mut txn = store.begin();
        while let Some(Stored { key, mut value, .. }) =
            txn.get::<Target>(target.key.clone()).await?
        {
            value.restart_scan();
            txn.writes.put(key, &value)?;
            if txn.commit().await? {
                break;
            }
        }
    }
    Ok(())
}

/// Resumes a paused target. If it is not paused, this resets its count of dropped events instead,
/// so that ending a pause never hides drops.
pub async fn resume(store: &Store, name: &str) -> Result<()> {
    if outdated::marker(store.catalog()).await?.is_some() {
        return Err(Error::InvalidRequest(outdated::MESSAGE));
    }
    let mut txn = store.begin();
    loop {
        restore::require_finished(&mut txn).await?;
        let Stored { key, mut value, .. } = find(&mut txn, name).await?;
        // A rebuild or a salvage may have left versions without queue entries.
        value.restart_scan();
        if value.paused_by.is_none() {
            let dropped = -Counts::read(store, name).await?.dropped;
            Counts { dropped, ..Counts::default() }.record(&mut txn.writes, name);
        }
        txn.writes.put(key, &Target { paused_by: None, generation: store.random(), ..value })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Whether a sender that started with this value of the target's `generation` may continue. It may
/// not during a restore, which writes the queues before it pauses their targets.
pub async fn is_active(store: &Store, name: &str, generation: u64) -> Result<bool> {
    let keys = [Table::Targets.key(name), restore::RESTORE_KEY.to_owned()];
    let [target, restore] = codec::lookup(store.catalog(), keys).await?;
    let target = target.decode::<Target>()?.map(|row| row.value);
    Ok(restore.row.is_none()
        && target.is_some_and(|it| it.generation == generation && it.paused_by.is_none()))
}

/// Adds `failures` to a target's count of failed attempts, and sets or clears its last error.
pub async fn record_failures(
    store: &Store,
    name: &str,
    failures: i64,
    last_error: Option<&str>,
) -> Result<()> {
    let mut txn = store.begin();
    while let Some(Stored { key, value, .. }) = txn.get::<Target>(Table::Targets.key(name)).await? {
        Counts { failures, ..Counts::default() }.record(&mut txn.writes, name);
        if value.last_error.as_deref() != last_error {
            txn.writes.put(key, &Target { last_error: last_error.map(str::to_owned), ..value })?;
        }
        if txn.commit().await? {
            break;
        }
    }
    Ok(())
}
