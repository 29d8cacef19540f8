//! One round of a backup or mirror: pause garbage collection → export the catalog → copy volumes →
//! check → publish.
//!
//! Garbage collection is paused before the export, so every needle that the export references
//! outlives the copying.

use std::{str::FromStr, sync::Arc, time::Duration};

use clap::Args;
use dulse_catalog::{
    Catalog,
    changes::{Reader, trim},
};
use dulse_s3::{
    KeyVersion,
    backup::{continue_series, is_catalog_outdated},
};
use dulse_shared::{
    clock::Clock,
    disk::DiskFailure,
    eprintln,
    id::VolumeId,
    plural::counted,
    process::{Exit, failed},
    shell::ShellCommand,
    timestamp::time_text,
};
use futures_util::TryFutureExt;
use tokio::task::spawn_blocking;

use super::{
    catalog_copy::CatalogCopy,
    catalog_export,
    catalog_import::refuse_unfinished_restore,
    corrupt_records::scan,
    hold::{release_abandoned, while_held},
    needles::verify_volume,
    older_copy::take_from_older,
    overwritten::drops_overwritten_object,
    references::ReferenceReport,
    retention_args::{DEFAULT_RETENTION, RetentionArgs},
    suspects::CopiedVolumes,
    tail::{append_rows, index_tail},
};
use crate::directory::{
    BackupWriter, CatalogEntry, CopyOptions, CopySummary, Manifest, RecordEngine, Retention,
    RetentionOutcome, Series,
};

pub const OUTDATED: &str =
    "the S3 catalog is older than the volumes: run `dulse s3 rebuild --replace`";

/// The flags that let a round carry the cluster's data losses over into the backup.
#[derive(Debug, Args)]
pub struct LossArgs {
    /// Replace the previous backup even if the data of some S3 objects is missing. Later runs accept that loss.
    #[arg(long)]
    may_lose: bool,
    /// Replace these volumes, or with `catalog` the S3 catalog, even if they have lost writes that the backup has.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    accept: Vec<Accepted>,
    /// Drop the volumes that the cluster no longer has.
    #[arg(long)]
    prune: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Accepted {
    Volume(VolumeId),
    Catalog,
}

impl FromStr for Accepted {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "catalog" => Ok(Self::Catalog),
            _ => text.parse().map(Self::Volume).map_err(|_| "expected a volume id, or `catalog`"),
        }
    }
}

impl LossArgs {
    pub fn drops_volumes(&self) -> bool {
        self.prune || !self.accept.is_empty()
    }

    pub fn copy_options(&self) -> CopyOptions {
        let mut options = CopyOptions::default();
        options.index_tail = Some(index_tail);
        options.is_digest_relative = true;
        options.engine = Some(RecordEngine { scan, append_rows, take_from_older });
        options.accept.extend(self.accept.iter().filter_map(|accepted| match accepted {
            Accepted::Volume(id) => Some(*id),
            Accepted::Catalog => None,
        }));
        options.prune = self.prune;
        options
    }
}

/// The settings and state that all rounds of one backup or mirror command share.
pub struct Rounds {
    catalog: Arc<dyn Catalog>,
    options: CopyOptions,
    allow_missing: bool,
    /// Whether an operator runs the command. An unattended service must not accept a loss that
    /// nobody has reviewed.
    is_attended: bool,
    /// Whether `--accept catalog` is still unused. It applies only to the catalog that the command
    /// sees first.
    may_accept_catalog: bool,
    /// The new series that began when `--accept catalog` took effect.
    accepted_series: Option<Series>,
    /// The series for a directory that has no backup yet. Its id is chosen once, because each
    /// attempt with a different id would leave a row in the catalog.
    new_series: Series,
    /// The id of the series that this round continues.
    series_id: u64,
    /// The retention from the `--keep` flags, which replaces the one stored in the directory.
    retention: Option<Retention>,
    /// Whether `retention` applies at once, without a deferral.
    is_retention_immediate: bool,
    /// The retention to use if neither the flags nor the directory specify one.
    default_retention: Option<Retention>,
    /// How long the last round paused garbage collection.
    pub held: Duration,
}

