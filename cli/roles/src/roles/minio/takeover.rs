//! Imports MinIO's data before S3 serves, and detects if MinIO changes that data afterwards.
//!
//! If objects or protective settings would be lost, or MinIO has written since the import, the
//! server does not start until an operator accepts exactly that difference. Every other difference
//! is a warning.

use std::{
    env,
    path::{Path, PathBuf},
};

use dulse_s3::{AccessAdmin, Gateway, Keys, provisioning::Provisioning};
use dulse_s3_gateway::import::{open_drive, refuse_unsupported};
use dulse_s3_minio::{Changes, Drive, SYSTEM_DIR, Survey};
use dulse_shared::{
    disk::create_dir, platform::space_at, plural::counted, process::background_runtime,
    shell::ShellCommand, size::ByteSize,
};
use dulse_volume::config::MinFreeSpace;

use super::{
    dialect, inventory, marker,
    record::ImportRecord,
    transfer::{self, Failures, ImportFailures},
};
use crate::{
    admin::survey,
    flags::{IMPORT_MINIO_VARIABLE as VARIABLE, ServerArgs, minio_kms_key},
    roles::mounts::is_initialized,
};

/// The estimated space for one version's needle header, index entry and catalog row.
const BYTES_PER_VERSION: u64 = 2 << 10;

pub(in crate::roles) struct Takeover {
    minio_dir: PathBuf,
    own_dir: PathBuf,
    drive: Drive,
    record: Option<ImportRecord>,
    /// The value of `DULSE_IMPORT_MINIO`, if it allows an import.
    consent: Option<String>,
    reserve: MinFreeSpace,
}

impl Takeover {
    /// Decides whether this start must import MinIO's data or check it for changes. None if there
    /// is no such data, or if the import has finished and MinIO has not run since.
    pub(super) fn plan(
        minio_dir: &Path,
        own_dir: &Path,
        args: &ServerArgs,
    ) -> Result<Option<Self>, String> {
        let record = ImportRecord::load(own_dir)?;
        let is_complete = record.as_ref().map(|record| record.is_complete);
        let system_dir = minio_dir.join(SYSTEM_DIR);
        let drive = match (system_dir.exists(), is_complete) {
            (false, None | Some(true)) => return Ok(None),
            (false, Some(false)) => {
                return Err(format!(
                    "the import has not finished, but {} is gone: put it back. To start without \
                     MinIO's data, delete {}",
                    system_dir.display(),
                    own_dir.display()
                ));
            }
            (true, Some(true)) => Drive::open(minio_dir, minio_kms_key()).map_err(|cause| {
                format!(
                    "cannot tell whether MinIO took writes after the import: {cause}. If it did \
                     not, move {} away",
                    system_dir.display()
                )
            })?,
            (true, _) => open_drive(minio_dir, minio_kms_key())?,
        };
        let takeover = Self {
            minio_dir: minio_dir.to_owned(),
            own_dir: own_dir.to_owned(),
            drive,
            record: record.filter(ImportRecord::has_begun),
            consent: consent()?,
            reserve: args.store.min_free_space.first().copied().unwrap_or_default(),
        };
        match &takeover.record {
            Some(record) if record.is_complete => Ok((!record.is_current(&takeover.drive)).then_some(takeover)),
            _ if !args.cluster.peers.is_empty() => Err(
                "other servers would serve a partial import of MinIO's data: import without --peers first".to_owned(),
            ),
            None if takeover.consent.is_none() => Err(takeover.offer()?),
            _ => Ok(Some(takeover)),
        }
    }

    /// Creates `.dulse` with a pending import record. Call this before a new store is created
    /// there, so that it is never mistaken for a finished import.
    pub(super) fn claim_directory(&self) -> Result<(), String> {
        if self.record.is_some() || is_initialized(&self.own_dir) {
            return Ok(());
        }
        marker::remove(&self.minio_dir)?;
        create_dir(&self.own_dir)
            .map_err(|error| format!("cannot create {}: {error}", self.own_dir.display()))?;
        ImportRecord::pending().store(&self.own_dir)
    }

    fn offer(&self) -> Result<String, String> {
        let runtime = background_runtime().map_err(|_| "cannot start a thread")?;
        let (found, _) = runtime.block_on(self.examine())?;
        refuse_unsupported(&found)?;
        let (needed, free) = self.space(&found)?;
        Ok(format!(
            "{}. Importing it needs about {needed} of free space with the disk's reserve, and there is \
             {free}. To import it into {}, set {VARIABLE}=true. MinIO's files are not changed, so \
             you can go back",
            self.describe(&found),
            self.own_dir.display()
        ))
    }

    fn describe(&self, survey: &Survey) -> String {
        format!(
            "{} contains MinIO's data: {} with {} ({}), and {}",
            self.minio_dir.display(),
            counted(survey.buckets.len(), "bucket"),
            counted(survey.versions, "object version"),
            ByteSize(survey.bytes),
            counted(survey.users, "access key"),
        )
    }

