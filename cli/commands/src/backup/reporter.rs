//! Reports backup runs and mirror rounds to the masters, and asks them whether the directory shares
//! a server's disk.
//!
//! A lost report only makes a backup look older than it is, so it does not stop the copy.

use std::{path::Path, time::Duration};

use dulse_backup::{directory::BackupWriter, rounds::Published};
use dulse_client::Client;
use dulse_shared::{
    eprintln,
    net::routes,
    process::{Exit, failed},
    size::ByteSize,
    wire::{
        mirror::MirrorEvent,
        status::{BackupReport, DestinationKind, DestinationReport, FileSystem, SharedFileSystem},
    },
};

use super::{
    destination,
    run_record::{RunRecord, StatusRecord},
};

/// The time limit for one call to the leader, which commits at most one command for it.
const CALL_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Reporter {
    client: Client,
    kind: DestinationKind,
    record: StatusRecord,
    /// The file system of the backup directory, known once the directory is open.
    file_system: Option<FileSystem>,
    /// See [`BackupReport::directory`].
    directory: u32,
    has_warned_of_sharing: bool,
    has_warned_of_run_record: bool,
    /// Whether the directory had no backup when it was opened.
    is_first_run: bool,
    /// The message about history that has vanished from the directory, as of the last run.
    vanished: Option<String>,
    /// The warning about generations that will expire, as of the last run.
    expiring: Option<String>,
}

impl Reporter {
    pub(super) fn new(client: Client, kind: DestinationKind, record: StatusRecord) -> Self {
        Self {
            client,
            kind,
            record,
            file_system: None,
            directory: 0,
            has_warned_of_sharing: false,
            has_warned_of_run_record: false,
            is_first_run: false,
            vanished: None,
            expiring: None,
        }
    }

    pub(super) async fn started(&self, max_age: Duration) {
        if matches!(self.record, StatusRecord::Named(_)) {
            let event = MirrorEvent::Started { max_age_secs: max_age.as_secs() };
            self.update_destination(event, false).await;
        }
    }

    /// Reports any known corruption in the opened directory, and makes `writer` leave free the
    /// reserve of a server on the same file system. Call this before copying anything, so that the
    /// masters know of corruption even if the run is killed.
    pub(super) async fn opened(
        &mut self,
        dir: &Path,
        writer: &mut BackupWriter,
    ) -> Result<(), Exit> {
        destination::remember_mount(dir);
        self.examine(dir)?;
        self.is_first_run = writer.previous().is_none();
        if let Some(damage) = writer.known_damage() {
            self.damaged(damage).await?;
        }
        let Some(file_system) = &self.file_system else { return Ok(()) };
        let shared = self
            .client
            .post_to_the_leader(routes::BACKUP_FILE_SYSTEM, file_system, CALL_LIMIT)
            .await
            .map_err(failed)?;
        let Some(SharedFileSystem { server, reserve_bytes }) = shared else { return Ok(()) };
        writer.leave_free(reserve_bytes);
        if !std::mem::replace(&mut self.has_warned_of_sharing, true) {
            eprintln!(
                "warning: {} shares a file system with the data of {server}, so one failed disk loses \
                 both: use another disk. The backup leaves that server's reserve of {} free",
                dir.display(),
                ByteSize(reserve_bytes)
            );
        }
        Ok(())
    }

    fn examine(&mut self, dir: &Path) -> Result<(), Exit> {
        let cannot = |error| Exit::Failed(format!("cannot examine {}: {error}", dir.display()));
        self.file_system = destination::file_system_of(dir).map_err(cannot)?;
        let path = dir.canonicalize().map_err(cannot)?;
        self.directory = crc32c::crc32c(path.as_os_str().as_encoded_bytes());
        Ok(())
    }

