//! Copies MinIO's settings, users and objects, and logs whatever cannot be copied.
//!
//! A lost object, a lost protective setting, or an unreadable file of MinIO's is a failure.
//! Everything else is a warning.

use std::{env, mem::take, sync::Arc};

use dulse_s3::{
    AccessAdmin, Gateway, Import, ImportFinding, ImportOptions, ImportSource, Keys,
    declaration::minio_webhook::parse_switch, provisioning::import_webhook,
};
use dulse_s3_gateway::import::{Source, describe_uploads};
use dulse_s3_minio::{Drive, Survey};
use dulse_shared::size::ByteSize;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};

use crate::admin::every_interval;

const FULL_DISK: &str = "If the disk is full, enlarge it. An interrupted copy of a large object also \
    takes space: to free that, delete .dulse, which has only the unfinished import";

#[derive(Clone, Copy, Default)]
pub(super) struct Failures {
    pub(super) count: u64,
    /// A checksum that identifies which items failed, regardless of their order.
    pub(super) checksum: u32,
}

/// The failures of an import, split into those found before the objects were copied and those found
/// during the copy.
#[derive(Clone, Copy)]
pub(super) struct ImportFailures {
    pub(super) before_copy: Failures,
    pub(super) during_copy: Failures,
}

impl Failures {
    fn add(&mut self, subject: &str) {
        let hash = digest(&SHA256, subject.as_bytes());
        let start = hash.as_ref().first_chunk().copied().unwrap_or_default();
        self.count += 1;
        self.checksum = self.checksum.wrapping_add(u32::from_le_bytes(start));
    }
}

/// Copies MinIO's settings, users and objects. Before any object is copied, `may_copy` gets the
/// failures so far and can stop the import. The caller must still cut over the returned import.
pub(super) async fn run(
    gateway: &Gateway,
    admin: &AccessAdmin,
    drive: &Drive,
    root: Option<Keys>,
    survey: &Survey,
    is_resumed: bool,
    may_copy: impl FnOnce(Failures) -> Result<(), String>,
) -> Result<(Import, ImportFailures), String> {
    let source = ImportSource(Source::Directory(drive.clone(), root));
    let mut failures = Failures::default();
    copy_settings(gateway, drive, &mut failures).await;
    copy_users(admin, &source, &mut failures).await;
    name_uploads(drive).await?;

    let mut options = ImportOptions {
        accepts_empty_source: true,
        precedes_cut_over: true,
        ..ImportOptions::default()
    };
    // Verify before writing on a resumed import: a server in a restart loop would otherwise fill
    // its disk with parts of a corrupt object.
    options.reads_before_writing = is_resumed;
    let failures = Arc::new(Mutex::new(failures));
    let found = failures.clone();
    let import =
        Import::new(gateway.clone(), source, options, move |it| log(it, &mut found.lock()));
    let mut before_copy = Failures::default();
    let mut permission = Ok(());
    let copied = copy_objects(&import, survey, || {
        before_copy = take(&mut *failures.lock());
        permission = may_copy(before_copy);
        permission.clone()?;
        tracing::info!("import: the settings and users are in place; copying the objects");
        Ok(())
    })
    .await;
    permission?;
    copied.map_err(|cause| format!("{cause}. {FULL_DISK}"))?;
    let during_copy = *failures.lock();
    Ok((import, ImportFailures { before_copy, during_copy }))
}

async fn name_uploads(drive: &Drive) -> Result<(), String> {
    let drive = drive.clone();
    let lines = tokio::task::spawn_blocking(move || describe_uploads(&drive)).await;
    lines.map_err(|it| it.to_string())?.iter().for_each(|line| tracing::warn!("import: {line}"));
    Ok(())
}

fn log(finding: &ImportFinding, failures: &mut Failures) {
    if finding.is_failure {
        tracing::error!("import {finding}");
        let ImportFinding { bucket, key, version_id, message, .. } = finding;
        // For a bucket, the start of the message names the setting that failed. The cause that
        // follows can vary between runs.
        let what = message.split(':').next().filter(|_| key.is_none());
        failures.add(&format!("{:?}", (bucket, key, version_id, what)));
    } else {
        tracing::warn!("import {finding}");
    }
}

async fn copy_settings(gateway: &Gateway, drive: &Drive, failures: &mut Failures) {
    let settings = drive.server_settings().unwrap_or_else(|cause| {
        tracing::error!("cannot read MinIO's settings: {cause}");
        failures.add("settings");
        Vec::new()
    });
    for setting in settings.iter().filter(|setting| !is_overridden(&setting.name)) {
        let text = format!("MinIO's stored setting {:?} is not imported", setting.name);
        match import_webhook(gateway, setting).await {
            Ok(true) => {}
            Ok(false) if setting.restricts_access => {
                tracing::error!(
                    "{text}, and it restricts access: replace it as docs/reference/minio.md says, then \
                     accept this failure"
                );
                failures.add(&setting.name);
            }
            Ok(false) if setting.name.starts_with("notify_nats") => {
                tracing::warn!("{text}: add it with `dulse s3 target add NAME --nats URL`");
            }
            Ok(false) => tracing::warn!("{text}: docs/reference/minio.md says what replaces it"),
            // The notification rules that need this webhook are reported too.
            Err(cause) => tracing::warn!("{text}: {cause}"),
        }
    }
}

/// Whether the stored `setting` is a webhook that an environment variable has disabled. Importing
/// it would make it send again.
fn is_overridden(setting: &str) -> bool {
    let Some(suffix) = setting.strip_prefix("notify_webhook") else { return false };
    let switch = env::var(format!("MINIO_NOTIFY_WEBHOOK_ENABLE{}", suffix.replacen(':', "_", 1)));
    switch.is_ok_and(|text| parse_switch(text.trim()) == Ok(false))
}

async fn copy_users(admin: &AccessAdmin, source: &ImportSource, failures: &mut Failures) {
    let report = |line: String| tracing::info!("import: {line}");
    match admin.import_users_before_cut_over(source, report).await {
        Ok(0) => {}
        Ok(count) => tracing::warn!(
            "import: {count} of the identities above are \"not copied\", \"copied without\" \
             something, or \"disabled\""
        ),
        Err(cause) => {
            tracing::error!("{cause}");
            failures.add("all identities");
        }
    }
}

async fn copy_objects(
    import: &Import,
    survey: &Survey,
    may_copy: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let report = || {
        let counts = import.counts();
        tracing::info!(
            "importing MinIO's data: at version {} of {}; this run has read {} of {}",
            counts.listed,
            survey.versions,
            ByteSize(counts.read_bytes),
            ByteSize(survey.bytes)
        );
    };
    every_interval(import.run_if(&[], may_copy), report).await
}