pub struct Published {
    pub manifest: Manifest,
    pub summary: CopySummary,
    pub is_outdated: bool,
    report: ReferenceReport,
    /// Which generations were kept and expired. `None` if the directory keeps only one generation.
    retained: Option<RetentionOutcome>,
}

impl Rounds {
    pub fn new(catalog: Arc<dyn Catalog>, losses: &LossArgs, is_attended: bool) -> Self {
        Self {
            catalog,
            options: losses.copy_options(),
            allow_missing: losses.may_lose,
            is_attended,
            may_accept_catalog: losses.accept.contains(&Accepted::Catalog),
            accepted_series: None,
            new_series: Series { id: rand::random(), run: 0 },
            series_id: 0,
            retention: None,
            is_retention_immediate: false,
            default_retention: None,
            held: Duration::ZERO,
        }
    }

    /// Sets the retention of generations. Without flags, a directory that has none gets the default,
    /// if `has_default`.
    pub fn keeping(self, flags: &RetentionArgs, has_default: bool) -> Self {
        let default_retention = has_default.then_some(DEFAULT_RETENTION);
        let is_retention_immediate = flags.is_complete();
        Self { retention: flags.retention(), is_retention_immediate, default_retention, ..self }
    }

    pub async fn begin(&mut self, writer: &mut BackupWriter) -> Result<(), Exit> {
        writer.set_options(self.options.clone());
        if let Some(retention) = self.retention.or(writer.retention()).or(self.default_retention) {
            writer.set_retention(retention);
        }
        if self.is_retention_immediate {
            writer.apply_retention_at_once();
        }
        refuse_unfinished_restore(&*self.catalog).await?;
        release_abandoned(&*self.catalog, &writer.staging()).await?;
        self.continue_series(writer).await?;
        writer.prune_early(self.allow_missing).await.map_err(failed)
    }

    /// Copies the volumes before garbage collection is paused, so that little is left to copy
    /// during the pause.
    pub async fn prefetch(&mut self, writer: &mut BackupWriter) -> Result<(), Exit> {
        writer.copy_volumes(verify_volume).await.map_err(failed)?;
        // The copying may have taken days, and a rollback to any time within it must be detected.
        self.continue_series(writer).await
    }

    pub async fn finish(&mut self, mut writer: BackupWriter) -> Result<Published, Exit> {
        let catalog = &*self.catalog;
        let staging = writer.staging();
        let begun = Clock::System.boot();
        let reader = Reader { catalog, owner: self.series_id, random: &rand::random::<u64> };
        let staged = while_held(self.catalog.clone(), &staging, stage(&mut writer, reader)).await;
        self.held = Clock::System.since(begun);
        let (copy, summary) = staged?;
        let is_outdated = check_current(&writer, catalog).await?;
        let (mut report, copy) =
            check_references(&writer, copy, self.allow_missing && self.is_attended).await?;
        let (loses_objects, copy) = would_lose_objects(&writer, &report, copy).await?;
        let position = copy.summary.position;
        let has_increments = copy.has_increments();
        let (export, state) = copy.finish().map_err(failed)?;
        if has_increments || position.is_some() {
            writer.set_catalog_state(state);
        }
        writer.accept_missing(std::mem::take(&mut report.accepted));
        if report.newly_missing > 0 {
            if loses_objects {
                self.check_may_replace(&writer, &report)?;
            }
            eprintln!("{report}");
        }
        let export =
            CatalogEntry { references: report.references, missing: report.missing, ..export };
        for version in &report.master_keys {
            writer.require_master_key(&version.name, &version.fingerprint);
        }
        let is_catalog_complete = report.newly_missing == 0 && !is_outdated;
        let (manifest, retained) = writer.publish(export, is_catalog_complete).map_err(failed)?;
        // Gateways trim the change log too, but a cluster may have no gateway.
        if position.is_some()
            && let Err(error) = reader.keep_only(position).and_then(|()| trim(catalog)).await
        {
            eprintln!("note: the catalog keeps more of its change log until the next run: {error}");
        }
        Ok(Published { manifest, summary, is_outdated, report, retained })
    }

