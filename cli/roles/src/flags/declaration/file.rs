//! The file format of a declaration. A declaration holds no secrets, but names the files and
//! variables that do.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    path::{Path, PathBuf},
};

use dulse_s3::{
    Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    DeclaredUser, Keys, Permission, Quota, declaration::default_cors,
};
use dulse_s3_gateway::api::DefaultCors;
use dulse_shared::{process::Exit, size::ByteSize, text_file};
use serde::Deserialize;
use serde_json::Value;

use super::target::TargetEntry;
use crate::flags::{missing_unit, parse_interval};

/// The environment variable in which `dulse minio` passes the server a JSON declaration, translated
/// from MinIO's variables.
pub const DECLARATION_VARIABLE: &str = "DULSE_MINIO_DECLARATION";

pub struct DeclarationFile {
    pub declaration: Declaration,
    /// The CORS rules for buckets that have none. They are not stored, so they apply only in the
    /// gateway that read this file.
    pub default_cors: Option<DefaultCors>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    #[serde(default)]
    buckets: Vec<BucketEntry>,
    #[serde(default)]
    users: Vec<UserEntry>,
    #[serde(default)]
    policies: Vec<PolicyEntry>,
    #[serde(default)]
    groups: Vec<GroupEntry>,
    #[serde(default)]
    roles: Vec<RoleEntry>,
    #[serde(default)]
    providers: Vec<ProviderEntry>,
    #[serde(default)]
    targets: Vec<TargetEntry>,
    default_cors: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct BucketEntry {
    name: String,
    versioning: Option<bool>,
    object_lock: Option<bool>,
    quota: Option<String>,
    quota_versions: Option<Value>,
    policy: Option<Value>,
    cors: Option<Value>,
    lifecycle: Option<Value>,
    website: Option<Value>,
    thumbnails: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct UserEntry {
    name: String,
    access_key: Option<String>,
    access_key_file: Option<PathBuf>,
    secret_key_file: Option<PathBuf>,
    permissions: Option<BTreeMap<String, Permission>>,
    policies: Option<BTreeMap<String, Value>>,
    managed_policies: Option<BTreeSet<String>>,
    groups: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyEntry {
    name: String,
    document: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct GroupEntry {
    name: String,
    policies: Option<BTreeMap<String, Value>>,
    managed_policies: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RoleEntry {
    name: String,
    trust: Option<Value>,
    max_session: Option<String>,
    groups_claim: Option<String>,
    group_mapping: Option<BTreeMap<String, String>>,
    policies: Option<BTreeMap<String, Value>>,
    managed_policies: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct ProviderEntry {
    url: String,
    audiences: Option<BTreeSet<String>>,
    ca_file: Option<PathBuf>,
    keys_file: Option<PathBuf>,
    console_client_id: Option<String>,
    console_role: Option<String>,
    policy_claim: Option<String>,
    policy_role: Option<String>,
}

impl DeclarationFile {
    pub fn read(path: &Path) -> Result<Self, Exit> {
        let read = parse(path).and_then(|file| resolve(file, path.parent().unwrap_or(path)));
        read.map_err(|problem| Exit::Usage(format!("cannot use {}: {problem}", path.display())))
    }

    /// Reads the declaration that `dulse minio` translated from MinIO's variables. None unless
    /// `dulse minio` started this process.
    pub(crate) fn of_minio() -> Result<Option<Self>, Exit> {
        let Ok(json) = env::var(DECLARATION_VARIABLE) else { return Ok(None) };
        let file = serde_json::from_str(&json).map_err(|error| error.to_string());
        let read = file.and_then(|file| resolve(file, Path::new("")));
        read.map(Some)
            .map_err(|problem| Exit::Usage(format!("cannot use MinIO's variables: {problem}")))
    }
}

fn parse(path: &Path) -> Result<File, String> {
    let text = text_file::read(path).map_err(|error| error.to_string())?;
    if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("json")) {
        serde_json::from_str(&text).map_err(|error| error.to_string())
    } else {
        // The parser's own message quotes the line, where a secret may have been pasted.
        toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            format!("line {}: {}", 1 + before.filter(|it| *it == b'\n').count(), error.message())
        })
    }
}

/// Converts a parsed file to a declaration, and reads the files that it names, relative to `dir`.
fn resolve(file: File, dir: &Path) -> Result<DeclarationFile, String> {
    let mut declaration = Declaration::default();
    for entry in file.buckets {
        let subject = format!("bucket {:?}", entry.name);
        declaration.buckets.push(bucket(entry).map_err(|error| format!("{subject}: {error}"))?);
    }
    for entry in file.users {
        let subject = format!("user {:?}", entry.name);
        declaration.users.push(user(entry, dir).map_err(|error| format!("{subject}: {error}"))?);
    }
    for entry in file.roles {
        let subject = format!("role {:?}", entry.name);
        declaration.roles.push(role(entry).map_err(|error| format!("{subject}: {error}"))?);
    }
    for entry in file.providers {
        let subject = format!("provider {:?}", entry.url);
        declaration
            .providers
            .push(provider(entry, dir).map_err(|error| format!("{subject}: {error}"))?);
    }
    for entry in file.targets {
        let subject = format!("target {:?}", entry.name);
        let target = entry.resolve(|file| read_in(dir, file));
        declaration.targets.push(target.map_err(|error| format!("{subject}: {error}"))?);
    }
    declaration.policies = file.policies.into_iter().map(policy).collect();
    declaration.groups = file.groups.into_iter().map(group).collect();
    let rules = file.default_cors.map(|rules| default_cors(&json_text(rules))).transpose();
    let default_cors = rules.map_err(|error| format!("default-cors: {error}"))?;
    Ok(DeclarationFile { declaration, default_cors })
}

fn policy(entry: PolicyEntry) -> DeclaredPolicy {
    let mut policy = DeclaredPolicy::default();
    (policy.name, policy.document) = (entry.name, json_text(entry.document));
    policy
}

fn group(entry: GroupEntry) -> DeclaredGroup {
    let mut group = DeclaredGroup::default();
    (group.name, group.managed_policies) = (entry.name, entry.managed_policies);
    group.policies = entry.policies.map(policy_texts);
    group
}

fn role(entry: RoleEntry) -> Result<DeclaredRole, String> {
    let mut role = DeclaredRole::default();
    (role.name, role.managed_policies) = (entry.name, entry.managed_policies);
    (role.trust, role.policies) = (entry.trust.map(json_text), entry.policies.map(policy_texts));
    role.groups_claim = entry.groups_claim;
    role.group_mapping = entry.group_mapping;
    role.max_session = entry.max_session.as_deref().map(parse_interval).transpose()?;
    Ok(role)
}

/// Converts a provider's entry, and reads the files that it names. The file name "" removes that
/// setting.
fn provider(entry: ProviderEntry, dir: &Path) -> Result<DeclaredProvider, String> {
    let read = |file: PathBuf| {
        if file.as_os_str().is_empty() {
            return Ok(String::new());
        }
        let empty =
            format!("{} is empty: name the file \"\" to remove the setting", file.display());
        Some(read_in(dir, file)?).filter(|text| !text.is_empty()).ok_or(empty)
    };
    let mut provider = DeclaredProvider::default();
    (provider.url, provider.audiences) = (entry.url, entry.audiences);
    provider.certificates = entry.ca_file.map(read).transpose()?;
    provider.keys = entry.keys_file.map(read).transpose()?;
    (provider.console_client_id, provider.console_role) =
        (entry.console_client_id, entry.console_role);
    (provider.policy_claim, provider.policy_role) = (entry.policy_claim, entry.policy_role);
    Ok(provider)
}

/// Reads `file` and trims its text. A relative path is resolved against `dir`.
fn read_in(dir: &Path, file: PathBuf) -> Result<String, String> {
    let path = dir.join(file);
    let text = text_file::read(&path).map(|text| text.trim().to_owned());
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn bucket(entry: BucketEntry) -> Result<DeclaredBucket, String> {
    let mut bucket = DeclaredBucket { name: entry.name, ..DeclaredBucket::default() };
    (bucket.versioning, bucket.object_lock) = (entry.versioning, entry.object_lock);
    bucket.policy = entry.policy.map(json_text);
    bucket.cors = entry.cors.map(json_text);
    bucket.lifecycle = entry.lifecycle.map(json_text);
    bucket.website = entry.website.map(json_text);
    bucket.thumbnails = entry.thumbnails;
    if let Some(limit) = entry.quota_versions {
        if !limit.is_u64() && limit != "" {
            return Err("quota-versions must be a whole number, or \"\" for no limit".to_owned());
        }
        bucket.quota_versions = Some(limit.as_u64());
    }
    if let Some(size) = entry.quota {
        let quota = bucket.quota.insert(Quota::default());
        if let Some(warning) = missing_unit("quota", &size) {
            tracing::warn!("{warning}");
        }
        if !size.is_empty() {
            quota.max_bytes = Some(size.parse::<ByteSize>().map_err(|error| error.to_string())?.0);
        }
    }
    Ok(bucket)
}

fn user(entry: UserEntry, dir: &Path) -> Result<DeclaredUser, String> {
    let read_key = |file| read_in(dir, file);
    let access_key = match (entry.access_key, entry.access_key_file) {
        (Some(_), Some(_)) => return Err("give access-key or access-key-file, not both".to_owned()),
        (key, file) => file.map(read_key).transpose()?.or(key),
    };
    let mut user = DeclaredUser {
        key: match (access_key, entry.secret_key_file) {
            (None, None) => None,
            (Some(_), None) => return Err("an access key requires secret-key-file".to_owned()),
            (access_key, Some(file)) => Some(Keys {
                access_key: access_key.unwrap_or_else(|| entry.name.clone()),
                secret_key: read_key(file)?,
            }),
        },
        ..DeclaredUser::default()
    };
    (user.name, user.permissions) = (entry.name, entry.permissions);
    (user.managed_policies, user.groups) = (entry.managed_policies, entry.groups);
    user.policies = entry.policies.map(policy_texts);
    Ok(user)
}

fn policy_texts(policies: BTreeMap<String, Value>) -> BTreeMap<String, String> {
    policies.into_iter().map(|(name, policy)| (name, json_text(policy))).collect()
}

/// The JSON text of a policy or of rules, which a declaration may give as tables and lists or as a
/// string of JSON.
fn json_text(value: Value) -> String {
    match value {
        Value::String(text) => text.replace("\r\n", "\n"),
        table => table.to_string(),
    }
}
