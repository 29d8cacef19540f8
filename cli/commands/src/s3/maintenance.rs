//! The commands that check and repair S3's data: check, rebuild, purge and confirm-clock.

use std::{collections::BTreeSet, slice};

use clap::Args;
use dulse_catalog::{changes::drop_all_slots, placement::DATA_LOSS_KEY};
use dulse_cli_roles::{
    admin::{OrphanScanCounts, S3Data, with_progress},
    command_log::announced,
    flags::{KeyFileArgs, S3DataArgs},
};
use dulse_s3::{OnConflict, OrphanAction, RebuildReport, check_bucket_name, check_rows};
use dulse_shared::{
    eprintln,
    id::VolumeId,
    process::{Exit, failed, request_failed},
    shell::ShellCommand,
    size::ByteSize,
    wire::Commit,
};

use crate::{output::say, runtime::succeed_if};

/// Find objects that have lost their data, and data that belongs to no object.
///
/// Also lists the quarantine. Exit code 1 if a needle is missing, or is unreferenced and not in
/// quarantine.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 check")]
pub struct CheckArgs {
    /// Move unreferenced needles into quarantine first.
    #[arg(long)]
    quarantine: bool,
    /// Clear the finding S3_DATA_LOST even if some objects, such as locked versions, still lack
    /// their data.
    #[arg(long)]
    may_lose: bool,
    #[command(flatten)]
    data: S3DataArgs,
}

impl CheckArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let data = S3Data::connect(&self.data).await?;
        if self.quarantine {
            data.quarantine().await?;
        }
        Maintenance(data).check(self.may_lose).await
    }
}

/// Delete the needles in quarantine permanently, except those under object lock.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse s3 purge\n  dulse s3 purge --yes")]
pub struct PurgeArgs {
    /// Delete the needles, instead of only listing them.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    data: S3DataArgs,
}

impl PurgeArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let maintenance = Maintenance(S3Data::connect(&self.data).await?);
        if self.yes { maintenance.purge().await } else { maintenance.preview_purge().await }
    }
}

/// Trust this machine's clock for lifecycle rules and object lock.
///
/// This sets the cluster's trusted time to that clock.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse s3 confirm-clock\n  dulse s3 confirm-clock --yes")]
pub struct ConfirmClockArgs {
    /// Set the trusted time, instead of only showing the difference.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    data: S3DataArgs,
}

impl ConfirmClockArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        Maintenance(S3Data::connect(&self.data).await?).confirm_clock(self.yes).await
    }
}

/// Rebuild a lost, corrupt or outdated catalog from the volumes.
///
/// Prefer a backup if there is one. A rebuild deletes nothing and can be repeated. Restored
/// objects are private, and have the tags and locks of their upload. Objects whose deletion the
/// catalog has lost may reappear. Bucket settings, delete markers and access keys are not
/// restored.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 rebuild")]
pub struct RebuildArgs {
    #[command(flatten)]
    options: RebuildChoices,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    data: S3DataArgs,
}

impl RebuildArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let data = S3Data::connect_with(&self.data, self.key_file.read()?, None).await?;
        Maintenance(data).rebuild(self.options).await
    }
}

/// The flags that decide what a rebuild restores.
#[derive(Debug, Args)]
struct RebuildChoices {
    /// Also adopt uploads that conflict with the catalog's version, though they may never have been acknowledged.
    #[arg(long)]
    replace: bool,
    /// Restore into this bucket the objects of an earlier bucket with the same name. The current
    /// owner can then read them.
    #[arg(long, value_name = "BUCKET")]
    into_bucket: Vec<String>,
    /// Also restore the deleted and overwritten uploads in quarantine whose keys begin with this prefix.
    #[arg(long, value_name = "BUCKET[/PREFIX]", value_parser = parse_prefix)]
    undelete: Vec<(String, String)>,
    /// End the pause of an outdated catalog without restoring anything. The uploads that it lacks
    /// stay in quarantine, marked as deleted.
    #[arg(long, conflicts_with_all = ["replace", "into_bucket", "undelete"])]
    restore_nothing: bool,
}

fn parse_prefix(text: &str) -> Result<(String, String), String> {
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    check_bucket_name(bucket)?;
    Ok((bucket.to_owned(), prefix.to_owned()))
}