    /// Refuses to replace a backup by one that lacks needles, unless the operator has accepted their loss.
    fn check_may_replace(
        &self,
        writer: &BackupWriter,
        report: &ReferenceReport,
    ) -> Result<(), Exit> {
        let no_space = writer.errors().find(|(_, error)| DiskFailure::Full.caused(error));
        let message = match no_space {
            Some((id, error)) if writer.retention().is_some() => format!(
                "volume {id} does not fit, so all generations are kept and none is added: enlarge the \
                 disk, or forget some with `dulse backup generations DIR --forget`; once only the latest is \
                 left, --prune --may-lose drops the volumes that the cluster no longer has ({error})"
            ),
            Some((id, error)) => format!(
                "volume {id} does not fit, so the previous backup is kept: enlarge its disk, pass --prune \
                 to drop the volumes that the cluster no longer has, or use a new directory ({error})"
            ),
            None if self.allow_missing => return Ok(()),
            None => format!(
                "{report}; the previous backup is kept: see `dulse status` and `dulse s3 check`, or \
                 pass --may-lose to replace it anyway"
            ),
        };
        Err(Exit::Failed(message))
    }

    /// Records the next run of the backup series in the catalog. Fails unless the cluster's catalog
    /// descends from the previous backup's.
    async fn continue_series(&mut self, writer: &mut BackupWriter) -> Result<(), Exit> {
        let previous = writer.previous().and_then(|previous| previous.series);
        let mut next =
            self.run_after(self.accepted_series.or(previous).unwrap_or(self.new_series)).await?;
        if std::mem::take(&mut self.may_accept_catalog) && next.is_none() {
            next = self.run_after(self.new_series).await?;
            self.accepted_series = next;
        }
        let next = next.ok_or_else(lost_state)?;
        self.series_id = next.id;
        writer.set_series(next);
        check_current(writer, &*self.catalog).await.map(drop)
    }

    async fn run_after(&self, Series { id, run }: Series) -> Result<Option<Series>, Exit> {
        let run = continue_series(&*self.catalog, id, run).await.map_err(failed)?;
        Ok(run.map(|run| Series { id, run }))
    }
}

impl Published {
    /// The versions of master keys that a restore needs.
    pub fn master_keys(&self) -> &[KeyVersion] {
        &self.report.master_keys
    }

    /// A message that says which generations the directory has now. `None` if it keeps only one.
    pub fn retention_note(&self) -> Option<String> {
        let RetentionOutcome { number, retention, kept, expired, .. } = self.retained.as_ref()?;
        let kept = counted(kept.len(), "generation");
        let mut note =
            format!("this is generation {number}; the directory has {kept} ({retention})");
        if !expired.is_empty() {
            note += &format!("; expired: {}", joined(expired, ", "));
        }
        Some(note)
    }

    pub fn keeps_generations(&self) -> bool {
        self.retained.is_some()
    }

    /// A message about the generations that changed `--keep` flags will expire. `None` if there are
    /// none.
    pub fn deferral_warning(&self) -> Option<String> {
        let RetentionOutcome { retention, deferred, .. } = self.retained.as_ref()?;
        let (deferral, generations) = deferred.as_ref()?;
        let Retention { keep_last, keep_daily, keep_monthly } = retention;
        Some(format!(
            "`{retention}` has replaced `{}`, and from {} it expires {} ({}). Each --keep flag that \
             is omitted counts as 0: to keep them, pass the previous flags too; to expire them now, \
             pass `--keep-last {keep_last} --keep-daily {keep_daily} --keep-monthly {keep_monthly}`",
            deferral.retention,
            time_text(deferral.until_ms),
            counted(generations.len(), "generation"),
            joined(generations, ", ")
        ))
    }

    /// A message about the kept generations that no run can repair. `None` if there are none.
    pub fn damaged_generations(&self) -> Option<String> {
        let damaged = &self.retained.as_ref()?.damaged;
        (!damaged.is_empty()).then(|| {
            format!(
                "no run can repair the damage in {} ({}): see `dulse backup verify`",
                counted(damaged.len(), "older generation"),
                joined(damaged, ", ")
            )
        })
    }

