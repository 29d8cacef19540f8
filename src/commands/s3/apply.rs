//! `dulse s3 apply`: reads a file that declares buckets and identities, and applies it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use clap::Args;
use dulse_process::{Exit, request_failed};
use dulse_s3::{
    AccessAdmin, Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider,
    DeclaredRole, DeclaredUser, Keys, Permission, Quota,
};
use dulse_shared::{size::ByteSize, text_file};
use serde::Deserialize;
use serde_json::Value;

use super::output::print_line;
use crate::flags::{KeyFileArgs, RootKeyArgs, S3AdminArgs, parse_interval};

/// Create or update the buckets, users, groups, roles, policies and providers that a file declares.
///
/// It can be repeated, and deletes none of them, and no access key.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse s3 apply s3.toml --dry-run\n  dulse s3 apply s3.toml")]
pub(crate) struct ApplyArgs {
    /// The declaration: JSON if the name ends in .json, otherwise TOML.
    file: PathBuf,
    /// Show the changes without making them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    root_key: RootKeyArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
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
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct BucketEntry {
    name: String,
    versioning: Option<bool>,
    object_lock: Option<bool>,
    quota: Option<String>,
    policy: Option<Value>,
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
}

impl ApplyArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let mut declaration = read(&self.file).map_err(|problem| {
            Exit::Usage(format!("cannot use {}: {problem}", self.file.display()))
        })?;
        declaration.root_key = self.root_key.read()?;
        let admin = AccessAdmin::new(self.admin.catalog()?).with_key_file(self.key_file.read()?);
        let mut is_empty = true;
        let report = |line: String| {
            is_empty = false;
            print_line(&line);
        };
        admin.apply(&declaration, self.dry_run, report).await.map_err(request_failed)?;
        if is_empty {
            print_line("the file declares no bucket and no user");
        }
        if self.dry_run {
            print_line("dry run: nothing was changed");
        }
        Ok(())
    }
}

fn read(path: &Path) -> Result<Declaration, String> {
    let text = text_file::read(path).map_err(|error| error.to_string())?;
    let file: File = if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("json")) {
        serde_json::from_str(&text).map_err(|error| error.to_string())?
    } else {
        // The parser's own message quotes the line, where a secret may have been pasted.
        toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            format!("line {}: {}", 1 + before.filter(|it| *it == b'\n').count(), error.message())
        })?
    };
    let (dir, mut declaration) = (path.parent().unwrap_or(path), Declaration::default());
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
    declaration.policies = file.policies.into_iter().map(policy).collect();
    declaration.groups = file.groups.into_iter().map(group).collect();
    Ok(declaration)
}

fn policy(entry: PolicyEntry) -> DeclaredPolicy {
    let mut policy = DeclaredPolicy::default();
    (policy.name, policy.document) = (entry.name, policy_text(entry.document));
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
    (role.trust, role.policies) = (entry.trust.map(policy_text), entry.policies.map(policy_texts));
    role.groups_claim = entry.groups_claim;
    role.group_mapping = entry.group_mapping;
    role.max_session = entry.max_session.as_deref().map(parse_interval).transpose()?;
    Ok(role)
}

/// The file name "" removes a setting.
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
    Ok(provider)
}

/// A relative path starts at `dir`.
fn read_in(dir: &Path, file: PathBuf) -> Result<String, String> {
    let path = dir.join(file);
    let text = text_file::read(&path).map(|text| text.trim().to_owned());
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn bucket(entry: BucketEntry) -> Result<DeclaredBucket, String> {
    let mut bucket = DeclaredBucket::default();
    bucket.name = entry.name;
    (bucket.versioning, bucket.object_lock) = (entry.versioning, entry.object_lock);
    bucket.policy = entry.policy.map(policy_text);
    if let Some(size) = entry.quota {
        let quota = bucket.quota.insert(Quota::default());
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
    let mut user = DeclaredUser::default();
    user.key = match (access_key, entry.secret_key_file) {
        (None, None) => None,
        (Some(_), None) => return Err("an access key requires secret-key-file".to_owned()),
        (access_key, Some(file)) => Some(Keys {
            access_key: access_key.unwrap_or_else(|| entry.name.clone()),
            secret_key: read_key(file)?,
        }),
    };
    (user.name, user.permissions) = (entry.name, entry.permissions);
    (user.managed_policies, user.groups) = (entry.managed_policies, entry.groups);
    user.policies = entry.policies.map(policy_texts);
    Ok(user)
}

fn policy_texts(policies: BTreeMap<String, Value>) -> BTreeMap<String, String> {
    policies.into_iter().map(|(name, policy)| (name, policy_text(policy))).collect()
}

/// A policy is a table, or a string of JSON.
fn policy_text(policy: Value) -> String {
    match policy {
        Value::String(text) => text.replace("\r\n", "\n"),
        table => table.to_string(),
    }
}
