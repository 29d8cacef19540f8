//! The commands for groups, roles, managed policies and identity providers.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgGroup, Args, Subcommand};
use dulse_cli_roles::flags::{KeyFileArgs, OutputArgs, S3AdminArgs, parse_interval, read_text};
use dulse_s3::{
    AccessAdmin, Declaration, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
    IdentityKind::{self, Group, Policy, Provider, Role, User},
};
use dulse_shared::process::{Exit, request_failed};
use serde_json::Value;

use super::keys::connect;
use crate::output::say;

/// List, create or delete groups, and change their members.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List the groups, with their members and policies.
    List(ListArgs),
    /// Create a group, unless it exists.
    #[command(
        before_help = "Examples:\n  dulse s3 group add staff\n  dulse s3 policy attach readwrite --group staff"
    )]
    Add(NameArgs),
    /// Delete a group that has no members.
    Delete(NameArgs),
    /// Add a user to a group.
    AddUser(MemberArgs),
    /// Remove a user from a group.
    RemoveUser(MemberArgs),
    /// Disable a group: its policies stop allowing access, but their Deny statements still apply.
    Disable(NameArgs),
    /// Enable a disabled group, so that its policies allow access again.
    Enable(NameArgs),
}

/// List, create, change or delete roles.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List the roles and their policies.
    List(ListArgs),
    Set(SetRoleArgs),
    /// Delete a role, which ends its sessions.
    Delete(NameArgs),
}

/// List, create, change, delete or attach managed policies.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// List the managed policies; --json shows their documents.
    List(ListArgs),
    Set(SetPolicyArgs),
    /// Delete a managed policy that is not attached.
    Delete(NameArgs),
    /// Attach a managed policy to a user, a group or a role.
    #[command(before_help = "Example:\n  dulse s3 policy attach AmazonS3ReadOnlyAccess --user app")]
    Attach(AttachArgs),
    /// Detach a managed policy from a user, a group or a role.
    Detach(AttachArgs),
}

/// List, register, change or delete OpenID Connect providers.
#[derive(Debug, Subcommand)]
pub enum ProviderCommand {
    /// List the providers and their audiences.
    List(ListArgs),
    Set(SetProviderArgs),
    /// Delete the provider with this URL, which ends its sessions.
    #[command(mut_arg("name", |name| name.value_name("URL")))]
    Delete(NameArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

#[derive(Debug, Args)]
pub struct NameArgs {
    name: String,
    #[command(flatten)]
    admin: S3AdminArgs,
}

#[derive(Debug, Args)]
pub struct MemberArgs {
    group: String,
    user: String,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Create or change a role. Settings that are not given stay as they are.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 role set ci --trust trust.json --max-session 2h")]
pub struct SetRoleArgs {
    name: String,
    /// The trust policy, in AWS's JSON, which says who may assume the role. Required for a new
    /// role.
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// Maximum duration of the role's sessions, from 1h to 12h [default for a new role: 1h].
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    max_session: Option<Duration>,
    /// The identity token's claim that lists the subject's groups; '' for the default, groups.
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Put the members of the provider's group THEIRS into the group OURS; repeat it for each
    /// group, or pass '' for none.
    #[arg(long, value_name = "THEIRS=OURS")]
    map_group: Vec<String>,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Create or replace a managed policy.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 policy set photos photos.json")]
pub struct SetPolicyArgs {
    name: String,
    /// The policy, in AWS's JSON.
    file: PathBuf,
    #[command(flatten)]
    admin: S3AdminArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("holder").required(true).args(["user", "group", "role"])))]
pub struct AttachArgs {
    policy: String,
    /// The user whose policies to change.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The group whose policies to change.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The role whose policies to change.
    #[arg(long, value_name = "NAME")]
    role: Option<String>,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Register or change a provider. Settings that are not given stay as they are.
#[derive(Debug, Args)]
#[command(
    before_help = "Example:\n  dulse s3 provider set https://id.example.com/realms/main --audience dulse"
)]
pub struct SetProviderArgs {
    /// The provider's issuer URL, exactly as in the iss claim of its tokens.
    url: String,
    /// An accepted value of the aud claim; repeat it for each value.
    #[arg(long, value_name = "AUDIENCE")]
    audience: Vec<String>,
    /// PEM certificates that verify the provider; pass an empty file to use the operating system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// A JWK set with the provider's keys, which are then never fetched; pass an empty file to
    /// fetch them again.
    #[arg(long, value_name = "FILE")]
    keys_file: Option<PathBuf>,
    /// The public client with which the console signs in; '' for none.
    #[arg(long, value_name = "ID")]
    console_client_id: Option<String>,
    /// The role that the console assumes after a sign-in; '' for none.
    #[arg(long, value_name = "ROLE")]
    console_role: Option<String>,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl GroupCommand {
    pub(super) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::List(args) => args.print(Group).await,
            Self::Add(NameArgs { name, admin }) => {
                let group = DeclaredGroup { name, ..DeclaredGroup::default() };
                declare(connect(&admin)?, |all| all.groups.push(group)).await
            }
            Self::Delete(args) => args.delete(Group).await,
            Self::AddUser(args) => args.set(true).await,
            Self::RemoveUser(args) => args.set(false).await,
            Self::Disable(args) => args.set_disabled(Group, true).await,
            Self::Enable(args) => args.set_disabled(Group, false).await,
        }
    }
}

impl RoleCommand {
    pub(super) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::List(args) => args.print(Role).await,
            Self::Set(args) => {
                let mut role = DeclaredRole::default();
                (role.name, role.trust) = (args.name, read_optional(args.trust.as_deref())?);
                (role.max_session, role.groups_claim) = (args.max_session, args.groups_claim);
                role.group_mapping = group_mapping(&args.map_group)?;
                declare(connect(&args.admin)?.with_key_file(args.key_file.read()?), |all| {
                    all.roles.push(role)
                })
                .await
            }
            Self::Delete(args) => args.delete(Role).await,
        }
    }
}