/// The S3 volumes about which the masters and the volume servers disagree.
#[derive(Default)]
struct VolumeFaults {
    /// The volumes that the masters know but no running server has.
    unavailable: Vec<VolumeId>,
    /// The volumes that a server has but the masters do not know.
    unknown: Vec<VolumeId>,
}

/// The commands that examine and repair a running cluster's S3 data.
struct Maintenance(S3Data);

impl Maintenance {
    /// Checks the catalog's rows, prints the faulty ones, and returns the numbers of all rows and
    /// of faulty rows. If none is faulty, or `accepts_loss` is set, it clears the data loss finding
    /// that existed before the check began.
    async fn check_rows(&self, accepts_loss: bool) -> Result<(u64, u64), Exit> {
        let key = DATA_LOSS_KEY.to_owned();
        let loss = self.0.catalog.rows(slice::from_ref(&key)).await.map_err(failed)?;
        let mut faults = 0;
        let report = |finding: String| {
            faults += 1;
            say::log(&finding);
        };
        let rows = self
            .over_rows("checked", check_rows(&self.0.gateway, report))
            .await
            .map_err(Exit::Failed)?;
        if let [Some(loss)] = loss.as_slice()
            && (faults == 0 || accepts_loss)
        {
            let expect = vec![(key.clone(), loss.revision)];
            let rows = vec![(key, None)];
            let commit = Commit { expect, rows, ..Commit::default() };
            let ending = self.0.catalog.commit(&commit);
            if faults > 0 {
                announced("accept the loss of S3 data", ending).await.map_err(failed)?;
            } else {
                ending.await.map_err(failed)?;
            }
        }
        Ok((rows, faults))
    }

    async fn check(&self, accepts_loss: bool) -> Result<(), Exit> {
        let (rows, mut faults) = self.check_rows(accepts_loss).await?;
        let VolumeFaults { unavailable, .. } = self.volume_faults().await?;
        let print = |needle| say::log(&format!("unreferenced: {needle}"));
        let OrphanScanCounts { needles, orphans } =
            self.0.scan(OrphanAction::Report, print).await?;
        let quarantined = self.list_quarantine().await?;
        faults += orphans;
        for id in unavailable {
            faults += 1;
            say::log(&format!(
                "volume {id} is unavailable, and was not checked: see `dulse status`"
            ));
        }
        say::log(&format!(
            "checked {rows} objects, versions and parts, and {needles} needles: {faults} errors"
        ));
        if orphans + quarantined > 0 {
            let first = if orphans > 0 { "`dulse s3 check --quarantine` followed by " } else { "" };
            eprintln!(
                "if objects are missing, `dulse s3 rebuild` restores them from these needles; \
                 if none is, {first}`dulse s3 purge` frees the space"
            );
        }
        succeed_if(faults == 0)
    }

    async fn rebuild(&self, options: RebuildChoices) -> Result<(), Exit> {
        if let Some(salvage) = self.0.catalog.salvage().await.map_err(failed)? {
            say::log(&salvage.to_string());
        }
        // The operator may have deleted corrupt rows by hand.
        drop_all_slots(&*self.0.current_catalog).await.map_err(request_failed)?;
        let on_conflict = if options.replace { OnConflict::Replace } else { OnConflict::Keep };
        let mut run = self.0.admin.begin_rebuild(on_conflict).await.map_err(request_failed)?;
        let VolumeFaults { unavailable, unknown } = self.volume_faults().await?;
        if let Some(id) = unknown.first() {
            return Err(Exit::Failed(format!(
                "cannot rebuild the S3 catalog: volume {id} is unknown to the masters; run `dulse \
                 cluster recover` first"
            )));
        }
        run.is_partial = !unavailable.is_empty();
        run.into_buckets = options.into_bucket;
        run.undelete = options.undelete;
        run.restores_nothing = options.restore_nothing;
        self.0.scan(OrphanAction::QuarantineForRebuild, drop).await?;
        let rebuild = announced("rebuild the S3 catalog", self.0.admin.finish_rebuild(&run));
        let report = self.over_rows("rebuilt from", rebuild).await.map_err(request_failed)?;
        if !run.undelete.is_empty() {
            say::log(&format!(
                "{} uploads that counted as deleted or overwritten match --undelete",
                report.undeleted
            ));
            if report.undeleted + report.adopted == 0 && report.conflicts.is_empty() {
                say::log(
                    "--undelete restores only what is in quarantine, which `dulse s3 purge` lists; \
                     an ordinary deletion puts nothing there",
                );
            }
        }
        print_objects(&report);
        print_lost_settings(&report);
        let (_, faults) = self.check_rows(false).await?;
        let steps = remaining_steps(&report, &unavailable, faults);
        steps.iter().for_each(|step| eprintln!("{step}"));
        succeed_if(report.failures.is_empty() && steps.is_empty())
    }

