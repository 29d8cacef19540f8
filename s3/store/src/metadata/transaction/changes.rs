//! Describes a commit for the audit trail, by comparing its rows with their earlier values. This
//! file does no I/O.
//!
//! Rows are compared as JSON, so a new setting is listed without any code here. Only the fields in
//! [`SHOWN`] have their values listed, so a new secret cannot leak.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::{
    audit::{Action, Change, Kind},
    metadata::keys::{self, ObjectPath, Table},
    protocol::timestamp::Timestamp,
};

/// The tables whose changes are audited, which are those that users see. Bucket policies are
/// covered by their digest in the bucket's row.
const AUDITED: [(Table, Kind); 14] = [
    (Table::Objects, Kind::Object),
    (Table::Versions, Kind::Object),
    (Table::Uploads, Kind::Upload),
    (Table::Buckets, Kind::Bucket),
    (Table::Users, Kind::User),
    (Table::AccessKeys, Kind::AccessKey),
    (Table::RootKeys, Kind::RootKey),
    (Table::Groups, Kind::Group),
    (Table::Roles, Kind::Role),
    (Table::ManagedPolicies, Kind::Policy),
    (Table::Providers, Kind::Provider),
    (Table::Targets, Kind::Target),
    (Table::MasterKeys, Kind::MasterKeys),
    (Table::Dialect, Kind::Dialect),
];
/// The stored fields whose members are listed as if they were fields of the row.
const NESTED: [&str; 3] = ["about", "role", "settings"];
/// The stored field names that the log replaces with the names that the commands use.
const RENAMED: [(&str, &str); 3] =
    [("attached", "managed_policies"), ("is_held", "legal_hold"), ("sealed_secret", "secret_key")];
const SHOWN: [&str; 18] = [
    "ObjectLockConfiguration",
    "ServerSideEncryptionConfiguration",
    "acl",
    "dialect",
    "groups",
    "is_disabled",
    "is_inactive",
    "legal_hold",
    "managed_policies",
    "owner",
    "ownership",
    "public_access_block",
    "quota",
    "retention",
    "rights",
    "root",
    "user",
    "versioning",
];
/// The fields that are listed when a version or an upload is created or deleted.
const PROTECTION: [&str; 3] = ["acl", "legal_hold", "retention"];

type Fields = Map<String, Value>;
/// The fields of the versions and delete markers in a commit, by bucket, key, kind and version id.
type Versions<'a> = BTreeMap<(&'a str, &'a str, Kind, String), Fields>;

/// A row's stored text before and after a commit.
pub(super) struct RowChange<'a> {
    pub(super) key: &'a str,
    pub(super) before: Option<&'a str>,
    pub(super) after: Option<&'a str>,
}

pub(super) fn is_audited(key: &str) -> bool {
    kind_of(key).is_some()
}

fn kind_of(key: &str) -> Option<Kind> {
    let (_, kind) = AUDITED.into_iter().find(|(table, _)| table.contains(key))?;
    // Skip listeners, which have a row in the targets table for as long as their request lasts.
    Some(kind).filter(|kind| *kind != Kind::Target || keys::is_target(key))
}

/// Returns the stored fields that dulse maintains for itself, which are not audited.
fn bookkeeping(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Object | Kind::DeleteMarker => &["origin", "replication"],
        Kind::Upload => &["closed_by"],
        Kind::Bucket => &["listeners", "made_ms", "metering", "owner_generation"],
        Kind::Target => &["generation", "last_error", "link", "subscribed"],
        Kind::MasterKeys => &["history"],
        _ => &["created_ms", "generation", "id", "updated_ms", "version"],
    }
}