impl PolicyCommand {
    pub(super) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::List(args) => args.print(Policy).await,
            Self::Set(SetPolicyArgs { name, file, admin }) => {
                let mut policy = DeclaredPolicy::default();
                (policy.name, policy.document) = (name, read_text(&file)?);
                declare(connect(&admin)?, |all| all.policies.push(policy)).await
            }
            Self::Delete(args) => args.delete(Policy).await,
            Self::Attach(args) => args.set(true).await,
            Self::Detach(args) => args.set(false).await,
        }
    }
}

impl ProviderCommand {
    pub(super) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::List(args) => args.print(Provider).await,
            Self::Set(args) => {
                let mut provider = DeclaredProvider {
                    url: args.url,
                    audiences: (!args.audience.is_empty())
                        .then(|| args.audience.into_iter().collect()),
                    certificates: read_optional(args.ca_file.as_deref())?,
                    keys: read_optional(args.keys_file.as_deref())?,
                    ..DeclaredProvider::default()
                };
                (provider.console_client_id, provider.console_role) =
                    (args.console_client_id, args.console_role);
                declare(connect(&args.admin)?, |all| all.providers.push(provider)).await
            }
            Self::Delete(args) => args.delete(Provider).await,
        }
    }
}

/// Parses the `THEIRS=OURS` pairs of `--map-group`. None if the flag was not given. A pair is split
/// at its last `=`, because a provider's group name may contain one, as LDAP names do.
fn group_mapping(pairs: &[String]) -> Result<Option<BTreeMap<String, String>>, Exit> {
    let mut mapping = BTreeMap::new();
    for pair in pairs.iter().filter(|pair| !pair.is_empty()) {
        let (theirs, ours) = pair
            .rsplit_once('=')
            .ok_or_else(|| Exit::Usage(format!("--map-group takes THEIRS=OURS, not {pair:?}")))?;
        if mapping.insert(theirs.to_owned(), ours.to_owned()).is_some() {
            return Err(Exit::Usage(format!("--map-group names {theirs:?} twice")));
        }
    }
    Ok((!pairs.is_empty()).then_some(mapping))
}

fn read_optional(path: Option<&Path>) -> Result<Option<String>, Exit> {
    path.map(read_text).transpose()
}

async fn declare(admin: AccessAdmin, add: impl FnOnce(&mut Declaration)) -> Result<(), Exit> {
    let mut declaration = Declaration::default();
    add(&mut declaration);
    admin.update(&declaration, |line| say::log(&line)).await.map_err(request_failed)
}

impl NameArgs {
    async fn delete(self, kind: IdentityKind) -> Result<(), Exit> {
        connect(&self.admin)?.delete_identity(kind, &self.name).await.map_err(request_failed)
    }

    pub(super) async fn set_disabled(
        self,
        kind: IdentityKind,
        is_disabled: bool,
    ) -> Result<(), Exit> {
        connect(&self.admin)?
            .set_disabled(kind, &self.name, is_disabled)
            .await
            .map_err(request_failed)
    }
}

impl MemberArgs {
    async fn set(self, is_member: bool) -> Result<(), Exit> {
        connect(&self.admin)?
            .set_member(&self.group, &self.user, is_member)
            .await
            .map_err(request_failed)
    }
}

impl AttachArgs {
    async fn set(self, is_attached: bool) -> Result<(), Exit> {
        let admin = connect(&self.admin)?;
        for (kind, name) in [(User, &self.user), (Group, &self.group), (Role, &self.role)] {
            if let Some(name) = name {
                admin
                    .set_attached(kind, name, &self.policy, is_attached)
                    .await
                    .map_err(request_failed)?;
            }
        }
        Ok(())
    }
}

impl ListArgs {
    async fn print(self, kind: IdentityKind) -> Result<(), Exit> {
        for identity in connect(&self.admin)?.identities(kind).await.map_err(request_failed)? {
            say::log(&if self.output.json { identity.to_string() } else { summary(&identity) });
        }
        Ok(())
    }
}

fn summary(identity: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut columns = vec![text(identity.get("url").unwrap_or(&identity["name"]))];
    let inline = identity["policies"].as_object().into_iter().flatten();
    columns.extend(inline.map(|(name, _)| format!("policy {name}")));
    for (list, label) in
        [("managed_policies", "managed policy"), ("members", "member"), ("audiences", "audience")]
    {
        let items = identity[list].as_array().into_iter().flatten();
        columns.extend(items.map(|item| format!("{label} {}", text(item))));
    }
    for (setting, label) in [("policy_claim", "policy claim"), ("policy_role", "policy role")] {
        let value = Some(&identity[setting]).filter(|value| value.is_string());
        columns.extend(value.map(|value| format!("{label} {}", text(value))));
    }
    let tags = identity["tags"].as_object().into_iter().flatten();
    columns.extend(tags.map(|(key, value)| format!("{key}={}", text(value))));
    let marks = [
        ("is_built_in", "(built in)"),
        ("is_disabled", "(disabled)"),
        ("has_pinned_keys", "(pinned keys)"),
    ];
    columns.extend(
        marks.iter().filter(|(flag, _)| identity[flag] == true).map(|(_, mark)| (*mark).to_owned()),
    );
    columns.extend((identity["dialect"] == "minio").then(|| "(for MinIO)".to_owned()));
    let notices = identity["notices"].as_array().into_iter().flatten();
    columns.extend(notices.filter_map(Value::as_str).map(|notice| format!("(notice: {notice})")));
    columns.join("  ")
}
