//! `dulse backup mirror`: backup rounds in a loop, each reported to the masters.
//!
//! The directory is unlocked between rounds, so that it can be copied.

use std::{
    collections::BTreeSet,
    io,
    path::{self, PathBuf},
    time::Duration,
};

use clap::Args;
use dulse_backup::{
    directory::{BackupDir, BackupWriter, report_mirror},
    rounds::{LossArgs, Published, RetentionArgs, Rounds, remind_of_master_key},
};
use dulse_cli_roles::flags::{AdminArgs, KeyFileArgs, S3AdminArgs, parse_interval};
use dulse_client::{Client, ClientError};
use dulse_s3::KeyVersion;
use dulse_shared::{
    clock::Clock,
    disk::DiskFailure,
    eprintln, platform,
    plural::counted,
    process::{Exit, failed, restrict_file_permissions},
    size::ByteSize,
    wire::{
        mirror::MirrorEvent,
        status::{DestinationKind, DestinationReport},
    },
};
use tokio::time::sleep;

use super::{destination, reporter::Reporter, run_record::StatusRecord};
use crate::output::say;

/// The minimum pause between rounds, because garbage collection runs only during that pause.
const MIN_INTERVAL: Duration = Duration::from_secs(10);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Keep a backup up to date, usually at a second site.
///
/// Each round copies the volumes' new records and the S3 catalog's changes, so deletes are mirrored too: the
/// --keep flags preserve earlier generations. From the first round on, the directory is always a backup that
/// `dulse server --dir` can serve.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse backup mirror /srv/mirror --name site-b\n  \
    dulse backup mirror /srv/mirror --name site-b --keep-daily 7\n  \
    dulse backup mirror /srv/mirror --once --prune")]
pub struct MirrorArgs {
    /// The local backup directory; it is created if needed.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// The mirror's name in the cluster's status and metrics [default: HOST:DIR].
    #[arg(long, value_name = "NAME", value_parser = DestinationReport::parse_name)]
    name: Option<String>,
    /// Pause between rounds, at least 10s.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_pause)]
    interval: Duration,
    /// Age above which the cluster reports the mirror as late.
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = parse_interval)]
    max_age: Duration,
    /// Run one round, and exit with code 1 unless it is complete. The mirror is added to the status
    /// only with --name.
    #[arg(long, conflicts_with = "interval")]
    once: bool,
    #[command(flatten)]
    retention: RetentionArgs,
    #[command(flatten)]
    losses: LossArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

/// Remove a retired mirror or named backup from the status and metrics.
///
/// Its directory is not changed.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse backup retire site-b")]
pub struct ForgetMirrorArgs {
    /// The name of the mirror or backup, as `dulse status` shows it.
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Why a mirror's round did not complete.
enum RoundFailure {
    /// A transient failure: the next round may succeed.
    Passing(String),
    /// A permanent failure: no round can succeed with this directory and this cluster.
    Final(Exit),
}

struct Mirror<'a> {
    args: &'a MirrorArgs,
    client: Client,
    reporter: Reporter,
    rounds: Rounds,
    has_published: bool,
    logged_keys: BTreeSet<KeyVersion>,
}

impl MirrorArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        self.validate()?;
        self.retention.validate()?;
        destination::refuse_remote(&self.dir)?;
        self.key_file.read()?;
        restrict_file_permissions();
        let record = self.record()?;
        let client = self.admin.cluster.connect()?;
        let rounds = Rounds::new(self.admin.catalog()?, &self.losses, self.once);
        let mut mirror = Mirror {
            args: self,
            reporter: Reporter::new(client.clone(), DestinationKind::Mirror, record),
            client,
            rounds: rounds.keeping(&self.retention, false),
            has_published: false,
            logged_keys: BTreeSet::new(),
        };
        loop {
            match mirror.round().await {
                Ok(()) if self.once => return Ok(()),
                Ok(()) => {}
                Err(RoundFailure::Final(exit)) => return Err(exit),
                Err(RoundFailure::Passing(error)) if self.once => return Err(Exit::Failed(error)),
                Err(RoundFailure::Passing(error)) => {
                    eprintln!("the round failed, will retry: {error}")
                }
            }
            sleep(self.interval.max(std::mem::take(&mut mirror.rounds.held))).await;
        }
    }

    fn validate(&self) -> Result<(), Exit> {
        let message = if !self.once && self.losses.drops_volumes() {
            "--accept and --prune require --once, so that they cannot apply to a later loss"
        } else if !self.once && self.max_age <= self.interval {
            "--max-age must be longer than --interval"
        } else {
            return Ok(());
        };
        Err(Exit::Usage(message.to_owned()))
    }

    fn record(&self) -> Result<StatusRecord, Exit> {
        Ok(match &self.name {
            Some(name) => StatusRecord::Named(name.clone()),
            None if self.once => StatusRecord::SharedAndExisting(self.default_name()?),
            None => StatusRecord::Named(self.default_name()?),
        })
    }

    fn default_name(&self) -> Result<String, Exit> {
        let host = platform::host_name().unwrap_or_default();
        let dir: PathBuf = path::absolute(&self.dir).map_err(failed)?.components().collect();
        let name = format!("{host}:{}", dir.display());
        let name = name.replace(|character| !DestinationReport::is_name_character(character), "_");
        DestinationReport::parse_name(&name).map_err(Exit::Usage)
    }
}