    /// A message about the kept generations whose files no longer exist. `None` if there are none.
    pub fn vanished_generations(&self) -> Option<String> {
        let vanished = &self.retained.as_ref()?.vanished;
        (!vanished.is_empty()).then(|| {
            format!(
                "files of {} have vanished: put them back and verify the backup, or give that \
                 history up with `{}`",
                counted(vanished.len(), "older generation"),
                ShellCommand::new("dulse backup generations DIR")
                    .option("--forget", joined(vanished, ","))
            )
        })
    }

    /// A message that says what the backup lacks of the writes acknowledged before the round.
    /// `None` if it is complete.
    pub fn shortfall(&self) -> Option<String> {
        if let Some(first) = self.manifest.failed_volumes.first() {
            let volumes = counted(self.summary.failed, "volume");
            Some(format!(
                "{volumes} could not be copied in full, such as volume {first}: see the command's output"
            ))
        } else if self.report.newly_missing > 0 {
            Some(self.report.to_string())
        } else {
            self.is_outdated.then(|| OUTDATED.to_owned())
        }
    }
}

fn joined<'a>(numbers: impl IntoIterator<Item = &'a u64>, separator: &str) -> String {
    numbers.into_iter().map(u64::to_string).collect::<Vec<_>>().join(separator)
}

pub fn remind_of_master_key(version: &KeyVersion) {
    eprintln!("note: the backup does not contain {version}; keep the key file for a restore");
}

/// Returns whether the catalog is older than the volumes. If it is and a previous backup exists,
/// fails instead.
async fn check_current(writer: &BackupWriter, catalog: &dyn Catalog) -> Result<bool, Exit> {
    let is_outdated = is_catalog_outdated(catalog).await.map_err(failed)?;
    if is_outdated && writer.previous().is_some() {
        return Err(Exit::Failed(format!("the previous backup is kept, because {OUTDATED}")));
    }
    Ok(is_outdated)
}

fn lost_state() -> Exit {
    let message = "the previous backup is kept: it may contain state that the catalog has lost; \
                   promote it or restore it with `dulse backup restore-cluster`, back up into a new directory, or give that \
                   state up by one run with `--accept catalog`";
    Exit::Failed(message.to_owned())
}

async fn stage(
    writer: &mut BackupWriter,
    reader: Reader<'_>,
) -> Result<(CatalogCopy, CopySummary), Exit> {
    let copy = catalog_export::stage(writer, reader).await?;
    Ok((copy, writer.copy_volumes(verify_volume).await.map_err(failed)?))
}

/// Whether publishing would give up S3 data that the previous backup may have. An object that is
/// corrupt on every replica does not hold up the others, unless it has overwritten one that no
/// generation would keep.
async fn would_lose_objects(
    writer: &BackupWriter,
    report: &ReferenceReport,
    copy: CatalogCopy,
) -> Result<(bool, CatalogCopy), Exit> {
    if writer.previous().is_none() || report.newly_missing == 0 {
        return Ok((false, copy));
    }
    if report.newly_missing > report.newly_corrupt {
        return Ok((true, copy));
    }
    if writer.retention().is_some() {
        return Ok((false, copy));
    }
    let dir = writer.path().to_owned();
    let corrupt = writer.corrupt_needles();
    let checked = spawn_blocking(move || {
        drops_overwritten_object(&dir, &copy.state.catalog, &corrupt).map(|drops| (drops, copy))
    });
    checked.await.map_err(failed)?.map_err(failed)
}

async fn check_references(
    writer: &BackupWriter,
    mut copy: CatalogCopy,
    accepts_missing: bool,
) -> Result<(ReferenceReport, CatalogCopy), Exit> {
    let volumes = CopiedVolumes::of(writer);
    let checked = spawn_blocking(move || {
        volumes.check(&mut copy, accepts_missing).map(|report| (report, copy))
    });
    checked.await.map_err(failed)?.map_err(failed)
}
