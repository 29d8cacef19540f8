//! The commands for the targets of events and of replication.

use std::{num::NonZeroU64, path::PathBuf};

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use dulse_cli_roles::flags::{KeyFileArgs, OutputArgs, S3AdminArgs, parse_bytes, read_text};
use dulse_s3::{S3Endpoint, TargetAdmin, TargetEndpoint, TargetInfo, TargetSettings};
use dulse_shared::process::{Exit, request_failed};

use crate::output::{add_table, say};

/// Manage the destinations of bucket events and replication.
///
/// Webhooks and NATS streams get events, and S3 stores get replicas.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse s3 target add thumbnails --webhook http://10.0.0.5:8000/\n  \
    dulse s3 target list")]
pub enum TargetCommand {
    Add(Box<AddArgs>),
    /// Show each target and its queue.
    #[command(before_help = "Example:\n  dulse s3 target list --json")]
    List {
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
    /// Send a test message from this machine, or verify an S3 target's bucket. Exit code 1 on failure.
    #[command(before_help = "Example:\n  dulse s3 target test thumbnails")]
    Test {
        #[command(flatten)]
        key_file: KeyFileArgs,
        #[command(flatten)]
        target: TargetNameArgs,
    },
    /// Stop sending to a target. Its events are still queued.
    #[command(before_help = "Example:\n  dulse s3 target pause thumbnails")]
    Pause(TargetNameArgs),
    /// Resume a paused target, or reset the count of dropped events of one that is not paused.
    #[command(before_help = "Example:\n  dulse s3 target resume thumbnails")]
    Resume(TargetNameArgs),
    /// Remove a target that has no subscriptions and no queued events.
    #[command(before_help = "Example:\n  dulse s3 target remove thumbnails")]
    Remove {
        /// Also delete the buckets' rules for the target, and its queued events.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        target: TargetNameArgs,
    },
}

#[derive(Debug, Args)]
pub struct TargetNameArgs {
    /// The target's name.
    name: String,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Define a target, and print the ARNs by which buckets subscribe to it.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  \
        dulse s3 target add thumbnails --webhook http://10.0.0.5:8000/ --user alice\n  \
        dulse s3 target add index --nats nats://10.0.0.6:4222 --subject s3.events\n  \
        dulse s3 target add offsite --s3 https://s3.example.com --bucket photos --access-key KEY \
        --secret-key-file secret",
    group = ArgGroup::new("kind").required(true)
)]
pub struct AddArgs {
    /// Post each event to this URL.
    #[arg(long, value_name = "URL", group = "kind")]
    webhook: Option<String>,
    /// Publish each event to NATS JetStream at these servers, separated by commas.
    #[arg(long, value_name = "URL", group = "kind", requires = "subject")]
    nats: Option<String>,
    #[command(flatten)]
    replication: ReplicationArgs,
    /// The NATS subject to publish to, which must belong to an existing stream.
    #[arg(long, conflicts_with = "webhook")]
    subject: Option<String>,
    /// Log in as this NATS user, with the token as the password.
    #[arg(long, value_name = "NAME", conflicts_with = "webhook", requires = "token_file")]
    nats_user: Option<String>,
    /// File containing the NATS token, or the webhook's token: a bearer token, or a scheme and its
    /// credentials.
    #[arg(long, value_name = "PATH")]
    token_file: Option<PathBuf>,
    /// PEM certificates to trust for the target, instead of the operating system's.
    #[arg(long, value_name = "PATH")]
    ca_file: Option<PathBuf>,
    /// Allow this user's buckets to subscribe; '*' allows all buckets. Can be repeated.
    #[arg(long, value_name = "NAME")]
    user: Vec<String>,
    /// The number of events at which the queue is full [default: 1000000].
    #[arg(long, value_name = "COUNT")]
    max_backlog: Option<u64>,
    /// Whether a full queue drops further events, or refuses the requests that would cause them.
    #[arg(long, value_name = "ACTION", default_value = "drop")]
    when_full: WhenFull,
    /// Replace all settings of an existing target, and keep its queue and subscriptions.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    target: TargetNameArgs,
}

#[derive(Debug, Args)]
#[group(conflicts_with_all = [
    "webhook", "nats", "subject", "nats_user", "token_file", "user", "max_backlog", "when_full"
])]
struct ReplicationArgs {
    /// Replicate a bucket to the S3 store at this URL.
    #[arg(long, value_name = "URL", group = "kind", requires_all = ["bucket", "access_key", "secret_key_file"])]
    s3: Option<String>,
    /// The bucket of this cluster to replicate.
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    /// The bucket in the S3 store [default: the same name].
    #[arg(long, value_name = "NAME")]
    destination_bucket: Option<String>,
    /// An access key of the S3 store.
    #[arg(long, value_name = "KEY")]
    access_key: Option<String>,
    /// File containing the secret key for --access-key.
    #[arg(long, value_name = "PATH")]
    secret_key_file: Option<PathBuf>,
    /// The S3 store's region [default: us-east-1].
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Bytes per second to send to the S3 store, such as 10MiB [default: no limit].
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    rate: Option<NonZeroU64>,
}