impl Mirror<'_> {
    async fn round(&mut self) -> Result<(), RoundFailure> {
        // This fails at a feature level that is too low, before the directory is touched.
        self.client.inventory().await.map_err(failed)?;
        let result = self.copy().await;
        match &result {
            Ok(took) => self.reporter.completed(*took).await,
            Err(RoundFailure::Passing(error) | RoundFailure::Final(Exit::Failed(error))) => {
                self.reporter.failed(error).await;
            }
            Err(RoundFailure::Final(_)) => {}
        }
        result.map(drop)
    }

    /// Copies the cluster's changes and publishes them, and returns how long that took. Fails if
    /// the round is incomplete.
    async fn copy(&mut self) -> Result<Duration, RoundFailure> {
        let mut writer = self.open().await?;
        let begun = Clock::System.boot();
        self.reporter.started(self.args.max_age).await;
        self.reporter.opened(&self.args.dir, &mut writer).await?;
        self.rounds.begin(&mut writer).await?;
        self.rounds.prefetch(&mut writer).await?;
        let published = self.rounds.finish(writer).await?;
        let took = Clock::System.since(begun);
        self.has_published = true;
        self.reporter.published(&self.args.dir, &published);
        print_round(&published, took);
        let has_keys = self.check_master_keys(published.master_keys());
        published
            .shortfall()
            .map_or(has_keys.map(|()| took), |error| Err(RoundFailure::Passing(error)))
    }

    /// Fails the round if the mirror's key file lacks a `needed` master key, as after a rotation.
    /// Without a key file, logs a reminder of each new key version.
    fn check_master_keys(&mut self, needed: &[KeyVersion]) -> Result<(), RoundFailure> {
        let file = match self.args.key_file.read() {
            // The key file may be in the middle of being replaced.
            Err(Exit::Usage(error)) => return Err(RoundFailure::Passing(error)),
            read => read?,
        };
        for version in needed {
            match &file {
                Some(file) if !file.contains(version) => {
                    return Err(RoundFailure::Passing(format!(
                        "the mirror's key file lacks {version}: copy the cluster's key file to its site; \
                         if that version is lost, delete its objects or omit --s3-key-file"
                    )));
                }
                None if self.logged_keys.insert(version.clone()) => remind_of_master_key(version),
                _ => {}
            }
        }
        Ok(())
    }

    /// Opens the backup directory for writing, and waits while another command holds its lock.
    async fn open(&self) -> Result<BackupWriter, RoundFailure> {
        let dir = &self.args.dir;
        let mut is_waiting = false;
        loop {
            destination::refuse_unmounted(dir).map_err(RoundFailure::Final)?;
            if (self.has_published || is_waiting) && !BackupDir::is_at(dir) {
                return Err(RoundFailure::Final(Exit::Failed(format!(
                    "{} holds no backup now: a server has started on it, or it was removed or unmounted",
                    dir.display()
                ))));
            }
            let error = match BackupWriter::open(&self.client, dir).await {
                Ok(writer) => return Ok(writer),
                Err(error) => error,
            };
            let ClientError::Sink { source, .. } = &error else { return Err(failed(error).into()) };
            match source.kind() {
                io::ErrorKind::WouldBlock if is_waiting => {}
                io::ErrorKind::WouldBlock => eprintln!("waiting for the lock of {}", dir.display()),
                io::ErrorKind::NotConnected => return Err(failed(error).into()),
                _ if DiskFailure::Full.caused(source) => return Err(failed(error).into()),
                // A directory that has worked before may be on a network file system that will come
                // back.
                kind if self.has_published && kind != io::ErrorKind::AlreadyExists => {
                    return Err(failed(error).into());
                }
                _ => return Err(RoundFailure::Final(failed(error))),
            }
            is_waiting = true;
            sleep(LOCK_POLL_INTERVAL).await;
        }
    }
}

impl From<Exit> for RoundFailure {
    fn from(exit: Exit) -> Self {
        match exit {
            Exit::Failed(error) => Self::Passing(error),
            other => Self::Final(other),
        }
    }
}

fn print_round(published: &Published, took: Duration) {
    let Published { manifest, summary, .. } = published;
    let mut line = format!(
        "published in {took:.1?}: {} for {} of {}, and a catalog of {}",
        ByteSize(summary.bytes),
        summary.copied,
        counted(summary.total, "volume"),
        counted(manifest.catalog.map_or(0, |catalog| catalog.rows as usize), "row"),
    );
    if summary.retained > 0 {
        let retained = counted(summary.retained, "volume");
        line += &format!("; --prune would drop {retained} that the cluster no longer has");
    }
    line.extend(published.retention_note().map(|note| format!("; {note}")));
    // A log that cannot be written must not stop the mirror.
    say::log(&line);
}

impl ForgetMirrorArgs {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        let report =
            DestinationReport::new(self.name, DestinationKind::default(), MirrorEvent::Forgotten);
        report_mirror(&self.admin.connect()?, &report).await.map_err(failed)?;
        say::line(&format!("{} is no longer listed, unless it runs again", report.name))?;
        Ok(())
    }
}

fn parse_pause(text: &str) -> Result<Duration, String> {
    let pause = Some(parse_interval(text)?).filter(|pause| *pause >= MIN_INTERVAL);
    pause.ok_or_else(|| "must be at least 10s".to_owned())
}
