//! One change to the catalog, as the access log lists it. The serialized names are a public
//! interface.

use std::{collections::BTreeMap, fmt};

use serde::Serialize;
use serde_json::Value;

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Change {
    pub action: Action,
    pub kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upload_id: Option<String>,
    /// The name of the identity or the event or replication target that changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The names of the settings that were set, changed or removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// The new values of the changed settings, except for any that could contain a secret.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub values: BTreeMap<String, Value>,
    /// The earlier values of the same settings, and the protection that a deleted version had.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub previous: BTreeMap<String, Value>,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Create,
    /// An object's null version was overwritten by a new one.
    Replace,
    Update,
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Object,
    DeleteMarker,
    Upload,
    Bucket,
    User,
    AccessKey,
    /// The root access key (`--s3-access-key`), recorded when a gateway first starts with it.
    RootKey,
    Group,
    Role,
    Policy,
    Provider,
    Target,
    MasterKeys,
    Dialect,
    /// The catalog as a whole, which a restore changes, for example.
    Catalog,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Committed,
    /// The commit's outcome is unknown: the change may have been applied, or may still be.
    Unknown,
}

impl Change {
    /// Creates a change with an unknown outcome, and with no bucket, key or name yet.
    pub fn new(action: Action, kind: Kind) -> Self {
        Self {
            action,
            kind,
            bucket: None,
            key: None,
            version_id: None,
            upload_id: None,
            name: None,
            fields: Vec::new(),
            values: BTreeMap::new(),
            previous: BTreeMap::new(),
            outcome: Outcome::Unknown,
        }
    }
}

/// Formats the change for messages, as in `update user "wiki" (rights)`.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = serde_json::json!([self.action, self.kind]);
        let words = [&words[0], &words[1]].map(|word| word.as_str().unwrap_or_default());
        f.write_str(&words.join(" ").replace('_', " "))?;
        for subject in [&self.bucket, &self.key, &self.name].into_iter().flatten() {
            write!(f, " {subject:?}")?;
        }
        if !self.fields.is_empty() {
            write!(f, " ({})", self.fields.join(", "))?;
        }
        if self.outcome == Outcome::Unknown {
            f.write_str(" with an unknown outcome")?;
        }
        Ok(())
    }
}