    async fn volume_faults(&self) -> Result<VolumeFaults, Exit> {
        let known = self.0.client.inventory().await.map_err(failed)?;
        let held: BTreeSet<VolumeId> =
            self.0.held_volumes().await?.iter().map(|(id, _)| *id).collect();
        let of_s3 = known.volumes.iter().filter(|volume| volume.collection.is_s3());
        Ok(VolumeFaults {
            unavailable: of_s3.map(|volume| volume.id).filter(|id| !held.contains(id)).collect(),
            unknown: known.unknown.into_iter().filter(|id| held.contains(id)).collect(),
        })
    }

    async fn purge(&self) -> Result<(), Exit> {
        let purge = announced("purge the S3 quarantine", self.0.admin.purge());
        let report = self.over_rows("examined", purge).await.map_err(request_failed)?;
        say::log(&format!("{} needles were released to garbage collection", report.released));
        if report.locked > 0 {
            say::log(&format!(
                "{} needles stay in quarantine under object lock; `dulse s3 rebuild` restores their objects, \
                 deleted ones with `--undelete BUCKET/PREFIX`",
                report.locked
            ));
        }
        Ok(())
    }

    async fn preview_purge(&self) -> Result<(), Exit> {
        match self.list_quarantine().await? {
            0 => say::log("the quarantine is empty"),
            _ => eprintln!(
                "nothing was deleted: add --yes to delete these needles permanently, or run \
                 `dulse s3 rebuild` first if objects are missing"
            ),
        }
        Ok(())
    }

    async fn confirm_clock(&self, is_confirmed: bool) -> Result<(), Exit> {
        let (trusted_ms, wall_ms) = self.0.admin.clocks().await.map_err(request_failed)?;
        let minutes = trusted_ms.abs_diff(wall_ms) / 60_000;
        let direction = if wall_ms < trusted_ms { "behind" } else { "ahead of" };
        let days = minutes / 1_440;
        let hours = minutes / 60 % 24;
        let minutes = minutes % 60;
        say::log(&format!(
            "this machine's clock is {days}d {hours}h {minutes}m {direction} trusted time"
        ));
        if !is_confirmed {
            let text = "nothing was changed: check this machine's `date`, then add --yes";
            return Err(Exit::Failed(text.to_owned()));
        }
        let setting = announced("set the trusted time of S3", self.0.admin.confirm_clock());
        setting.await.map_err(request_failed)?;
        say::log("trusted time is now this machine's time");
        Ok(())
    }

    /// Prints the quarantined needles, and returns their number.
    async fn list_quarantine(&self) -> Result<u64, Exit> {
        let mut count = 0;
        let mut bytes = 0;
        let listed = self.0.admin.list_quarantine(|needle| {
            (count, bytes) = (count + 1, bytes + needle.size);
            let note = if needle.is_garbage { " (deleted or overwritten)" } else { "" };
            say::log(&format!("quarantined: {needle}{note}"));
        });
        listed.await.map_err(request_failed)?;
        if count > 0 {
            say::log(&format!("{count} needles ({}) are in quarantine", ByteSize(bytes)));
        }
        Ok(count)
    }

    /// Runs `work`, which scans the catalog's rows, and periodically prints how many it has
    /// examined.
    async fn over_rows<T>(&self, verb: &str, work: impl Future<Output = T>) -> T {
        let before = self.0.admin.examined_rows();
        with_progress(work, || {
            format!("{verb} {} rows so far", self.0.admin.examined_rows() - before)
        })
        .await
    }
}

