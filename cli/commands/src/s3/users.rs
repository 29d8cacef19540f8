//! The commands for users and their policies, and `can-i`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{OutputArgs, S3AdminArgs, read_text};
use dulse_s3::{IdentityKind, Permission, Question, UserInfo};
use dulse_shared::{
    process::{Exit, request_failed},
    wire::Code,
};
use serde_json::json;

use super::{
    identities::NameArgs,
    keys::{PermissionArgs, connect, describe_permissions, parse_bucket},
};
use crate::{output::say, runtime::succeed_if};

const DEFAULT_POLICY: &str = "default";

/// List, create or delete users, and set their permissions and policies.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    List(UsersArgs),
    Add(AddUserArgs),
    Delete(DeleteUserArgs),
    SetPolicy(SetPolicyArgs),
    DeletePolicy(DeletePolicyArgs),
    /// Disable a user: its access keys and sessions stop working until it is enabled again.
    Disable(NameArgs),
    /// Enable a disabled user, so that its access keys work again.
    Enable(NameArgs),
}

/// List the users and their policies.
#[derive(Debug, Args)]
pub struct UsersArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Create a user, who may do only what --bucket and the user's policies allow.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 user add backup --bucket backups --right write\n  \
    dulse s3 user add app --policy app.json\n  \
    dulse s3 key add --user app")]