    /// The space that a whole import needs, including the disk's reserve, and the space that is
    /// free.
    fn space(&self, survey: &Survey) -> Result<(ByteSize, ByteSize), String> {
        let dir = if self.own_dir.exists() { &self.own_dir } else { &self.minio_dir };
        let space = space_at(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let overhead = survey.versions * BYTES_PER_VERSION + self.reserve.bytes(space.total_bytes);
        Ok((ByteSize(survey.bytes.saturating_add(overhead)), ByteSize(space.free_bytes)))
    }

    /// Surveys MinIO's drive, and returns the survey with an import record for the drive's current
    /// state.
    async fn examine(&self) -> Result<(Survey, ImportRecord), String> {
        let activity = self.drive.activity();
        let found = survey(&self.drive, &[], true, |line| tracing::info!("{line}")).await?;
        let record = ImportRecord::new(found.fingerprint(), activity);
        Ok((found, record))
    }

    /// Imports MinIO's data, or checks it for changes if that is already done, and applies
    /// `provisioning`. Returns once S3 may serve.
    pub(in crate::roles) async fn run(
        &self,
        gateway: &Gateway,
        admin: &AccessAdmin,
        root: Option<Keys>,
        mut provisioning: Provisioning,
    ) -> Result<(), String> {
        gateway.started().await;
        let (found, state) = self.examine().await?;
        let has_served = match &self.record {
            Some(record) => record.is_complete,
            None => !admin.usage(None).await.map_err(|it| it.to_string())?.is_empty(),
        };
        if has_served {
            self.compare(state, &found)?;
            marker::restore(&self.minio_dir, &self.own_dir);
            dialect::settle(gateway).await?;
            return provisioning.apply(gateway).await;
        }
        self.begin(&found, &state)?;
        // Ignore an error here, because the import reports unreadable settings.
        dialect::adopt(gateway, self.drive.upload_expiry().unwrap_or_default()).await?;
        // Notification rules need their targets now. The other declarations follow the copy, which
        // needs an empty store.
        provisioning.apply_targets(gateway).await?;
        let is_resumed = self.record.is_some();
        let may_copy = |failures| self.check_settings(&state, failures);
        let (import, losses) =
            transfer::run(gateway, admin, &self.drive, root, &found, is_resumed, may_copy).await?;
        if !state.is_current(&self.drive) {
            self.require_unchanged(&state, &self.examine().await?.1)?;
        }
        self.check_objects(&state, losses)?;
        provisioning.apply(gateway).await?;
        import.cut_over(&found.buckets).await?;
        inventory::store(&self.own_dir, &found.inventory)?;
        state.completed().store(&self.own_dir)?;
        marker::leave(&self.minio_dir);
        tracing::info!(
            "the import of MinIO's data has finished, with {} and {}",
            counted(losses.before_copy.count + losses.during_copy.count, "failure"),
            counted(import.counts().warnings, "warning")
        );
        tracing::warn!(
            "from now on the data is in {}: a job that copies the buckets' directories saves only \
             the state before the import. Use `dulse backup create`",
            self.own_dir.display()
        );
        Ok(())
    }

    /// Stops the import before any object is copied, unless the operator has accepted the
    /// `failures` among the settings and users. The longer value that accepts lost objects accepts
    /// these failures too.
    fn check_settings(&self, state: &ImportRecord, failures: Failures) -> Result<(), String> {
        let value = acceptance(state, failures);
        let is_extended = |consent: &String| consent.starts_with(&format!("{value}-"));
        if failures.count == 0 || self.consent.as_ref().is_some_and(is_extended) {
            return Ok(());
        }
        self.require_acceptance(&value, &format!(
            "the import would be incomplete, and has stopped before copying objects: the log above names \
             {}. If you can remove the cause, start again",
            counted(failures.count, "failure")
        ))
    }

    fn check_objects(&self, state: &ImportRecord, losses: ImportFailures) -> Result<(), String> {
        let ImportFailures { before_copy, during_copy } = losses;
        if during_copy.count == 0 {
            return Ok(());
        }
        let value = format!("{}-{:x}", acceptance(state, before_copy), during_copy.checksum);
        self.require_acceptance(&value, &format!(
            "the import is incomplete: the log above names {}. If you can repair MinIO's files, \
             start again. Otherwise, where a key's newest version failed, the one before becomes current",
            counted(before_copy.count + during_copy.count, "failure")
        ))
    }

    /// Fails if MinIO's data has changed since the import, unless the operator accepts the
    /// difference. The data is not imported again, because that would bring back what clients have
    /// deleted since.
    fn compare(&self, state: ImportRecord, found: &Survey) -> Result<(), String> {
        let own_dir = self.own_dir.display();
        let changes = inventory::load(&self.own_dir).map(|it| found.inventory.changes_since(&it));
        let finding = self.finding(&state, found, changes.as_ref());
        if let Some(finding) = &finding {
            self.require_acceptance(&acceptance(&state, Failures::default()), &format!(
                "{finding} (see docs/guide/minio-image.md). To import MinIO's data anew, without what \
                 was written to dulse, rename {own_dir} to {own_dir}-old"
            ))?;
        }
        // Keep the old inventory if files are only missing, so that their return is not a change.
        let inventoried = if finding.is_some() || changes.is_none() {
            inventory::store(&self.own_dir, &found.inventory)
        } else {
            Ok(())
        };
        // A full disk must not keep the server from starting.
        if let Err(cause) = inventoried.and_then(|()| state.completed().store(&self.own_dir)) {
            tracing::warn!("the next start will examine MinIO's data again: {cause}");
        }
        Ok(())
    }

    /// Describes the change in MinIO's data that an operator has to accept. None if there is no
    /// such change. Lesser differences are logged as warnings.
    fn finding(
        &self,
        state: &ImportRecord,
        found: &Survey,
        changes: Option<&Changes>,
    ) -> Option<String> {
        let minio_dir = self.minio_dir.display();
        let Some(record) = &self.record else {
            let own_dir = self.own_dir.display();
            return Some(format!("{own_dir} has buckets, but no record of importing {minio_dir}"));
        };
        let what = match changes {
            _ if record.fingerprint == state.fingerprint => return None,
            Some(Changes { unseen: unseen @ 1.., .. }) => {
                format!("{unseen} of its object versions and buckets are new or modified")
            }
            Some(Changes { has_other_settings: true, .. }) => {
                "its users, policies or settings differ".to_owned()
            }
            Some(Changes { missing: 0, .. }) => return None,
            Some(Changes { missing, .. }) => {
                tracing::warn!(
                    "{missing} of the imported object versions and buckets are missing from MinIO's \
                     files in {minio_dir}, and dulse keeps its copies. If clients deleted them, \
                     `{}` repeats that",
                    ShellCommand::new("dulse s3 import").arg(&self.minio_dir).flag("--delete")
                );
                return None;
            }
            // `rm -r DIR/*` leaves the system directory, and dulse has the only copy.
            None if found.buckets.is_empty() && self.has_lost_buckets() => {
                tracing::warn!("{minio_dir}/{SYSTEM_DIR} has no buckets beside it, and is ignored");
                return None;
            }
            None => format!("it now has {}", counted(found.versions, "object version")),
        };
        Some(format!("MinIO's data in {minio_dir} has changed since dulse imported it: {what}"))
    }

    /// Whether a bucket's directory is gone while its settings remain. MinIO did not delete such a
    /// bucket, because it would have removed the settings too.
    fn has_lost_buckets(&self) -> bool {
        self.drive.missing_buckets().is_ok_and(|names| !names.is_empty())
    }

    fn begin(&self, found: &Survey, state: &ImportRecord) -> Result<(), String> {
        refuse_unsupported(found)?;
        if let Some(record) = &self.record {
            // If MinIO has not run, any difference is an operator's repair of a file, which is
            // allowed.
            if !record.is_current(&self.drive) {
                self.require_unchanged(record, state)?;
            }
            tracing::info!("{}. Resuming its import", self.describe(found));
            return state.store(&self.own_dir);
        }
        let (needed, free) = self.space(found)?;
        if needed.0 > free.0 {
            return Err(format!(
                "{}. Importing it needs about {needed} of free space with the disk's reserve, but there is \
                 only {free}: enlarge the volume, lower DULSE_MIN_FREE_SPACE, or mount another at {}",
                self.describe(found),
                self.own_dir.display()
            ));
        }
        tracing::info!("{}. Importing it; until then, S3 responds with 503", self.describe(found));
        state.store(&self.own_dir)
    }

    fn require_unchanged(&self, before: &ImportRecord, now: &ImportRecord) -> Result<(), String> {
        if before.fingerprint == now.fingerprint {
            Ok(())
        } else {
            Err(format!(
                "MinIO's data has changed since its import began. Stop MinIO, delete {}, which has \
                 only the unfinished import, and start again",
                self.own_dir.display()
            ))
        }
    }

    fn require_acceptance(&self, value: &str, finding: &str) -> Result<(), String> {
        if self.consent.as_deref() != Some(value) {
            return Err(format!("{finding}. To accept the difference, set {VARIABLE}={value}"));
        }
        tracing::warn!("accepting a store that differs from MinIO's, as {VARIABLE} allows");
        Ok(())
    }
}

/// The value of `DULSE_IMPORT_MINIO` that accepts a difference. It is specific to this state and
/// these failures, so a value left in a Compose file accepts no later difference.
fn acceptance(state: &ImportRecord, failures: Failures) -> String {
    format!("accept-{}{:x}", &state.fingerprint[..7], failures.checksum)
}

pub(super) fn consent() -> Result<Option<String>, String> {
    let value = env::var_os(VARIABLE).unwrap_or_default().to_string_lossy().trim().to_lowercase();
    match &*value {
        "" | "false" | "off" | "no" | "0" => Ok(None),
        "true" | "on" | "yes" | "1" => Ok(Some(value)),
        _ if value.starts_with("accept-") => Ok(Some(value)),
        _ => Err(format!("{VARIABLE} must be true, false, or a value that the server has named")),
    }
}