fn print_objects(report: &RebuildReport) {
    for object in &report.conflicts {
        say::log(&format!("kept in quarantine, conflicts with the catalog's version: {object}"));
    }
    for failure in &report.failures {
        say::log(&format!("not restored: {failure}"));
    }
    if report.more_failures > 0 {
        say::log(&format!("{} more objects were not restored", report.more_failures));
    }
    if report.overwritten > 0 {
        say::log(&format!(
            "{} uploads stay in quarantine, because the catalog has them or an upload that overwrote \
             them: `--undelete` restores one only after that is deleted",
            report.overwritten
        ));
    }
    if report.skipped > report.overwritten {
        say::log(&format!(
            "{} uploads stay in quarantine, because they were never finished or part of their data is gone",
            report.skipped - report.overwritten
        ));
    }
    if report.declined > 0 {
        say::log(&format!(
            "{} uploads stay in quarantine as deleted: `dulse s3 rebuild --undelete BUCKET/PREFIX` \
             restores them",
            report.declined
        ));
    }
    say::log(&format!("{} objects were restored", report.adopted));
    if !report.conflicts.is_empty() {
        eprintln!(
            "{} conflicting uploads were not restored, because they may never have been \
             acknowledged; if the catalog was outdated, `dulse s3 rebuild --replace` restores them",
            report.conflicts.len() as u64 + report.more_conflicts
        );
    }
}

fn print_lost_settings(report: &RebuildReport) {
    for bucket in &report.created_buckets {
        say::log(&format!(
            "bucket {bucket} was recreated without its owner, ACL, policy, quota, CORS and lifecycle \
             rules, tags, default retention and default encryption"
        ));
    }
    for bucket in &report.disabled_lifecycles {
        say::log(&format!(
            "the lifecycle rules of bucket {bucket} may be outdated and were disabled: review and enable them"
        ));
    }
    if report.adopted > 0 {
        say::log(
            "restored objects are private, and have the tags and locks of their upload or last copy",
        );
    }
    if report.quarantined_garbage > 0 {
        say::log(&format!(
            "{} deleted, overwritten or rejected uploads are in quarantine: `dulse s3 purge` frees \
             their space, and `dulse s3 rebuild --undelete BUCKET/PREFIX` restores objects from them",
            report.quarantined_garbage
        ));
    }
    if report.was_outdated {
        say::log(
            "recent changes to access keys, bucket settings, ACLs, tags, locks and delete markers may be \
             lost: review them before the next backup",
        );
    }
}

/// What the operator still has to do after a rebuild.
fn remaining_steps(report: &RebuildReport, unavailable: &[VolumeId], faults: u64) -> Vec<String> {
    let mut steps = Vec::new();
    for (bucket, count) in &report.bucket_conflicts {
        let option = ShellCommand::only_option("--into-bucket", bucket);
        steps.push(format!(
            "{count} objects stay in quarantine, because they belong to another bucket named {bucket}: if the current \
             owner may read them, add `{option}`; to restore their own bucket, delete the current \
             one first; to do without them, run `dulse s3 rebuild --restore-nothing`"
        ));
    }
    for id in unavailable {
        let delete = ShellCommand::new("dulse volume delete").arg(id.to_string());
        steps.push(format!(
            "volume {id} is unavailable: start its server or restore it, or if it is lost for good run \
             `{delete}`; then rebuild again"
        ));
    }
    if faults > 0 {
        steps.push(format!(
            "{faults} objects, versions or parts lack their data or part of their metadata, or cannot \
             be read now. While `dulse status` reports a volume as unavailable or under-replicated, \
             delete nothing: wait, and rebuild again. Otherwise keep those whose line above names a \
             repair, and follow it. Upload again or delete the others that \
             `dulse s3 rebuild --replace` does not repair, or add `--undelete BUCKET/PREFIX` to go back \
             to an overwritten version in quarantine"
        ));
    }
    if report.is_outdated {
        steps.push(pause_step(report, unavailable).to_owned());
    }
    steps
}

fn pause_step(report: &RebuildReport, unavailable: &[VolumeId]) -> &'static str {
    if !unavailable.is_empty() {
        "lifecycle rules and garbage collection stay paused until a rebuild has seen every upload"
    } else if report.conflicts.is_empty()
        && report.bucket_conflicts.is_empty()
        && report.failures.is_empty()
    {
        "lifecycle rules and garbage collection stay paused, because a rollback was reported during \
         this rebuild: rebuild again"
    } else {
        "lifecycle rules and garbage collection stay paused until a rebuild has restored these objects; \
         `dulse s3 rebuild --restore-nothing` ends the pause without restoring or deleting any"
    }
}