pub struct AddUserArgs {
    name: String,
    #[command(flatten)]
    rights: PermissionArgs,
    /// A policy in AWS's JSON, which gets the name `default`.
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Delete a user with its access keys and policies. Its buckets are kept.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 user delete app")]
pub struct DeleteUserArgs {
    name: String,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Add or replace a user's policy, or its permission on some buckets. An access key that has no
/// user can be named instead.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 user set-policy app app.json\n  \
    dulse s3 user set-policy backup --bucket backups --right read")]
pub struct SetPolicyArgs {
    user: String,
    /// The policy, in AWS's JSON.
    #[arg(required_unless_present = "bucket", conflicts_with_all = ["bucket", "right"])]
    file: Option<PathBuf>,
    /// The policy's name.
    #[arg(long, default_value = DEFAULT_POLICY, conflicts_with = "bucket")]
    name: String,
    #[command(flatten)]
    rights: PermissionArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Delete a policy of a user, or revoke its permission on some buckets.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 user delete-policy app\n  \
    dulse s3 user delete-policy backup --bucket backups")]
pub struct DeletePolicyArgs {
    user: String,
    /// The policy's name.
    #[arg(long, default_value = DEFAULT_POLICY, conflicts_with = "bucket")]
    name: String,
    /// Revoke the built-in permission on this bucket instead; * means the permission on all
    /// buckets.
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = parse_bucket)]
    bucket: Vec<String>,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Show whether a request would be allowed, and which statement decides.
///
/// Exit code 1 if it would be denied.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 can-i s3:GetObject photos/public/cat.jpg\n  \
    dulse s3 can-i --user app s3:ListBucket photos/app/ --context aws:SourceIp=10.0.0.7")]
pub struct CanIArgs {
    /// The action, as a policy spells it.
    action: String,
    /// BUCKET, BUCKET/KEY, or for a listing BUCKET/PREFIX; for an iam or sts action, an identity's name.
    #[arg(default_value = "", hide_default_value = true)]
    resource: String,
    /// A user's name, a stored access key, role/NAME or a token's issuer [default: an anonymous request].
    #[arg(long, value_name = "NAME", alias = "key")]
    user: Option<String>,
    /// A condition key of the request. The keys for the user, the time and the object's tags are
    /// filled in automatically.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    context: Vec<(String, String)>,
    /// The session policy, if the request uses the user's temporary credentials.
    #[arg(long, value_name = "FILE", requires = "user")]
    session_policy: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

pub(super) async fn run(command: UserCommand) -> Result<(), Exit> {
    match command {
        UserCommand::List(UsersArgs { output, admin }) => {
            let users = connect(&admin)?.users().await.map_err(request_failed)?;
            users.iter().for_each(|user| print_user(user, output.json));
            Ok(())
        }
        UserCommand::Add(AddUserArgs { name, rights, policy, admin }) => {
            let text = policy.as_deref().map(read_text).transpose()?;
            let policy = text.as_deref().map(|text| (DEFAULT_POLICY, text));
            let rights = Some(rights.read()).filter(|rights| !rights.is_empty());
            connect(&admin)?.create_user(&name, rights, policy).await.map_err(request_failed)
        }
        UserCommand::Delete(DeleteUserArgs { name, admin }) => {
            connect(&admin)?.delete_user(&name).await.map_err(request_failed)
        }
        UserCommand::SetPolicy(SetPolicyArgs { user, file: Some(file), name, admin, .. }) => {
            let text = read_text(&file)?;
            connect(&admin)?.put_policy(&user, &name, &text).await.map_err(request_failed)
        }
        UserCommand::SetPolicy(SetPolicyArgs { user, rights, admin, .. }) => {
            let (buckets, right) = rights.into_parts();
            set_permission(&admin, &user, &buckets, Some(right)).await
        }
        UserCommand::DeletePolicy(DeletePolicyArgs { user, name, bucket, admin }) => {
            if !bucket.is_empty() {
                return set_permission(&admin, &user, &bucket, None).await;
            }
            connect(&admin)?.delete_policy(&user, &name).await.map_err(request_failed)
        }
        UserCommand::Disable(args) => args.set_disabled(IdentityKind::User, true).await,
        UserCommand::Enable(args) => args.set_disabled(IdentityKind::User, false).await,
    }
}

/// Sets or revokes a user's built-in permission, then prints the user, because its policies and
/// groups may still allow more.
async fn set_permission(
    admin: &S3AdminArgs,
    name: &str,
    buckets: &[String],
    permission: Option<Permission>,
) -> Result<(), Exit> {
    let admin = connect(admin)?;
    admin.set_permission(name, buckets, permission).await.map_err(request_failed)?;
    let users = admin.users().await.map_err(request_failed)?;
    let Some(user) = users.iter().find(|user| user.name == name) else { return Ok(()) };
    print_user(user, false);
    if !(user.policies.is_empty() && user.managed_policies.is_empty() && user.groups.is_empty()) {
        say::log("Its policies and groups may allow more: check with `dulse s3 can-i`.");
    }
    Ok(())
}

pub(super) async fn can_i(args: CanIArgs) -> Result<(), Exit> {
    let mut question = Question {
        session_policy: args.session_policy.as_deref().map(read_text).transpose()?,
        ..Question::default()
    };
    (question.caller, question.context) = (args.user, args.context);
    (question.action, question.target) = (args.action, args.resource);
    let verdict =
        connect(&args.admin)?.can_i(&question).await.map_err(|problem| match problem.code {
            Code::BadRequest => Exit::Usage(problem.message),
            _ => request_failed(problem),
        })?;
    if args.output.json {
        say::log(&json!({"is_allowed": verdict.is_allowed, "reason": verdict.reason}).to_string());
    } else {
        say::log(&verdict.reason);
    }
    succeed_if(verdict.is_allowed)
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) =
        text.split_once('=').ok_or("expected KEY=VALUE, as in aws:SourceIp=10.0.0.1")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn print_user(user: &UserInfo, is_json: bool) {
    let UserInfo { name, rights, policies, managed_policies, groups, is_disabled, .. } = user;
    if is_json {
        let user = json!({
            "name": name, "rights": rights, "policies": policies,
            "managed_policies": managed_policies, "groups": groups, "is_disabled": is_disabled,
        });
        return say::log(&user.to_string());
    }
    let mut columns = vec![name.clone()];
    columns.extend(rights.as_deref().map(describe_permissions));
    columns.extend(policies.keys().map(|policy| format!("policy {policy}")));
    columns.extend(managed_policies.iter().map(|policy| format!("managed policy {policy}")));
    columns.extend(groups.iter().map(|group| format!("group {group}")));
    if columns.len() == 1 {
        columns.push("no permissions".to_owned());
    }
    columns.extend(is_disabled.then(|| "(disabled)".to_owned()));
    say::log(&columns.join("  "));
}