    /// Records a published run, and warns of history that has vanished, is damaged or is about to expire.
    pub(super) fn published(&mut self, dir: &Path, published: &Published) {
        let record = RunRecord {
            cluster: published.manifest.cluster.clone(),
            kind: self.kind,
            status: self.record.clone(),
            keeps_generations: published.keeps_generations(),
            has_vanished: false,
        };
        let saved = record.save(dir, self.is_first_run);
        if let Err(error) = &saved
            && published.keeps_generations()
            && !std::mem::replace(&mut self.has_warned_of_run_record, true)
        {
            eprintln!(
                "note: cannot record this run: {error}; a later run notices that {} was deleted only \
                 if XDG_STATE_HOME is a writable directory",
                dir.display()
            );
        }
        let emptied = saved.ok().flatten().map(|record| {
            format!(
                "all earlier generations have vanished, because a run found the directory empty: \
                 look for them, then delete {} to clear this notice",
                record.display()
            )
        });
        self.vanished = emptied.or_else(|| published.vanished_generations());
        self.expiring = published.deferral_warning();
        let warnings =
            [self.vanished.clone(), published.damaged_generations(), self.expiring.clone()];
        for warning in warnings.into_iter().flatten() {
            eprintln!("warning: {warning}");
        }
    }

    /// Reports a failed verification. With `is_latest_damaged`, the backup stops counting as
    /// protection until a run has repaired it.
    pub(super) async fn verification_failed(
        &mut self,
        dir: &Path,
        error: String,
        is_latest_damaged: bool,
    ) -> Result<(), Exit> {
        if dir.exists() {
            self.examine(dir)?;
        }
        self.update_destination(MirrorEvent::Failed { error }, is_latest_damaged).await;
        self.mark_shared_record_damaged().await
    }

    async fn damaged(&self, error: String) -> Result<(), Exit> {
        self.update_destination(MirrorEvent::Failed { error }, true).await;
        self.mark_shared_record_damaged().await
    }

    async fn mark_shared_record_damaged(&self) -> Result<(), Exit> {
        self.update_shared_record(BackupReport { is_damaged: true, ..Default::default() }).await;
        Ok(())
    }

    /// Reports a complete run. Vanished history then stays in the status as a failure, while the
    /// backup's age is that of this run.
    pub(super) async fn completed(&self, took: Duration) {
        let round_ms = took.as_millis() as u64;
        self.update_destination(MirrorEvent::Completed { round_ms }, false).await;
        let is_damaged = self.vanished.is_some();
        let expiring = self.expiring.clone();
        self.update_shared_record(BackupReport {
            round_ms,
            is_damaged,
            expiring,
            ..Default::default()
        })
        .await;
        if let Some(vanished) = &self.vanished {
            self.failed(&format!("it was published, but {vanished}")).await;
        }
    }

    /// Reports a failed run. The status shows `error` without authentication, so it must contain no
    /// secret.
    pub(super) async fn failed(&self, error: &str) {
        self.update_destination(MirrorEvent::Failed { error: error.to_owned() }, false).await;
    }

    async fn update_destination(&self, event: MirrorEvent, is_damaged: bool) {
        let Some(name) = self.record.name() else { return };
        let report = DestinationReport {
            name: name.to_owned(),
            event,
            kind: self.kind,
            file_system: self.file_system.clone(),
            is_damaged,
            expiring: self.expiring.clone(),
        };
        let posted: Result<(), _> =
            self.client.post_to_the_leader(routes::MIRROR, &report, CALL_LIMIT).await;
        if let Err(error) = posted {
            eprintln!("cannot update the {}'s status: {error}", self.kind.noun());
        }
    }

    async fn update_shared_record(&self, report: BackupReport) {
        if matches!(self.record, StatusRecord::Named(_)) {
            return;
        }
        let report = BackupReport {
            file_system: self.file_system.clone(),
            directory: self.directory,
            ..report
        };
        if let Err(error) =
            self.client.post_to_the_leader(routes::BACKUP_REPORT, &report, CALL_LIMIT).await
        {
            eprintln!("note: `dulse status` will not show this backup: {error}");
        }
    }
}