pub(super) fn describe(rows: &[RowChange<'_>]) -> Vec<Change> {
    let mut changes = describe_versions(rows);
    for row in rows {
        let Some(kind) = kind_of(row.key).filter(|kind| *kind != Kind::Object) else { continue };
        let before = row.before.map(|text| fields_of(kind, text));
        let after = row.after.map(|text| fields_of(kind, text));
        let Some(mut change) = compare(kind, before.as_ref(), after.as_ref()) else { continue };
        let name = Some(keys::name_of(row.key).to_owned());
        match kind {
            Kind::Upload => {
                change.bucket = name;
                change.key = Some(ObjectPath::of_row(row.key).key.to_owned());
                change.upload_id = Some(keys::upload_id_of(row.key).to_owned());
            }
            Kind::Bucket => change.bucket = name,
            Kind::MasterKeys | Kind::Dialect => {}
            _ => change.name = name,
        }
        changes.push(change);
    }
    changes
}

/// Describes the changes to object versions. A version that only moves between tables, as it
/// becomes or stops being current, has not changed.
fn describe_versions(rows: &[RowChange<'_>]) -> Vec<Change> {
    let before = versions(rows.iter().filter_map(|row| Some((row.key, row.before?))));
    let after = versions(rows.iter().filter_map(|row| Some((row.key, row.after?))));
    let mut changes = Vec::new();
    for version in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let (bucket, key, kind, id) = version;
        let change = match (before.get(version), after.get(version)) {
            (Some(old), Some(new)) if old.get("stamp") != new.get("stamp") => {
                compare(*kind, None, Some(new)).map(|created| Change {
                    action: Action::Replace,
                    previous: protection_of(old),
                    ..created
                })
            }
            (old, new) => compare(*kind, old, new),
        };
        changes.extend(change.map(|change| Change {
            bucket: Some((*bucket).to_owned()),
            key: Some((*key).to_owned()),
            version_id: Some(id.clone()),
            ..change
        }));
    }
    changes
}

fn versions<'a>(rows: impl Iterator<Item = (&'a str, &'a str)>) -> Versions<'a> {
    let mut versions = Versions::new();
    for (row_key, text) in rows.filter(|(key, _)| kind_of(key) == Some(Kind::Object)) {
        let ObjectPath { bucket, key } = ObjectPath::of_row(row_key);
        let fields = fields_of(Kind::Object, text);
        let is_set = |name: &str| fields.get(name) == Some(&Value::Bool(true));
        let kind = if is_set("is_marker") { Kind::DeleteMarker } else { Kind::Object };
        let stamp = fields.get("stamp").and_then(Value::as_u64).filter(|_| is_set("is_versioned"));
        let id = stamp.map_or_else(|| "null".to_owned(), keys::version_id);
        versions.insert((bucket, key, kind, id), fields);
    }
    versions
}

/// Describes the difference between a row's earlier and later fields, or returns `None` if there is
/// none.
fn compare(kind: Kind, before: Option<&Fields>, after: Option<&Fields>) -> Option<Change> {
    let has_data = matches!(kind, Kind::Object | Kind::DeleteMarker | Kind::Upload);
    let Some(after) = after else {
        let previous = if has_data { protection_of(before?) } else { BTreeMap::new() };
        return before.map(|_| Change { previous, ..Change::new(Action::Delete, kind) });
    };
    let action = if before.is_some() { Action::Update } else { Action::Create };
    let mut change = Change::new(action, kind);
    if before.is_none() && has_data {
        change.values = protection_of(after);
        change.fields = change.values.keys().cloned().collect();
        return Some(change);
    }
    let names: BTreeSet<&String> =
        before.into_iter().flat_map(Map::keys).chain(after.keys()).collect();
    for name in names {
        let value = after.get(name);
        let earlier = before.and_then(|before| before.get(name));
        if earlier == value {
            continue;
        }
        change.fields.push(name.clone());
        // A bucket's policy can be shown, because its row has only the digest.
        if SHOWN.contains(&name.as_str()) || (kind == Kind::Bucket && name == "policy") {
            change.values.insert(name.clone(), value.cloned().unwrap_or_default());
            change.previous.extend(earlier.map(|earlier| (name.clone(), earlier.clone())));
        }
    }
    Some(change).filter(|change| before.is_none() || !change.fields.is_empty())
}

fn protection_of(fields: &Fields) -> BTreeMap<String, Value> {
    let value_of = |name: &str| Some((name.to_owned(), fields.get(name)?.clone()));
    PROTECTION.into_iter().filter_map(value_of).collect()
}

/// Returns the fields that are set in a row, under the names that the log uses. An invalid row has
/// none.
fn fields_of(kind: Kind, text: &str) -> Fields {
    let body = text.split_once('\n').map_or(text, |(_, body)| body);
    let json = body.trim_start_matches(|char: char| char.is_ascii_digit());
    let mut stored: Fields = serde_json::from_str(json).unwrap_or_default();
    for name in NESTED {
        if let Some(Value::Object(members)) = stored.remove(name) {
            stored.extend(members);
        }
    }
    // A key that has a user has that user's permissions.
    if stored.contains_key("user") {
        stored.remove("rights");
    }
    stored.retain(|name, value| {
        let is_unset = value.is_null()
            || value.as_str() == Some("")
            || value.as_object().is_some_and(Map::is_empty);
        !is_unset && !bookkeeping(kind).contains(&name.as_str())
    });
    if let Some(retention) = stored.get_mut("retention")
        && let Some(until_ms) = retention["until_ms"].as_u64()
    {
        let mode = if retention["is_strict"] == true { "COMPLIANCE" } else { "GOVERNANCE" };
        *retention = json!({"mode": mode, "until": Timestamp::from_ms(until_ms).to_string()});
    }
    for (old, new) in RENAMED {
        if let Some(value) = stored.remove(old) {
            stored.insert(new.to_owned(), value);
        }
    }
    stored
}
