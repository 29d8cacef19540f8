//! The rows of event targets, which only operators write. Their serialized names are a stored format.

use serde::{Deserialize, Serialize};

use super::queue::Counts;
use crate::{
    error::{Error, Result},
    metadata::{
        codec::{self, RowValue, Stored},
        encryption::{
            keyring::Keyring,
            secret_keys::{SealedSecret, sealing_version},
        },
        keys::{self, Table},
        level, outdated, restore,
        store::Store,
        transaction::Transaction,
    },
};

pub(crate) const DEFAULT_MAX_BACKLOG: u64 = 1_000_000;
/// Each is polled, and has a line in the published status.
const MAX_TARGETS: usize = 64;
/// The name is part of every entry's key.
const MAX_NAME_BYTES: usize = 40;

/// Where an event target is, who may use it, and how much it may fall behind.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TargetSettings {
    /// How its events are sent.
    pub endpoint: TargetEndpoint,
    /// PEM certificates to trust instead of the operating system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<String>,
    /// The owners whose buckets may subscribe. `*` means all.
    pub users: Vec<String>,
    /// The number of events at which its queue is full.
    pub max_backlog: u64,
    /// Whether a full queue refuses changes, instead of dropping their events.
    pub refuses_when_full: bool,
}

/// The receiver of a target's events.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
#[non_exhaustive]
pub enum TargetEndpoint {
    /// An HTTP server.
    Webhook {
        /// Gets a POST for each event.
        url: String,
    },
    /// A stream of NATS JetStream.
    Nats {
        /// The servers, separated by commas.
        url: String,
        /// One of the stream's subjects.
        subject: String,
        /// The user whose password the token is.
        user: Option<String>,
    },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    pub(crate) settings: TargetSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<Token>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) paused_by: Option<Pause>,
    /// Changes whenever its sender has to start afresh.
    pub(crate) generation: u64,
    /// Present while events are failing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_error: Option<String>,
    /// Changes with each new subscription, so that a concurrent removal conflicts.
    pub(crate) subscribed: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Token {
    Plain(String),
    Sealed(SealedSecret),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Pause {
    Operator,
    Restore,
    OutdatedCatalog,
}

impl RowValue for Target {
    const NEWEST_FORMAT: u32 = 3;

    fn format(&self) -> u32 {
        3
    }
}

impl TargetSettings {
    /// The defaults: only administrators can subscribe buckets, and a million events are kept.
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
    /// As in MinIO's ARNs.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Webhook { .. } => "webhook",
            Self::Nats { .. } => "nats",
        }
    }
}

impl Token {
    /// Sealed if a master key is active, on which the commit then depends.
    pub(crate) async fn new(
        txn: &mut Transaction<'_>,
        keyring: &Keyring,
        name: &str,
        text: &str,
    ) -> Result<Self> {
        Ok(match sealing_version(txn).await? {
            Some(version) => {
                Self::Sealed(SealedSecret::new(keyring, version, &context(name), text)?)
            }
            None => Self::Plain(text.to_owned()),
        })
    }

    pub(crate) fn open(&self, keyring: &Keyring, name: &str) -> Result<String> {
        match self {
            Self::Plain(text) => Ok(text.clone()),
            Self::Sealed(sealed) => {
                sealed.open(keyring, &context(name)).map_err(|error| match error {
                    Error::Corrupt(_) => Error::Corrupt(format!(
                        "the stored token of target {name} fails authentication: replace the target"
                    )),
                    error => error,
                })
            }
        }
    }
}

/// No access key contains NUL, so a sealed secret key cannot be passed off as a token.
fn context(name: &str) -> String {
    format!("target\0{name}")
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_valid) {
        return Ok(());
    }
    Err(Error::EventSetting(format!(
        "invalid target name {name:?}: use 1 to {MAX_NAME_BYTES} letters, digits, hyphens and underscores"
    )))
}

pub(crate) async fn find(txn: &mut Transaction<'_>, name: &str) -> Result<Stored<Target>> {
    check_name(name)?;
    let absent = || Error::EventSetting(format!("the target {name} does not exist"));
    txn.get(Table::Targets.key(name)).await?.ok_or_else(absent)
}

pub(crate) async fn all(store: &Store) -> Result<Vec<Stored<Target>>> {
    store
        .walk(Table::Targets.prefix())
        .ending_before(Table::Targets.key(keys::LISTENER))
        .all()
        .await
}

/// Adds a target. One that it replaces keeps its queue, its subscriptions and a pause.
pub(crate) async fn put(
    store: &Store,
    name: &str,
    settings: &TargetSettings,
    token: Option<&str>,
    may_replace: bool,
) -> Result<()> {
    check_name(name)?;
    level::require_events(store.catalog()).await?;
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
            Some(text) => Some(Token::new(&mut txn, &store.keyring, name, text).await?),
            None => None,
        };
        let target = Target {
            settings: settings.clone(),
            token,
            paused_by: existing.and_then(|existing| existing.value.paused_by),
            generation: store.random(),
            last_error: None,
            subscribed: 0,
        };
        txn.writes.put(Table::Targets.key(name), &target)?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// An earlier pause keeps its cause.
pub(crate) async fn pause(store: &Store, name: &str, cause: Pause) -> Result<()> {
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

/// An outdated catalog may be a copy for a drill, or have targets and rules that were removed since.
pub(crate) async fn pause_outdated(store: &Store) -> Result<()> {
    for target in all(store).await? {
        if target.value.paused_by.is_none() {
            pause(store, keys::name_of(&target.key), Pause::OutdatedCatalog).await?;
        }
    }
    Ok(())
}

/// Ends a pause. Without one it forgets the drops so far, which must not vanish unnoticed with a pause.
pub(crate) async fn resume(store: &Store, name: &str) -> Result<()> {
    if outdated::marker(store.catalog()).await?.is_some() {
        return Err(Error::InvalidRequest(outdated::MESSAGE));
    }
    let mut txn = store.begin();
    loop {
        restore::require_finished(&mut txn).await?;
        let Stored { key, value, .. } = find(&mut txn, name).await?;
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

/// Whether the sender of this generation may go on. A restore writes queues before it pauses their targets.
pub(crate) async fn is_active(store: &Store, name: &str, generation: u64) -> Result<bool> {
    let keys = [Table::Targets.key(name), restore::RESTORE_KEY.to_owned()];
    let [target, restore] = codec::lookup(store.catalog(), keys).await?;
    let target = target.decode::<Target>()?.map(|row| row.value);
    Ok(restore.row.is_none()
        && target.is_some_and(|it| it.generation == generation && it.paused_by.is_none()))
}

/// Counts failed attempts, and sets or clears the last error.
pub(crate) async fn record_failures(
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
