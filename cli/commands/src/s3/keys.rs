//! The commands for access keys.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use dulse_cli_roles::flags::{
    KeyFileArgs, OutputArgs, S3AdminArgs, parse_duration, parse_interval,
};
use dulse_s3::{AccessAdmin, KeyInfo, Permission};
use dulse_shared::{
    eprintln,
    process::{Exit, request_failed},
};
use serde_json::json;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::output::say;

/// List, create, rotate or delete access keys.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// List the access keys, with their secrets and permissions.
    List(KeyArgs),
    Add(AddKeyArgs),
    Rotate(RotateKeyArgs),
    Delete(DeleteKeyArgs),
}

/// The flags of the commands that print keys.
#[derive(Debug, Args)]
pub struct KeyArgs {
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl KeyArgs {
    fn connect(&self) -> Result<AccessAdmin, Exit> {
        Ok(connect(&self.admin)?.with_key_file(self.key_file.read()?))
    }
}

/// Create an access key: for a user, for the buckets that it creates, or for those given with --bucket.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 key add\n  \
    dulse s3 key add --bucket photos --bucket films --right read\n  \
    dulse s3 key add --bucket '*' --right all\n  \
    dulse s3 key add --user backup --expires-in 90d")]
pub struct AddKeyArgs {
    #[command(flatten)]
    rights: PermissionArgs,
    /// An existing user, whose permissions the key has.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["bucket", "right"])]
    user: Option<String>,
    /// How long the key works [default: until it is deleted].
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    expires_in: Option<Duration>,
    #[command(flatten)]
    common: KeyArgs,
}

/// Replace an access key by a new one with the same permissions and buckets.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 key rotate DULSE0123456789ABCDE --grace 1h")]
pub struct RotateKeyArgs {
    #[arg(value_name = "ACCESS KEY")]
    access_key: String,
    /// How long the old key keeps working.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    grace: Duration,
    /// How long the new key works; required if the old one expires [default: until it is deleted].
    #[arg(long, value_name = "TIME", value_parser = parse_interval)]
    expires_in: Option<Duration>,
    #[command(flatten)]
    common: KeyArgs,
}

/// Delete an access key. Its buckets are kept.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 key delete DULSE0123456789ABCDE")]
pub struct DeleteKeyArgs {
    #[arg(value_name = "ACCESS KEY")]
    access_key: String,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// The flags that grant a built-in permission on some buckets.
#[derive(Debug, Args)]
pub struct PermissionArgs {
    /// An existing or future bucket; * means all.
    #[arg(long, value_name = "BUCKET", value_delimiter = ',', value_parser = parse_bucket)]
    bucket: Vec<String>,
    /// Permission on the buckets given with --bucket.
    #[arg(long, alias = "permission", default_value = "read", requires = "bucket")]
    right: PermissionLevel,
}

/// What a key may do in a bucket.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PermissionLevel {
    /// Read and list objects.
    Read,
    /// Read, list, upload and delete objects.
    Write,
    /// Read, list, upload and delete objects, and change bucket settings.
    All,
}

impl PermissionArgs {
    pub(super) fn read(self) -> Vec<(String, Permission)> {
        let (buckets, right) = self.into_parts();
        buckets.into_iter().map(|bucket| (bucket, right)).collect()
    }

    pub(super) fn into_parts(self) -> (Vec<String>, Permission) {
        let right = match self.right {
            PermissionLevel::Read => Permission::Read,
            PermissionLevel::Write => Permission::Write,
            PermissionLevel::All => Permission::All,
        };
        (self.bucket, right)
    }
}

pub(super) fn parse_bucket(text: &str) -> Result<String, &'static str> {
    let name = text.trim();
    if name != "*" && name.contains(['/', '*']) {
        Err("expected a bucket name or *; a prefix or a pattern requires a policy")
    } else {
        Ok(name.to_owned())
    }
}

pub(super) fn connect(admin: &S3AdminArgs) -> Result<AccessAdmin, Exit> {
    Ok(AccessAdmin::new(admin.catalog()?))
}

pub(super) async fn run(command: KeyCommand) -> Result<(), Exit> {
    match command {
        KeyCommand::List(common) => {
            let keys = common.connect()?.keys().await.map_err(request_failed)?;
            keys.iter().for_each(|key| print_key(key, common.output.json));
            if keys.iter().any(|key| key.secret_key.is_none()) {
                eprintln!("secrets are encrypted: pass the complete key file with --s3-key-file");
            }
        }
        KeyCommand::Add(AddKeyArgs { rights, user, expires_in, common }) => {
            let key = match user {
                Some(user) => common.connect()?.create_user_key(&user, expires_in).await,
                None => common.connect()?.create_own_key(rights.read(), expires_in).await,
            };
            print_key(&key.map_err(request_failed)?, common.output.json);
        }
        KeyCommand::Rotate(RotateKeyArgs { access_key, grace, expires_in, common }) => {
            let key = common.connect()?.rotate_key(&access_key, grace, expires_in).await;
            print_key(&key.map_err(request_failed)?, common.output.json);
        }
        KeyCommand::Delete(DeleteKeyArgs { access_key, key_file, admin }) => {
            // The file only tells which secret is revoked, so its loss must not keep a leaked key alive.
            let admin = connect(&admin)?.with_key_file(key_file.read().unwrap_or_default());
            if !admin.delete_key(&access_key).await.map_err(request_failed)? {
                return Err(Exit::Failed(format!(
                    "access key {access_key} not found: see `dulse s3 key list`"
                )));
            }
        }
    }
    Ok(())
}

pub(super) fn describe_permissions(rights: &[(String, Permission)]) -> String {
    let rights: Vec<String> =
        rights.iter().map(|(bucket, right)| format!("{bucket}:{right}").to_lowercase()).collect();
    if rights.is_empty() { "its own buckets".to_owned() } else { rights.join(" ") }
}

fn print_key(key: &KeyInfo, is_json: bool) {
    let KeyInfo { access_key, secret_key, user, rights, is_active, .. } = key;
    let expires = key.expires_ms.and_then(|ms| {
        OffsetDateTime::from_unix_timestamp((ms / 1_000).cast_signed()).ok()?.format(&Rfc3339).ok()
    });
    if is_json {
        let rights = rights.as_deref().unwrap_or_default();
        let key = json!({
            "access_key": access_key, "secret_key": secret_key, "rights": rights,
            "user": user, "expires": expires, "is_active": is_active,
            "policy": key.policy,
        });
        return say::log(&key.to_string());
    }
    let secret_key = secret_key.as_deref().unwrap_or("(encrypted)");
    let mut columns = vec![access_key.clone(), secret_key.to_owned()];
    columns.extend(rights.as_deref().map(describe_permissions));
    columns.extend(user.as_ref().map(|user| format!("user {user}")));
    columns.extend(key.root.as_ref().map(|root| format!("service account of the root key {root}")));
    columns.extend(key.policy.as_ref().map(|_| "narrowed by a policy".to_owned()));
    columns.extend(expires.map(|time| format!("expires {time}")));
    columns.extend((!is_active).then(|| "(not active)".to_owned()));
    say::log(&columns.join("  "));
}