impl ReplicationArgs {
    fn endpoint(self) -> Option<TargetEndpoint> {
        let endpoint = S3Endpoint {
            url: self.s3?,
            source_bucket: self.bucket.clone()?,
            bucket: self.destination_bucket.or(self.bucket)?,
            access_key: self.access_key?,
            region: self.region,
            rate: self.rate,
        };
        Some(TargetEndpoint::S3(endpoint))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum WhenFull {
    Drop,
    Refuse,
}

pub(super) async fn run(command: TargetCommand) -> Result<(), Exit> {
    let connect = |admin: &S3AdminArgs| admin.catalog().map(|it| TargetAdmin::new(it, None));
    let (result, name, outcome) = match command {
        TargetCommand::Add(args) => return add(*args).await,
        TargetCommand::List { output, admin } => return list(&connect(&admin)?, &output).await,
        TargetCommand::Test { key_file, target: TargetNameArgs { name, admin } } => {
            let admin = TargetAdmin::new(admin.catalog()?, key_file.read()?);
            (admin.test(&name).await, name, "passed the test")
        }
        TargetCommand::Pause(TargetNameArgs { name, admin }) => {
            (connect(&admin)?.pause(&name).await, name, "is paused")
        }
        TargetCommand::Resume(TargetNameArgs { name, admin }) => {
            (connect(&admin)?.resume(&name).await, name, "is active")
        }
        TargetCommand::Remove { force, target: TargetNameArgs { name, admin } } => {
            (connect(&admin)?.remove(&name, force).await, name, "is removed")
        }
    };
    result.map_err(request_failed)?;
    say::log(&format!("target {name} {outcome}"));
    Ok(())
}

async fn add(args: AddArgs) -> Result<(), Exit> {
    let token_file = args.token_file.or(args.replication.secret_key_file.clone());
    let kinds = (args.replication.endpoint(), args.nats.zip(args.subject));
    let mut settings = TargetSettings::new(match kinds {
        (Some(s3), _) => s3,
        (None, Some((url, subject))) => TargetEndpoint::Nats { url, subject, user: args.nats_user },
        (None, None) => TargetEndpoint::Webhook { url: args.webhook.unwrap_or_default() },
    });
    settings.certificates = args.ca_file.as_deref().map(read_text).transpose()?;
    settings.users = args.user;
    settings.max_backlog = args.max_backlog.unwrap_or(settings.max_backlog);
    settings.refuses_when_full = args.when_full == WhenFull::Refuse;
    let token = token_file.as_deref().map(read_text).transpose()?;

    let TargetNameArgs { name, admin } = args.target;
    let admin = TargetAdmin::new(admin.catalog()?, args.key_file.read()?);
    let token = token.as_deref().map(str::trim);
    admin.add(&name, &settings, token, args.replace).await.map_err(request_failed)?;
    let targets = admin.list().await.map_err(request_failed)?;
    if let Some(TargetInfo { status, arn, minio_arn, s3, .. }) =
        targets.iter().find(|it| it.status.name == name)
    {
        say::log(&format!("target {name} is {}", status.state));
        let usage = match s3 {
            Some(s3) => format!(
                "to start replication, call PutBucketReplication on bucket {} with\n  \
                 Role:         {arn}\n  Destination:  arn:aws:s3:::{}",
                s3.source_bucket, s3.bucket
            ),
            None => format!("AWS's format:    {arn}\nMinIO's format:  {minio_arn}"),
        };
        usage.lines().for_each(say::log);
    }
    Ok(())
}

async fn list(admin: &TargetAdmin, output: &OutputArgs) -> Result<(), Exit> {
    let targets = admin.list().await.map_err(request_failed)?;
    if output.json {
        for target in &targets {
            say::log(&serde_json::to_string(target).map_err(|it| Exit::Failed(it.to_string()))?);
        }
        return Ok(());
    }
    let row = |TargetInfo { status, url, users, .. }: &TargetInfo| {
        [
            status.name.clone(),
            status.state.clone(),
            status.backlog.to_string(),
            format!("{} s", status.lag_secs),
            status.failures.to_string(),
            status.dropped.to_string(),
            if users.is_empty() { "-".to_owned() } else { users.join(" ") },
            url.clone(),
            status.last_scan(),
        ]
    };
    let mut text = String::new();
    let head =
        ["TARGET", "STATE", "BACKLOG", "LAG", "FAILURES", "DROPPED", "USERS", "URL", "LAST SCAN"];
    add_table(&mut text, head, targets.iter().map(row).collect());
    say::log_table(&text, "no targets");
    for TargetInfo { status, last_error, .. } in &targets {
        if let Some(error) = last_error {
            say::log(&format!("last error of {}: {error}", status.name));
        }
    }
    Ok(())
}
